//! The bytes of objects on their way in and out.

pub(crate) mod cache;
pub(crate) mod intake;
pub(crate) mod opaque_etag;
pub(crate) mod parts;
pub(crate) mod parts_reader;
pub(crate) mod route;
pub(crate) mod selection;
pub(crate) mod stream;
