//! ListObjectVersions: merges current objects, current markers and noncurrent versions of one snapshot.
//!
//! Each of the three ranges gives at most one page and one row, and seeks past each common prefix. Once the page is full, the next
//! range ends at its last key. So the work for a page does not depend on the number of versions.

use std::borrow::Cow;
use std::cmp::Reverse;

use kv::{Key, KeyRange, Reader, Step};
use object_records::bucket::Versioning;
use object_records::name::{self, NameRecord};
use object_records::object::{self, VersionSummary};
use object_records::version::{self, VersionName};
use object_records::{Home, Kind, Place, Record as _, Undecodable, bucket};
use tenancy::Authorized;
use tenancy::action::ListBucketVersions;
use tracing::Instrument as _;
use types::{UnixMillis, VersionId, limits};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::spans;
use crate::model::{ListRequest, ListedObject};
use crate::ops::list::{Begin, DetailedObject, Listable as _, Walk, cut};

/// A page of a listing of versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionsRequest {
    /// As for objects.
    pub list: ListRequest,
    /// Also lists the versions of the key `list.after` that are older than this one, which may have been deleted.
    pub after_version: Option<VersionName>,
}

/// A page of versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionPage {
    /// In order of key, and the newest of a key first.
    pub versions: Vec<ListedVersion>,
    /// Common prefixes, in order.
    pub prefixes: Vec<String>,
    /// If more follows: `after` and `after_version` of the next page.
    pub next: Option<(String, Option<VersionName>)>,
}

/// A version in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedVersion {
    /// Its name.
    pub name: VersionName,
    /// The id that orders it.
    pub id: VersionId,
    /// Whether it is the current version of its key.
    pub is_latest: bool,
    /// Its key and facts.
    pub entry: VersionEntry,
}

/// The two kinds of versions in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionEntry {
    /// An object.
    Object(ListedObject),
    /// A delete marker.
    Marker {
        /// Its key.
        key: String,
        /// The time of the delete.
        last_modified: UnixMillis,
    },
}

impl ListedVersion {
    /// Its key.
    pub fn key(&self) -> &str {
        match &self.entry {
            VersionEntry::Object(ListedObject { key, .. }) | VersionEntry::Marker { key, .. } => {
                key
            }
        }
    }
}

impl Engine {
    /// A page of a bucket's versions and delete markers.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn list_versions(
        &self,
        proof: Authorized<ListBucketVersions>,
        request: VersionsRequest,
    ) -> Result<VersionPage, Failure> {
        let floor = proof.read_floor();
        let (home, request) = (Home::of(proof.into_resource().id), &request);
        kv::read_snapshot_from(&*self.inner.kv, floor, |reader| async move {
            read_page(&*reader, home, request).await
        })
        .await
    }
}

pub(super) async fn read_page(
    reader: &dyn Reader,
    home: Home,
    request: &VersionsRequest,
) -> Result<VersionPage, Failure> {
    let list = &request.list;
    let bucket = BucketState::from_look_up(home, reader.get(&bucket::key(home)).await?)?;
    let walk = Walk::new(&list.prefix, list.delimiter.as_deref(), list.max);
    let start = match (walk.first(list.after.as_deref()), request.after_version) {
        (None, _) => return Ok(VersionPage::default()),
        (Some(Begin::Behind(key)), Some(name)) if key.len() <= limits::OBJECT_KEY_MAX_BYTES => {
            PageStart::Within(key, resume_id(reader, Place { home, key }, name).await?)
        }
        (Some(begin), _) => PageStart::Between(begin),
    };
    let sources: &[VersionSource] = match bucket.flags.versioning {
        Versioning::Off => &[VersionSource::Objects],
        _ => &[VersionSource::Objects, VersionSource::Markers, VersionSource::Noncurrent],
    };
    let mut merge =
        VersionMerge { home, walk, start, has_details: list.has_details, rows: Vec::new() };
    for &source in sources {
        merge.add(reader, source).instrument(spans::metadata_read()).await?;
    }
    Ok(merge.into_page())
}

/// The id below which a listing resumes after the version `name`. A deleted null version has left no position, so `None` lists its
/// whole key again: the client may see a version twice, but misses none.
async fn resume_id(
    reader: &dyn Reader,
    place: Place<'_>,
    name: VersionName,
) -> Result<Option<VersionId>, Failure> {
    match name {
        VersionName::Id(id) => return Ok(Some(id)),
        VersionName::Uuid(number) => {
            let found = reader.get(&name::key(place, name)).await?;
            let record = found.map(|found| NameRecord::decode(&found.value)).transpose()?;
            return Ok(record.map_or(Some(number), |record| record.id));
        }
        VersionName::Null => {}
    }
    let [_, object, marker] = place.head_keys();
    let Some(head) = reader.multi_get(&[object, marker]).await?.into_iter().flatten().next() else {
        return Ok(None);
    };
    let VersionSummary { id, lineage, .. } = VersionSummary::decode(&head.value)?;
    Ok(if lineage.name(id) == VersionName::Null { Some(id) } else { lineage.null_version })
}

enum PageStart<'a> {
    Between(Begin<'a>),
    /// At the versions of this key whose ids are lower.
    Within(&'a str, Option<VersionId>),
}

/// One of the three ranges that hold versions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VersionSource {
    Objects,
    Markers,
    Noncurrent,
}

impl VersionSource {
    /// The records of the keys that begin with `prefix`.
    fn range(self, home: Home, prefix: &str) -> KeyRange {
        match self {
            Self::Objects => object::range(home, prefix),
            Self::Markers => version::marker_range(home, prefix),
            Self::Noncurrent => version::noncurrent_range(home, prefix),
        }
    }

