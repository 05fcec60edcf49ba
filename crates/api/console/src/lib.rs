//! The web console: a face whose pages the server renders from templates.
//!
//! The console has no rights of its own. A login is a temporary key, and the console signs requests with it to the faces of S3,
//! DynamoDB, SQS and usage in this process (`faces.rs`). So policies, quotas, locks, billing and the audit log apply exactly as they do to
//! any other client, and have no second implementation here. Pages on identities call `iam` as the signed-in user, and operators'
//! pages call `control`.
//!
//! `face.rs` takes a request through its steps, and `pages/` has one folder for each section of the menu.

mod config;
mod face;
mod faces;
mod fields;
mod files;
mod filters;
mod guards;
mod login;
mod offers;
mod pages;
mod problem;
mod reply;
mod routes;
mod templates;
mod visit;

pub use config::{
    AuditFile, AuditPlace, AuditSettings, ConsoleConfig, InvalidUrl, PublicEndpoint, PublicUrl,
};
pub use face::ConsoleFace;
