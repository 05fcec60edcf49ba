//! The kinds of changes to a version, under the names of AWS's events.

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $code:literal $name:literal;)*) => {
        /// A change to a version. The numbers are stored.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ChangeKind { $($(#[$doc])* $kind = $code),* }

        impl ChangeKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// The event's name, without `s3:`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name),* }
            }
        }
    };
}

kinds! {
    /// PutObject has stored a version.
    Put = 1 "ObjectCreated:Put";
    /// A form has stored a version.
    Post = 2 "ObjectCreated:Post";
    /// CopyObject has stored a version.
    Copy = 3 "ObjectCreated:Copy";
    /// An upload has become a version.
    Completed = 4 "ObjectCreated:CompleteMultipartUpload";
    /// A client has removed a version.
    Removed = 5 "ObjectRemoved:Delete";
    /// A client has added a delete marker.
    Marked = 6 "ObjectRemoved:DeleteMarkerCreated";
    /// A lifecycle rule has removed a version.
    Expired = 7 "LifecycleExpiration:Delete";
    /// A lifecycle rule has added a delete marker.
    ExpiryMarked = 8 "LifecycleExpiration:DeleteMarkerCreated";
    /// A lifecycle rule has changed the storage class.
    Transitioned = 9 "LifecycleTransition";
    /// The tags were replaced.
    Tagged = 10 "ObjectTagging:Put";
    /// The tags were removed.
    Untagged = 11 "ObjectTagging:Delete";
    /// The grants were replaced.
    AclChanged = 12 "ObjectAcl:Put";
    /// The retention has changed.
    Retained = 13 "ObjectRetention:Put";
    /// The legal hold has changed.
    Held = 14 "ObjectLegalHold:Put";
    /// A restore has begun.
    RestoreBegun = 15 "ObjectRestore:Post";
    /// An archived version is readable.
    Restored = 16 "ObjectRestore:Completed";
    /// A restore has expired.
    RestoreEnded = 17 "ObjectRestore:Delete";
    /// A target has stored the version.
    Replicated = 18 "Replication:OperationCompletedReplication";
    /// Replication has given the version up.
    ReplicationFailed = 19 "Replication:OperationFailedReplication";
    /// `upgrade seal` has encrypted a version. That is no event, and only a standby needs it.
    Sealed = 20 "";
}

impl ChangeKind {
    /// Whether `pattern`, such as `s3:ObjectCreated:*` or `s3:ObjectCreated:Put`, selects this kind.
    pub fn is_selected_by(self, pattern: &str) -> bool {
        let Some(pattern) = pattern.strip_prefix("s3:") else { return false };
        if self == Self::Sealed {
            return false;
        }
        match pattern.strip_suffix(":*") {
            Some(group) => self.name().split_once(':').is_some_and(|(own, _)| own == group),
            None => pattern == self.name(),
        }
    }

    /// Whether the change has stored a new object.
    pub fn is_creation(self) -> bool {
        matches!(self, Self::Put | Self::Post | Self::Copy | Self::Completed)
    }
}