    /// The first position after all records of exactly this key.
    fn after_key(self, home: Home, key: &[u8]) -> Key {
        match self {
            Self::Objects => object::raw_key(home, key).successor(),
            Self::Markers => version::marker_key(home, key).successor(),
            Self::Noncurrent => version::noncurrent_range_of_key(home, key).end().clone(),
        }
    }

    fn object_key(self, record_key: &[u8]) -> Option<Cow<'_, str>> {
        Some(match self {
            Self::Objects => object::parse_key(record_key)?.1.into(),
            Self::Markers => version::parse_marker_key(record_key)?.1.into(),
            Self::Noncurrent => version::parse_key(record_key, Kind::Noncurrent)?.1.into(),
        })
    }
}

enum PageRow {
    Prefix(String),
    Version(ListedVersion),
}

impl PageRow {
    fn decode(
        key: String,
        value: &[u8],
        is_latest: bool,
        has_details: bool,
    ) -> Result<Self, Undecodable> {
        let VersionSummary { id, lineage, marked_at, .. } = VersionSummary::decode(value)?;
        let entry = match marked_at {
            Some(last_modified) => VersionEntry::Marker { key, last_modified },
            None if has_details => VersionEntry::Object(DetailedObject::decode(key, (), value)?.0),
            None => VersionEntry::Object(ListedObject::decode(key, (), value)?),
        };
        Ok(Self::Version(ListedVersion { name: lineage.name(id), id, is_latest, entry }))
    }

    fn text(&self) -> &str {
        self.position().0
    }

    fn position(&self) -> (&str, Reverse<Option<VersionId>>) {
        match self {
            Self::Prefix(prefix) => (prefix, Reverse(None)),
            Self::Version(version) => (version.key(), Reverse(Some(version.id))),
        }
    }

    /// The markers of the page that follows this row. A null version with older versions gives its id, which keeps its position
    /// when the client deletes it.
    fn markers(&self, following: &Self) -> (String, Option<VersionName>) {
        let name = match self {
            Self::Prefix(_) => None,
            Self::Version(version) if version.is_latest && following.text() != self.text() => {
                Some(version.name)
            }
            Self::Version(version) => Some(VersionName::Id(version.id)),
        };
        (self.text().to_owned(), name)
    }
}

/// The first rows of the sources that were added: one page, and one more row if more follows.
struct VersionMerge<'a> {
    home: Home,
    walk: Walk<'a>,
    start: PageStart<'a>,
    has_details: bool,
    rows: Vec<PageRow>,
}

impl VersionMerge<'_> {
    async fn add(&mut self, reader: &dyn Reader, source: VersionSource) -> Result<(), Failure> {
        let Some(range) = self.range_of(source) else { return Ok(()) };
        let (mut rows, mut outcome) = (Vec::new(), Ok(()));
        let mut visit = |key: &[u8], value: &[u8], _| {
            self.take(source, key, value, &mut rows).unwrap_or_else(|error| {
                outcome = Err(error);
                Step::Stop
            })
        };
        reader.visit(&range, &mut visit).await?;
        outcome?;
        self.rows.append(&mut rows);
        self.rows.sort_by(|a, b| a.position().cmp(&b.position()));
        self.rows.dedup_by(|a, b| a.position() == b.position());
        self.rows.truncate(self.walk.max + 1);
        Ok(())
    }

    /// The part of `source` that can reach the page.
    fn range_of(&self, source: VersionSource) -> Option<KeyRange> {
        let (home, all) = (self.home, source.range(self.home, self.walk.prefix));
        let first = match self.start {
            PageStart::Between(Begin::At) => all.start().clone(),
            PageStart::Between(Begin::Behind(key)) => source.after_key(home, cut(key)),
            PageStart::Between(Begin::BehindAll(prefix)) => {
                source.range(home, prefix).end().clone()
            }
            PageStart::Within(key, Some(id)) if source == VersionSource::Noncurrent => {
                version::noncurrent_key(home, key, id).successor()
            }
            PageStart::Within(key, _) => source.range(home, key).start().clone(),
        };
        let rest = all.starting_at(first)?;
        match self.rows.get(self.walk.max) {
            Some(last) => rest.ending_before(source.after_key(home, last.text().as_bytes())),
            None => Some(rest),
        }
    }

    fn take(
        &self,
        source: VersionSource,
        record_key: &[u8],
        value: &[u8],
        rows: &mut Vec<PageRow>,
    ) -> Result<Step, Undecodable> {
        let key = source.object_key(record_key).ok_or(Undecodable("version"))?;
        let (row, step) = match self.walk.common_prefix(&key).map(str::to_owned) {
            Some(prefix) => {
                let end = source.range(self.home, &prefix).end().clone();
                (PageRow::Prefix(prefix), Step::SeekTo(end))
            }
            None => (
                PageRow::decode(
                    key.into_owned(),
                    value,
                    source != VersionSource::Noncurrent,
                    self.has_details,
                )?,
                Step::Next,
            ),
        };
        // An earlier page has shown the head, unless deletes have made an older version the head since.
        let was_shown = matches!(self.start, PageStart::Within(key, Some(id)) if row.position() <= (key, Reverse(Some(id))));
        if !was_shown {
            rows.push(row);
        }
        Ok(if rows.len() > self.walk.max { Step::Stop } else { step })
    }

    fn into_page(mut self) -> VersionPage {
        let mut page = VersionPage::default();
        if let Some([.., last, following]) = self.rows.get(..=self.walk.max) {
            page.next = Some(last.markers(following));
            self.rows.pop();
        }
        for row in self.rows {
            match row {
                PageRow::Prefix(prefix) => page.prefixes.push(prefix),
                PageRow::Version(version) => page.versions.push(version),
            }
        }
        page
    }
}
