//! Plays whole clusters of the real program on the machines of `sim-linux`, each from one seed.
//!
//! A seed draws a `plan`: machines, drives and settings. The `site` runs `undercroft serve` on them. Then three parties
//! act at once. The `clients` use S3, DynamoDB and SQS, and write each answer into the `ledger`. The `weather` starts and
//! ends faults that destroy nothing. The `operator` runs the program's commands, and at once takes away whatever they say
//! may be lost. When the faults have ended, `play` demands health, all acknowledged data, and the return of all space.
//!
//! Most seeds keep the keyring as shares, and change keys during the faults (`key_plan`).
//!
//! With `--pair`, a seed plays two such sites, of which one holds a copy of the other (`pair`).
//!
//! This crate links no code of the product, so its verdict depends only on what clients and operators can see.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod cli;
mod clients;
mod http;
mod key_plan;
mod ledger;
mod operator;
mod pair;
mod plan;
mod play;
mod rare_paths;
mod search;
mod service;
mod site;
mod timeline;
mod weather;

use serde::{Deserialize, Serialize};

pub use cli::main;

/// A broken promise.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Finding {
    /// The promise, in a few words.
    check: String,
    evidence: String,
}

impl Finding {
    fn new(check: &str, evidence: impl Into<String>) -> Self {
        Self { check: check.to_owned(), evidence: evidence.into() }
    }
}

type Checked<T = ()> = Result<T, Finding>;
