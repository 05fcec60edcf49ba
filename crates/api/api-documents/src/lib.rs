//! The documents face: JSON documents under ids, `/v1/tenant/{tenant}/table/{table}/id/{id}`. It shares the table engine with DynamoDB's API,
//! so each reads what the other has written.
//!
//! `service` routes a request after `caller` has authenticated it, by a token or a signature for DynamoDB. `tenants`, `table` and `entries` do
//! the work; the engine requires a proof from `tenancy` for each call.
//!
//! Not here: request ids, admission, logs and metrics (crate `front`).

mod caller;
mod config;
mod document;
mod entries;
mod permissions;
mod problem;
mod reply;
mod request;
mod routes;
mod service;
mod table;
mod tenants;

pub use config::TablesConfig;
pub use service::TablesFace;

#[cfg(test)]
mod tests;
