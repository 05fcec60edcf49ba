//! A pair of sites: the primary takes writes, and the standby is a copy of it.
//!
//! This crate has the roles and the line between the sites. `roles` decides, as pure functions; the [`SiteWorker`] of each site's
//! leader asks the other site, commits those decisions, and puts each [`SitePart`] into its mode. Operators' orders only commit an
//! intent, so a kill at any step resumes. `report` keeps the account of what a failover would lose, and `serials` reveals
//! a site whose disks were rolled back.
//!
//! | word | meaning |
//! |---|---|
//! | part | one kind of data: tenants, buckets or tables |
//! | copy | a number that rises whenever the primary must assume nothing about the standby |
//! | standing | a site's role, epoch, copy and serials, as it tells them to the other |
//! | shortfall | something that a failover would not find |
//! | kept | set aside at one site, hidden from clients until an operator recovers it |
//!
//! Not here: the data itself (`standby-tenants`, `standby-buckets`, `standby-tables`), and HTTP's server side (`api-standby`).

mod answers;
mod calls;
mod error;
mod examination;
mod kept;
mod line;
mod link;
mod orders;
mod pairing;
mod part;
mod records;
mod report;
mod roles;
mod senders;
mod serials;
mod site;
mod start;
mod status;
#[cfg(test)]
mod tests;
mod wire;
mod worker;

pub use answers::{CallKind, VerifiedCall};
pub use error::SiteError;
pub use line::{OutboundTransport, SiteTransport};
pub use link::{BODY_BYTES_MAX, LinkError, OtherParts, PartCalls, SiteLink, decode, encode};
pub use pairing::PairingRequest;
pub use part::{
    CopyExamination, CopyProgress, Kept, KeptCause, PartError, PartMode, SendProgress, Shortfall,
    SitePart,
};
pub use report::PartReport;
pub use roles::OrderRefusal;
pub use site::{LocalSite, SiteConfig};
pub use start::HeldWorker;
pub use status::PairView;
pub use wire::{CALL_HEADER, CallHead, CallReply, PATH_PREFIX, SIGNATURE_HEADER, SigningKey};
pub use worker::SiteWorker;
