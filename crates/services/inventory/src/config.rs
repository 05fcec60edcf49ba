//! The configuration of one inventory.

use serde::{Deserialize, Serialize};

/// The optional fields that an inventory can have, in the order of AWS's files.
pub const INVENTORY_FIELDS: [&str; 15] = [
    "Size",
    "LastModifiedDate",
    "ETag",
    "StorageClass",
    "IsMultipartUploaded",
    "ReplicationStatus",
    "EncryptionStatus",
    "ObjectLockRetainUntilDate",
    "ObjectLockMode",
    "ObjectLockLegalHoldStatus",
    "IntelligentTieringAccessTier",
    "BucketKeyStatus",
    "ChecksumAlgorithm",
    "ObjectOwner",
    "LifecycleExpirationDate",
];

/// What an inventory lists, when, and where it goes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryConfig {
    /// Its name within the bucket.
    pub id: String,
    /// Whether it runs.
    pub is_enabled: bool,
    /// It lists only the keys that begin with this.
    pub prefix: Option<String>,
    /// Whether it lists noncurrent versions and delete markers too.
    pub has_versions: bool,
    /// Otherwise it runs each day.
    pub is_weekly: bool,
    /// Some of [`INVENTORY_FIELDS`].
    pub fields: Vec<String>,
    /// The form of its files.
    pub format: InventoryFormat,
    /// The bucket that takes the files.
    pub target: String,
    /// The account that must own that bucket.
    pub target_account: Option<String>,
    /// The folder in that bucket.
    pub target_prefix: Option<String>,
    /// Asks for SSE-S3.
    pub is_encrypted: bool,
    /// Asks for SSE-KMS with this key.
    pub kms_key: Option<String>,
}

/// The form of an inventory's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InventoryFormat {
    /// Compressed with gzip, without a header, and with URL-encoded keys.
    #[serde(rename = "CSV")]
    Csv,
    /// Compressed with Snappy.
    Parquet,
}

impl InventoryFormat {
    /// AWS's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Csv => "CSV",
            Self::Parquet => "Parquet",
        }
    }
}

impl InventoryConfig {
    /// The names of the files' columns.
    pub(crate) fn columns(&self) -> Vec<&'static str> {
        let of_versions =
            ["VersionId", "IsLatest", "IsDeleteMarker"].into_iter().filter(|_| self.has_versions);
        let optional = INVENTORY_FIELDS
            .into_iter()
            .filter(|name| self.fields.iter().any(|field| field == name));
        ["Bucket", "Key"].into_iter().chain(of_versions).chain(optional).collect()
    }
}
