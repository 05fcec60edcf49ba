//! Applies set-up files to a cluster, and exports them.
//!
//! A run first applies the file's revocations. Then it *plans*: it reads the cluster, validates the whole file, and lists
//! the steps that remove the difference. Only a plan without faults is executed. No step depends on an earlier run, so the
//! next run mends a killed one. One step, the *switch*, changes all existing identities and policies in one commit.
//!
//! Identities go through [`iam::reconcile`], and the policies of buckets, tables and queues through their engines. The
//! other settings go through the faces, as requests of an operator within this process, so they meet the validation of
//! clients' requests.
//!
//! Not here: the syntax of the file (crate `setup-file`), and the operations that carry it (`control::setup`).

mod access;
mod accounts;
mod buckets;
mod caller_ids;
mod closure;
mod declarations;
mod execute;
mod export;
mod faces;
mod failure;
mod handles;
mod history;
mod identities;
mod plan;
mod principals;
mod prune;
mod queues;
mod references;
mod service;
mod start;
mod switch;
mod tables;
mod tenants;
#[cfg(test)]
mod tests;

pub use closure::ClosedTenantsCheck;
pub use faces::OperatorFaces;
pub use service::ClusterSetup;
pub use start::apply_at_start;
