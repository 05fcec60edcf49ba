//! The harness of the black-box tests: it starts the real binary as a child process, drives it with real
//! clients, kills it and starts it again. It is not linked into the product. Apart from [`fuzz`], it knows the
//! server only from outside: command line, standard output, HTTP, files.
//!
//! This crate's `README.md` says how to run one test.
// A test program stands outside of the product's runtime: it has a clock, threads and files of its own.
#![allow(clippy::disallowed_methods)]

mod accounts;
mod binary;
mod check;
mod churn;
mod clients;
mod damage;
mod disks;
mod fields;
mod files;
pub mod fuzz;
mod golden;
mod hang;
mod http;
mod load;
mod machine;
mod meta;
mod models;
mod network;
mod registers;
mod scratch;
mod server;
mod tenant;
mod upkeep;

pub use self::registers::Registers;
pub use accounts::{Account, OTHER, ROOT};
pub use binary::server_binary;
pub use check::{Checked, check};
pub use churn::{Churn, check_churn};
pub use clients::{Client, Finished, Running};
pub use damage::{Damage, Rot};
pub use fields::metric;
pub use files::{Noise, assert_same_file, assert_same_tree, flip_bits, write_noise, write_tree};
pub use golden::unpack_golden;
pub use hang::HangingDisk;
pub use http::{Response, get, post};
pub use load::Load;
pub use machine::{Machine, Place};
pub use meta::{MetaOutput, meta, undercroft};
pub use models::run_model;
pub use network::Network;
pub use scratch::Scratch;
pub use server::{Launch, Refused, Server};
pub use tenant::Tenant;
pub use upkeep::back_off;
