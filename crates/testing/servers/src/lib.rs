//! Real servers of other people's for tests: PostgreSQL, etcd, MongoDB, OpenLDAP and Pebble as the system's packages have them
//! (`cargo xtask setup` brings them), each in a directory of its own that goes away. They end with the value that
//! stands for them, and with this process, however that ends. It is not linked into the product.
// A test program stands outside of the product's runtime: it has a clock, processes and files of its own.
#![allow(clippy::disallowed_methods)]

mod claims;
mod etcd;
mod mongo;
mod pebble;
mod ports;
mod postgres;
mod slapd;

pub use claims::ClaimedNumber;
pub use etcd::{Etcd, Member};
pub use mongo::MongoCluster;
pub use pebble::Pebble;
pub use ports::free_port;
pub use postgres::Postgres;
pub use slapd::Slapd;
