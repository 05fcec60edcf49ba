//! The admin listener: health, metrics, the background workers, and the operators' API with its OpenAPI document.
//!
//! Requests without a token can read figures, steer workers from this machine, and reach no object, key or secret. The paths under `/v1` need the operators' token; they are the routes of
//! [`control::OPERATIONS`].
//!
//! Not here: what the operations do (crate `control`), and connections (crate `front`).

mod arguments;
mod console;
mod face;
mod guards;
mod metrics;
mod openapi;
mod reply;
mod routes;
mod server;
mod signpost;

pub use console::{ConsoleAddress, ConsolePlace};
pub use face::AdminFace;
pub use metrics::{InstallError, MetricsHandle, Upkeep};
pub use server::AdminServer;
pub use signpost::SignpostFace;
