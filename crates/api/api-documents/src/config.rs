//! What the face is made of.

use control::tenants::Tenants;
use membership::operators::OperatorToken;
use runtime::Runtime;
use tables::engine::Engine;
use tenancy::{Credentials, Gate};

/// What the face is made of.
pub struct TablesConfig {
    /// Where the tables are.
    pub engine: Engine,
    /// Who may do what.
    pub gate: Gate,
    /// The access keys that may be used.
    pub credentials: Credentials,
    /// Makes and removes tenants.
    pub tenants: Tenants,
    /// The token that this needs.
    pub operator_token: OperatorToken,
    /// The region in resource ids. Requests may be signed for any region.
    pub region: String,
    /// The service in resource ids: `rid:SERVICE:tenant:region:table:name`.
    pub rid_service: String,
    /// Memory for bodies and replies, in bytes; the face takes at least 16 MiB.
    pub memory_bytes: usize,
    /// Clock.
    pub runtime: Runtime,
    /// Of the program.
    pub version: &'static str,
}
