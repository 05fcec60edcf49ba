//! The operations that operators request, each with a typed request, reply and error.
//!
//! A folder is a subject, and one module holds the operations on one noun. Each operation is a type that implements [`Operation`] and has one line in [`OPERATIONS`].
//! The HTTP routes, the OpenAPI document and the dispatch of the control socket read that list; the command line sends the request types through
//! [`transport::client`] and prints the reply types. Operations run against [`Control`], the handles of a running server.
//!
//! Not here: HTTP (crate `api-admin`), flags and printing (crate `commands`).

pub mod accounting;
pub mod backups;
pub mod buckets;
mod catalog;
pub mod check;
pub mod deleted_tenants;
pub mod encryption;
mod handles;
pub mod health;
mod hold_clock;
pub mod identities;
pub mod jobs;
pub mod keyring_copy;
pub mod metadata;
pub mod one_address;
mod operation;
mod place;
pub mod process;
pub mod resting;
mod secret_url;
pub mod setup;
pub mod site;
mod site_rules;
pub mod space;
pub mod status;
pub mod tenants;
mod throttled_tables;
pub mod topology;
pub mod trace;
mod trail;
pub mod transport;
pub mod words;

pub use catalog::OPERATIONS;
pub use handles::{Control, Membership, MetadataStore, NoCluster};
pub use operation::{
    Entry, Executor, Method, Operation, OperationError, Progress, Refusal, Request, Route,
};
pub use place::StorePlace;
pub use secret_url::SecretUrl;
pub use tenancy::RequestContext;
pub use topology::layout::LayoutChangeError;
