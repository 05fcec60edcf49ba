//! A pair of sites: one takes writes, and the other is a copy of it.

mod link;
mod part;

pub use link::{BODY_BYTES_MAX, LinkError, PartCalls, SiteLink, decode, encode};
pub use part::{
    CopyProgress, Kept, KeptCause, PartError, PartMode, SendProgress, Shortfall, SitePart,
};
