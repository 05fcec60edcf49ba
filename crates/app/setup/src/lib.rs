//! Applies set-up files to a cluster, and exports them.
//!
//! A run first *plans*: it reads the cluster, validates the whole file, and lists the steps that remove the difference.
//! Only a plan without faults is executed. No step depends on an earlier run, so the next run mends a killed one.
//!
//! Identities go through [`iam::reconcile`]. Buckets, tables and queues go through the faces, as requests of an operator
//! within this process, so they meet the validation of clients' requests.
//!
//! Not here: the syntax of the file (crate `setup-file`), and the operations that carry it (`control::setup`).

mod accounts;
mod buckets;
mod caller_ids;
mod declarations;
mod execute;
mod export;
mod faces;
mod failure;
mod history;
mod identities;
mod plan;
mod principals;
mod prune;
mod queues;
mod references;
mod service;
mod start;
mod tables;
mod tenants;

pub use faces::OperatorFaces;
pub use service::ClusterSetup;
pub use start::apply_at_start;
