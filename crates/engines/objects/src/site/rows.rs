//! Lists a bucket's versions with a digest of each, so that two sites can be compared page by page.
//!
//! Rows are in the order of their keys, and of a key's versions from the newest. A version keeps its place in that order when
//! it becomes current or noncurrent, so a pass over all pages meets each version that exists throughout.

use std::cmp::Reverse;

use kv::{Direction, Entry, Reader};
use object_records::object::{self, Object};
use object_records::seal::{EncryptionInfo, Seal};
use object_records::version::{self, DeleteMarker, Lineage, Version, VersionName, VersionNaming};
use object_records::{Home, Kind, Place, Record as _};
use types::{BucketId, VersionId};

use super::digest;
use super::export::{has_customer_key, portable};
use crate::engine::Engine;
use crate::error::Failure;

/// A page must reach beyond a head that lies before its start.
const PAGE_MIN_ROWS: usize = 3;

/// The place of a version in the order of rows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowPosition {
    /// Its key.
    pub key: String,
    /// Its ordered id.
    pub id: Reverse<VersionId>,
}

/// One version or delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionRow {
    /// Its place.
    pub position: RowPosition,
    /// Its name.
    pub name: VersionName,
    /// Covers all that a standby takes from its primary; `None` if the record is damaged.
    pub digest: Option<u128>,
    /// Set if only a client's key opens it.
    pub is_withheld: bool,
    /// Set for an object that is not encrypted. The digest does not tell, because only the standby may encrypt more.
    pub is_plain: bool,
}

/// The rows from one position up to another.
#[derive(Clone, Debug, Default)]
pub struct RowPage {
    /// In their order.
    pub rows: Vec<VersionRow>,
    /// The start of the next page; `None` at the end.
    pub next: Option<RowPosition>,
}

impl RowPosition {
    /// The place before all versions of `key`. That of the empty key is the start of a bucket.
    pub fn before(key: String) -> Self {
        Self { key, id: Reverse(VersionId::new(u128::MAX)) }
    }
}

impl Engine {
    /// The rows from `from` on, at one revision: about `limit` of each form of record. The key of `from` is no longer than
    /// an object's may be.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn version_rows(
        &self,
        bucket: BucketId,
        from: &RowPosition,
        limit: usize,
    ) -> Result<RowPage, Failure> {
        kv::read_snapshot(&*self.inner.kv, |reader| async move {
            read_rows(&*reader, Home::of(bucket), from, limit.max(PAGE_MIN_ROWS)).await
        })
        .await
    }
}

async fn read_rows(
    reader: &dyn Reader,
    home: Home,
    from: &RowPosition,
    limit: usize,
) -> Result<RowPage, Failure> {
    let place = Place { home, key: &from.key };
    let ranges = [
        object::range(home, "").starting_at(place.current_key()),
        version::marker_range(home, "").starting_at(place.marker_key()),
        version::noncurrent_range(home, "").starting_at(place.noncurrent_key(from.id.0)),
    ];
    let mut page = RowPage::default();
    for range in ranges.into_iter().flatten() {
        let found = reader.scan(&range, limit, Direction::Forward).await?;
        for entry in &found.entries {
            page.rows.push(row_of(entry).ok_or(Failure::Damaged("key of a version"))?);
        }
        // The page ends where the first of the three ranges was cut.
        let cut = page.rows.last().filter(|_| found.more).map(|last| last.position.clone());
        page.next = page.next.into_iter().chain(cut).min();
    }
    let next = page.next.as_ref();
    page.rows.retain(|row| row.position >= *from && next.is_none_or(|next| row.position < *next));
    page.rows.sort_by(|one, other| one.position.cmp(&other.position));
    Ok(page)
}

fn row_of(entry: &Entry) -> Option<VersionRow> {
    let stored = entry.key.as_bytes();
    let (position, name) = match object::parse_key(stored).or(version::parse_marker_key(stored)) {
        Some((_, key)) => (RowPosition::before(key.to_owned()), VersionName::Null),
        None => {
            let (_, key, id) = version::parse_key(stored, Kind::Noncurrent)?;
            (RowPosition { key, id: Reverse(id) }, VersionName::Id(id))
        }
    };
    let Ok(version) = Version::decode(&entry.value) else {
        return Some(VersionRow {
            position,
            name,
            digest: None,
            is_withheld: false,
            is_plain: false,
        });
    };
    Some(VersionRow {
        position: RowPosition { id: Reverse(version.ordered_id()), ..position },
        name: version.name(),
        is_withheld: has_customer_key(&version),
        is_plain: version.object().is_some_and(|object| object.seal.is_none()),
        digest: Some(digest(&comparable(version).encode())),
    })
}

/// `version` without anything in which two sites may differ, such as its place among the versions of its key.
pub(super) fn comparable(version: Version) -> Version {
    let id = version.ordered_id();
    let naming = match version.lineage().naming {
        VersionNaming::Unversioned => VersionNaming::Null,
        naming => naming,
    };
    let replication = Default::default();
    match portable(version).placed(id, Lineage { naming, ..Lineage::default() }) {
        Version::Object(object) => {
            // Each site has its own default. Plain bytes count as sealed by it, so release 0.4 has the same digest for most.
            let by_default =
                Seal { id: 0, wrapped: Vec::new(), encryption: EncryptionInfo::Managed };
            let seal = Some(object.seal.clone().unwrap_or(by_default));
            Version::Object(Object { replication, seal, ..object })
        }
        Version::Marker(marker) => Version::Marker(DeleteMarker { replication, ..marker }),
    }
}
