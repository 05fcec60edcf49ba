//! The operations of clients on buckets and objects: one operation, or a group of related ones, in each file.

mod acl;
mod buckets;
pub(crate) mod capacity;
mod conditions;
mod copy;
pub(crate) mod create_bucket;
pub(crate) mod delete;
pub(crate) mod estimated;
pub(crate) mod export;
pub(crate) mod get;
pub(crate) mod head_start;
pub(crate) mod inventory;
pub(crate) mod list;
pub(crate) mod list_versions;
pub(crate) mod multipart;
mod put;
pub(crate) mod reader;
pub(crate) mod replica;
pub(crate) mod tags;
