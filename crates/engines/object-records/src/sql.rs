//! What records say to people who query with SQL: rows for the tables that `kv-postgres` keeps beside its store.
//! Not here: the tables, and when they are written.

use kv::sql::{Decoder, Row};
use kv::{CONTROL_SPACE, Key, decode_counter};
use types::UnixMillis;

use crate::bucket::{self, Bucket};
use crate::counter::{self, Counter};
use crate::object::{self, Object};
use crate::upload::{self, Upload};
use crate::usage::UsageCounter;
use crate::{Kind, Record, kind_of};

/// Rows of buckets, objects (uploads in progress are the pending ones), counters, and the control records of nodes
/// and drives.
pub struct SqlRows;

impl Decoder for SqlRows {
    fn row(&self, key: &Key, value: &[u8]) -> Result<Option<Row>, String> {
        row(key.as_bytes(), value)
    }
}

fn row(key: &[u8], value: &[u8]) -> Result<Option<Row>, String> {
    if key.first() == Some(&CONTROL_SPACE) {
        return control(key, value);
    }
    let malformed = || "its key does not parse".to_owned();
    match kind_of(key).map(|(_, kind)| kind) {
        Some(Kind::Bucket) => {
            let id = bucket::parse_key(key).ok_or_else(malformed)?;
            let found = Bucket::decode(value).map_err(|e| e.to_string())?;
            Ok(Some(Row::Bucket {
                id: id.to_string(),
                name: found.name.as_str().to_owned(),
                owner: found.owner.to_string(),
                created_at: found.created_at,
            }))
        }
        Some(Kind::Current) => {
            let (bucket, name) = object::parse_key(key).ok_or_else(malformed)?;
            let found = Object::decode(value).map_err(|e| e.to_string())?;
            Ok(Some(Row::Object {
                bucket: bucket.to_string(),
                key: name.to_owned(),
                pending: false,
                version: found.version.to_string(),
                size: Some(found.len),
                etag: Some(found.etag.to_text()),
                modified_at: found.last_modified,
            }))
        }
        Some(Kind::Upload) => {
            let (bucket, name, id) = upload::parse_key(key).ok_or_else(malformed)?;
            let found = Upload::decode(value).map_err(|e| e.to_string())?;
            Ok(Some(pending(bucket.to_string(), name, id.to_string(), found.initiated)))
        }
        Some(Kind::Counter) if UsageCounter::parse_key(key).is_some() => Ok(None),
        Some(Kind::Counter) => {
            let (bucket, which) = counter::parse_key(key).ok_or_else(malformed)?;
            let value = decode_counter(value).ok_or("its value is no counter")?;
            let counted = match which {
                Counter::Objects => "objects",
                Counter::Bytes => "bytes",
                Counter::Noncurrent => "noncurrent",
                Counter::NoncurrentBytes => "noncurrent_bytes",
                Counter::Markers => "markers",
            };
            Ok(Some(Row::Usage { bucket: bucket.to_string(), counted: counted.to_owned(), value }))
        }
        _ => Ok(None),
    }
}

fn pending(bucket: String, key: String, version: String, modified_at: UnixMillis) -> Row {
    Row::Object { bucket, key, pending: true, version, size: None, etag: None, modified_at }
}

/// Of control records only those that say where the cluster's nodes and drives are.
fn control(key: &[u8], value: &[u8]) -> Result<Option<Row>, String> {
    let path = std::str::from_utf8(key).map_err(|e| e.to_string())?;
    let shown = ["/cluster", "/layout"].contains(&path)
        || ["/nodes/", "/drives/"].iter().any(|prefix| path.starts_with(prefix));
    if !shown {
        return Ok(None);
    }
    let document = serde_json::from_slice(value).map_err(|e| e.to_string())?;
    Ok(Some(Row::Node { path: path.to_owned(), document }))
}

#[cfg(test)]
mod tests {
    use types::{AccountId, BucketId, BucketName};

    use super::*;
    use crate::Home;

    #[test]
    fn records_have_rows() {
        let home = Home::of(BucketId::new(7));
        let record = Bucket {
            name: BucketName::new("photos").expect("a name"),
            owner: AccountId::new(42).expect("an account"),
            created_at: UnixMillis(1_700_000_000_123),
            class: types::StorageClass::STANDARD,
            flags: Default::default(),
        };
        let found = SqlRows.row(&bucket::key(home), &record.encode()).expect("decodes");
        let Some(Row::Bucket { name, created_at, .. }) = found else { panic!("{found:?}") };
        assert_eq!((name.as_str(), created_at), ("photos", record.created_at));
        let key = counter::key(home, Counter::Bytes);
        let found = SqlRows.row(&key, &kv::encode_counter(9)).expect("decodes");
        let Some(Row::Usage { counted, value, .. }) = found else { panic!("{found:?}") };
        assert_eq!((counted.as_str(), value), ("bytes", 9));
        let layout = Key::control("/layout").expect("a path");
        let found = SqlRows.row(&layout, b"{\"v\": 1}").expect("decodes");
        assert!(matches!(found, Some(Row::Node { .. })));
    }

    #[test]
    fn what_does_not_decode_is_said_and_the_rest_has_none() {
        let home = Home::of(BucketId::new(7));
        for key in [bucket::key(home), object::key(home, "a"), counter::key(home, Counter::Bytes)] {
            assert!(SqlRows.row(&key, b"\xff\xff").is_err(), "{key:?}");
        }
        let uploads = UsageCounter::Uploads.key(home);
        assert_eq!(SqlRows.row(&uploads, &kv::encode_counter(1)).expect("has none"), None);
        for other in ["/tenants/1", "/authority", "/tokens/1"] {
            let other = Key::control(other).expect("a path");
            assert_eq!(SqlRows.row(&other, b"not JSON").expect("has none"), None);
        }
    }
}
