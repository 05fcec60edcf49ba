//! The front: what every HTTP request passes before a face sees it.
//!
//! [`serve`] accepts, limits and drains connections. [`signature`] verifies who signed a request. [`receive`] reads a short body into memory
//! within a [`Budget`]. A [`Pipeline`] gives each request its id, admission, logs, metrics and trace, and hands it to a [`Face`].

mod bodies;
mod client_keys;
mod error_codes;
mod exact;
mod guesses;
mod gzip;
mod hosts;
mod idle;
mod listener;
mod other_services;
mod pipeline;
mod reason_phrase;
pub mod signature;
mod signing_name;
pub mod tls;
mod trace_header;

pub use bodies::{BodyError, Budget, Busy, Share, receive};
pub use client_keys::client_keys;
pub use error_codes::code_of;
pub use exact::{ExactRequest, StoredFacts};
pub use guesses::{GuessPacer, PasswordAttempt};
pub use gzip::decode_gzip;
pub use hosts::is_bucket_host;
pub use idle::Idle;
pub use listener::{HYPER_MAX_HEADERS, Limits, Listener, Peer, TlsFacts, serve};
pub use other_services::OtherServicesFace;
pub use pipeline::{
    ACCESS_LOG_TARGETS, AdmitError, Api, BrokenBody, Exchange, ExchangeEnd, Face, IncomingBody,
    IncompleteReply, IpRange, IpRangeError, OutgoingBody, OverRate, Pipeline, PipelineConfig,
    RateLimits, ReplyBody, RequestId, RequestInfo, TenantTraffic, TrustedProxies, charge,
    limit_anonymous, note_copy_source, note_extra_requests, note_read, note_reads, note_write,
    trace_object, trace_queue, trace_table,
};
pub use reason_phrase::set_reason_phrase;
pub use signing_name::{TARGET_HEADER, signing_name};
pub use trace_header::trace_header;
