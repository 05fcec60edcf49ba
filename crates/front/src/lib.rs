//! The front: what every HTTP request passes before a face sees it.
//!
//! [`serve`] accepts, limits and drains connections. [`signature`] verifies who signed a request. [`receive`] reads a short body into memory
//! within a [`Budget`].

mod bodies;
mod idle;
mod listener;
pub mod signature;
pub mod tls;

pub use bodies::{BodyError, Budget, Busy, Reply, Share, receive};
pub use idle::Idle;
pub use listener::{HYPER_MAX_HEADERS, Limits, Listener, Peer, serve};
