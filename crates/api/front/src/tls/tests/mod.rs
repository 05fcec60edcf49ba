//! Tests of the certificates, and of the connections that use them.

mod acme;
mod certificates;
mod connections;

use std::path::PathBuf;

use super::TlsOptions;

fn self_signed_options(names: &[&str]) -> TlsOptions {
    TlsOptions {
        files: Vec::new(),
        acme: None,
        self_signed_names: names.iter().map(|name| (*name).to_owned()).collect(),
        directory: PathBuf::from("/meta/tls"),
    }
}
