//! The keys of all records of one object key.

use bytes::Bytes;
use kv::Key;
use tenancy::ObjectRef;
use types::VersionId;

use super::object::{self, Object};
use super::reference::Reference;
use super::version::{self, Version, VersionNaming};
use super::{Home, Kind, Record as _, body, bucket};

/// Where an object is or will be.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    /// The bucket.
    pub home: Home,
    /// The object key.
    pub key: &'a str,
}

impl<'a> Place<'a> {
    /// The place of the object that a proof names.
    pub fn of(object: &'a ObjectRef) -> Self {
        Self { home: Home::of(object.bucket.id), key: object.key.as_str() }
    }

    /// The key of the bucket's record.
    pub fn bucket_key(self) -> Key {
        bucket::key(self.home)
    }

    /// The key of the current object.
    pub fn current_key(self) -> Key {
        object::key(self.home, self.key)
    }

    /// The keys of the bucket, the current object and the current marker.
    pub fn head_keys(self) -> [Key; 3] {
        [self.bucket_key(), self.current_key(), self.marker_key()]
    }

    /// The key of the current delete marker.
    pub fn marker_key(self) -> Key {
        version::marker_key(self.home, self.key)
    }

    /// The key of a noncurrent version.
    pub fn noncurrent_key(self, id: VersionId) -> Key {
        version::noncurrent_key(self.home, self.key, id)
    }

    /// The key of an object's record.
    pub fn object_key(self, object: &Object, is_head: bool) -> Key {
        match (is_head, object.snapshot.is_kept) {
            (true, _) => self.current_key(),
            (false, false) => self.noncurrent_key(object.version),
            (false, true) => self.kept_key(object.version),
        }
    }

    /// The key of a deleted object that snapshots keep.
    pub fn kept_key(self, id: VersionId) -> Key {
        version::versioned_key(self.home, Kind::Kept, self.key, id)
    }

    /// The key of an object or a delete marker.
    pub fn version_key(self, version: &Version, is_head: bool) -> Key {
        match version {
            Version::Object(object) => self.object_key(object, is_head),
            Version::Marker(_) if is_head => self.marker_key(),
            Version::Marker(marker) => self.noncurrent_key(marker.version),
        }
    }

    /// The key of an object's inline body.
    pub fn body_key(self, object: &Object) -> Key {
        match object.lineage.naming {
            VersionNaming::Unversioned => body::current_key(self.home, self.key),
            VersionNaming::Null | VersionNaming::Id | VersionNaming::Foreign(_) => {
                version::body_key(self.home, self.key, object.version)
            }
        }
    }

    /// The value of a reference from this place.
    pub fn reference(self) -> Bytes {
        Reference { bucket: self.home.bucket(), key: self.key.to_owned() }.encode()
    }
}
