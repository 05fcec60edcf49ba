//! This cluster's place in a pair of sites. One site, the primary, takes writes; the other is a copy of it.
//!
//! The record `/site` names the role, and a cluster without it is unpaired. Requests do not read that record: each
//! tenant's record, which the gate reads anyway, bears a mark while the site takes no writes.

pub mod changes;
mod hold;
mod record;
mod refusal;
mod root;

pub use changes::{RecordOwner, admit_change};
pub use hold::WriteHold;
pub use record::{SiteReading, SiteRecord, SiteRole, key, read};
pub use refusal::{NotPrimary, refusal};
pub use root::AdoptedRoot;
