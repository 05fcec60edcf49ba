//! Rows for the SQL tables that an engine may maintain for human queries.
//!
//! The crates that own records implement [`Decoder`]; `kv-postgres` writes the rows. Neither depends on the other.

use types::UnixMillis;

use crate::Key;

/// What a record says in SQL.
#[derive(Clone, Debug, PartialEq)]
pub enum Row {
    /// A row of `buckets`.
    Bucket {
        /// Its id, as people write it.
        id: String,
        /// Its name.
        name: String,
        /// Who owns it.
        owner: String,
        /// When it was made.
        created_at: UnixMillis,
    },
    /// A row of `objects`: an object that can be read, or with `pending` one that is still being uploaded. When its
    /// record goes, the row of the first stays as `tombstoned` for a week, and that of the second goes.
    Object {
        /// The id of its bucket.
        bucket: String,
        /// Its key.
        key: String,
        /// Whether it is still being uploaded.
        pending: bool,
        /// Its version, or the id of the upload.
        version: String,
        /// Length in bytes, when it has one yet.
        size: Option<u64>,
        /// Its ETag, when it has one yet.
        etag: Option<String>,
        /// When it was written, or when its upload was begun.
        modified_at: UnixMillis,
    },
    /// A row of `nodes`: a control record of a node or drive.
    Node {
        /// The path that is its key.
        path: String,
        /// What it says.
        document: serde_json::Value,
    },
    /// A row of `usage`.
    Usage {
        /// The id of its bucket.
        bucket: String,
        /// What is counted.
        counted: String,
        /// How many.
        value: i64,
    },
}

/// Tells what records say in SQL. Brought by the owners of the records.
pub trait Decoder: Send + Sync + 'static {
    /// The row of a record; `None` for one that has none.
    ///
    /// # Errors
    /// Why it cannot be told. It is counted in `mirror_state.unreadable`, and the others go on.
    fn row(&self, key: &Key, value: &[u8]) -> Result<Option<Row>, String>;
}
