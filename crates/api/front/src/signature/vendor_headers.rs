//! The request headers of MinIO, Tigris and Undercroft on which the S3 face acts.
//!
//! They choose or change an operation, so a signature must cover them like `x-amz-*`. The face removes every other
//! header of these vendors before an operation runs, so an operation cannot read one that needs no signature.

use http::{HeaderMap, HeaderName};

const PREFIXES: [&str; 3] = ["x-minio-", "x-tigris-", "x-undercroft-"];

macro_rules! vendor_headers {
    ($($(#[$doc:meta])* $variant:ident = $name:literal;)*) => {
        /// A vendor's request header on which the S3 face acts.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum VendorHeader {
            $($(#[$doc])* $variant,)*
        }

        impl VendorHeader {
            /// Every such header.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// Its name, in lower case.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

vendor_headers! {
    /// Deletes every version in a bucket, or under a path.
    ForceDelete = "x-minio-force-delete";
    /// Marks the write of a replica.
    ReplicaRequest = "x-minio-source-replication-request";
    /// Tests the permission to replicate, and writes nothing.
    ReplicaCheck = "x-minio-source-replication-check";
    /// The date of a replica.
    ReplicaDate = "x-minio-source-mtime";
    /// The ETag of a replica.
    ReplicaEtag = "x-minio-source-etag";
    /// Makes the delete of a replica store a delete marker.
    ReplicaMarker = "x-minio-source-deletemarker";
    /// The last change of a replica's tags.
    ReplicaTagsAt = "x-minio-source-replication-tagging-timestamp";
    /// The last change of a replica's legal hold.
    ReplicaHoldAt = "x-minio-source-replication-legalhold-timestamp";
    /// Stores a replica that this site has removed.
    ReplicaRevive = "x-undercroft-revive";
    /// The time at which a client removed a replica's original.
    ReplicaRemovedAt = "x-undercroft-removed-at";
    /// Stores a replica as this site's own version.
    ReplicaImport = "x-undercroft-import";
    /// Asks why a version is absent.
    ReplicaState = "x-undercroft-replica-state";
    /// The bucket that sends a replica.
    ReplicaOrigin = "x-undercroft-replica-origin";
    /// Makes the body of a replica's write replace lost bytes of the stored version.
    ReplicaRefill = "x-undercroft-refill-offset";
    /// Takes a snapshot, or lists those of a bucket.
    Snapshot = "x-tigris-snapshot";
    /// The snapshot to read or delete.
    SnapshotVersion = "x-tigris-snapshot-version";
    /// Creates a bucket with versioning.
    EnableSnapshot = "x-tigris-enable-snapshot";
    /// The bucket to fork.
    ForkSource = "x-tigris-fork-source-bucket";
    /// The snapshot to fork.
    ForkSnapshot = "x-tigris-fork-source-bucket-snapshot";
    /// The archive format of a bundle.
    BundleFormat = "x-tigris-bundle-format";
    /// The compression of a bundle.
    BundleCompression = "x-tigris-bundle-compression";
    /// Whether a bundle skips an unreadable key, or fails.
    BundleOnError = "x-tigris-bundle-on-error";
}

impl VendorHeader {
    /// The header of this name, in any case.
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|header| header.name().eq_ignore_ascii_case(name))
    }

    /// Removes the vendors' headers that are not in the list.
    pub fn remove_unlisted(headers: &mut HeaderMap) {
        let is_unlisted = |name: &str| {
            PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && Self::find(name).is_none()
        };
        let unlisted: Vec<HeaderName> =
            headers.keys().filter(|name| is_unlisted(name.as_str())).cloned().collect();
        for name in unlisted {
            headers.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn only_unlisted_headers_of_vendors_are_removed() {
        let kept = ["range", "x-amz-acl", "x-minio-force-delete", "x-request-id"];
        let removed = ["x-minio-new", "x-tigris-consistent", "x-undercroft-new"];
        let mut headers = HeaderMap::new();
        for name in kept.into_iter().chain(removed) {
            headers.insert(name, HeaderValue::from_static("true"));
        }
        VendorHeader::remove_unlisted(&mut headers);
        let mut left = Vec::from_iter(headers.keys().map(HeaderName::as_str));
        left.sort_unstable();
        assert_eq!(left, kept);
    }
}
