//! Tests of the whole face: a server on a free port, over a real engine in temporary directories, spoken to in raw
//! HTTP by a signer of its own.

#![allow(clippy::disallowed_methods, reason = "tests use the file system directly")]

mod attacks_e2e;
mod bearer_e2e;
mod billing;
mod clients_e2e;
mod headers_e2e;
mod identities;
mod matrix;
mod objects_e2e;
mod server_e2e;
mod settings_e2e;
mod support;
