//! A bucket's rules for browsers: CORS and the static website. This crate has their meaning, their validation and their stored form.
//!
//! The crate is pure. Each type is also its protobuf message, so field numbers never change. Not here: XML and HTTP (`api-s3`), and the
//! records (`objects`).

mod cors;
mod location;
mod website;

pub use cors::{CorsGrant, CorsRequest, CorsRule, CorsRules, InvalidCors};
pub use location::{PageRequest, Redirection};
pub use website::{InvalidWebsite, RedirectTarget, RoutingRule, WebsiteRules};
