//! The operations that operators request, each with a typed request, reply and error.
//!
//! One module holds the operations on one noun. Each operation is a type that implements [`Operation`] and has one line in [`OPERATIONS`].
//! The HTTP routes, the OpenAPI document and the dispatch of the control [`socket`] read that list; the command line sends the request types through
//! [`client`] and prints the reply types. Operations run against [`Control`], the handles of a running server.
//!
//! Not here: HTTP (crate `api-admin`), flags and printing (crate `commands`).

pub mod access;
pub mod backups;
mod catalog;
pub mod check;
pub mod classes;
pub mod client;
pub mod clock;
pub mod costs;
pub mod drives;
pub mod encryption;
pub mod event_targets;
pub mod functions;
mod handles;
pub mod health;
pub mod identities;
pub mod jobs;
pub mod keyring_copy;
pub mod keys;
pub mod kms;
mod layout;
pub mod links;
pub mod logs;
pub mod losses;
pub mod metadata;
pub mod nodes;
mod operation;
pub mod operators;
mod place;
mod protocol;
pub mod quotas;
pub mod registry;
pub mod repair_waits;
pub mod reports;
pub mod rotations;
pub mod sealing;
pub mod snapshots;
mod socket;
pub mod sockets;
pub mod space;
pub mod status;
pub mod tenants;
pub mod tokens;
mod trail;
pub mod upgrade;
pub mod usage;
pub mod workers;

pub use catalog::OPERATIONS;
pub use handles::{Control, Membership, MetadataStore, NoCluster};
pub use layout::LayoutChangeError;
pub use operation::{
    Entry, Executor, Method, Operation, OperationError, Progress, Refusal, Request, Route,
};
pub use place::StorePlace;
pub use tenancy::RequestContext;
