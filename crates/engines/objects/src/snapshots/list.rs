//! Lists the objects of a snapshot: merges the current objects that it sees with its former heads.

use std::collections::BTreeMap;

use kv::{Reader, Step};
use object_records::object::{self, VersionSummary};
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, FormerHead, SnapshotList};
use object_records::{Home, Place, Record as _, Undecodable};
use tenancy::Authorized;
use tenancy::action::ListBucketVersions;
use types::VersionId;

use crate::engine::Engine;
use crate::error::{Failure, SnapshotError};
use crate::metadata::versions::StoredVersion;
use crate::model::{ListPage, ListRequest, ListedObject};
use crate::ops::list::{Begin, Listable as _, Walk, cut};

const FORMERS_PER_READ: usize = 128;

enum PageRow {
    Prefix,
    Current(Box<ListedObject>),
    Former(VersionId),
}

impl Engine {
    /// A page of the objects that the snapshot with this id or name sees, without details.
    ///
    /// # Errors
    /// [`SnapshotError::NoSuchSnapshot`], or those of the store.
    #[runtime::boxed]
    pub async fn list_snapshot_objects(
        &self,
        proof: Authorized<ListBucketVersions>,
        snapshot: &str,
        request: ListRequest,
    ) -> Result<ListPage, Failure> {
        self.snapshot_page(Home::of(proof.into_resource().id), snapshot, &request).await
    }

    pub(super) async fn snapshot_page(
        &self,
        home: Home,
        snapshot: &str,
        request: &ListRequest,
    ) -> Result<ListPage, Failure> {
        kv::read_snapshot(&*self.inner.kv, |reader| async move {
            let found = reader.get(&setting::key(home, BucketSetting::Snapshots)).await?;
            let list =
                found.map(|it| SnapshotList::decode(&it.value)).transpose()?.unwrap_or_default();
            let at = list.position(snapshot).ok_or(SnapshotError::NoSuchSnapshot)?;
            let walk = Walk::new(&request.prefix, request.delimiter.as_deref(), request.max);
            let Some(begin) = walk.first(request.after.as_deref()) else {
                return Ok(ListPage::default());
            };
            let mut merge =
                PageMerge { home, id: list.snapshots[at].id, walk, rows: BTreeMap::new() };
            for is_former in [false, true] {
                merge.add(&*reader, &begin, is_former).await?;
            }
            merge.into_page(&*reader).await
        })
        .await
    }
}

/// The first rows of both ranges: one page, and one more row if more follows.
struct PageMerge<'a> {
    home: Home,
    id: u64,
    walk: Walk<'a>,
    rows: BTreeMap<String, PageRow>,
}

impl PageMerge<'_> {
    async fn add(
        &mut self,
        reader: &dyn Reader,
        begin: &Begin<'_>,
        is_former: bool,
    ) -> Result<(), Failure> {
        let home = self.home;
        let under = if is_former { snapshot::former_range } else { object::range };
        let behind = |key: &[u8]| match is_former {
            true => snapshot::former_range_of_key(home, key).end().clone(),
            false => object::raw_key(home, key).successor(),
        };
        let all = under(home, self.walk.prefix);
        let range = match begin {
            Begin::At => Some(all),
            Begin::Behind(key) => all.starting_at(behind(cut(key))),
            Begin::BehindAll(prefix) => all.starting_at(under(home, prefix).end().clone()),
        };
        let range = match self.rows.keys().nth(self.walk.max) {
            Some(last) => {
                range.and_then(|range| range.ending_before(under(home, last).end().clone()))
            }
            None => range,
        };
        let Some(range) = range else { return Ok(()) };
        let (mut taken, mut outcome) = (0, Ok(()));
        let mut visit = |key: &[u8], value: &[u8], _| {
            let (key, row) = match self.seen(key, value, is_former) {
                Ok(Some(seen)) => seen,
                Ok(None) => return Step::Next,
                Err(error) => {
                    outcome = Err(error);
                    return Step::Stop;
                }
            };
            let (text, row, step) = match self.walk.common_prefix(&key) {
                Some(prefix) => (
                    prefix.to_owned(),
                    PageRow::Prefix,
                    Step::SeekTo(under(home, prefix).end().clone()),
                ),
                None => (key, row, Step::Next),
            };
            self.rows.insert(text, row);
            taken += 1;
            if taken > self.walk.max { Step::Stop } else { step }
        };
        reader.visit(&range, &mut visit).await?;
        Ok(outcome?)
    }

    /// The object key and the row of a record, if the snapshot sees it.
    fn seen(
        &self,
        key: &[u8],
        value: &[u8],
        is_former: bool,
    ) -> Result<Option<(String, PageRow)>, Undecodable> {
        if is_former {
            let former = FormerHead::decode(value)?;
            let (_, key) = snapshot::parse_former_key(key).ok_or(Undecodable(FormerHead::NAME))?;
            return Ok(former.is_in(self.id).then_some((key, PageRow::Former(former.version))));
        }
        if VersionSummary::decode(value)?.current_since >= self.id {
            return Ok(None);
        }
        let key = ListedObject::parse_key(key)?.0.into_owned();
        Ok(Some((key.clone(), PageRow::Current(Box::new(ListedObject::decode(key, (), value)?)))))
    }

    async fn into_page(self, reader: &dyn Reader) -> Result<ListPage, Failure> {
        let mut page = ListPage::default();
        if self.rows.len() > self.walk.max {
            page.next = self.rows.keys().nth(self.walk.max - 1).cloned();
        }
        let mut formers = Vec::new();
        for (text, row) in self.rows.into_iter().take(self.walk.max) {
            match row {
                PageRow::Prefix => page.prefixes.push(text),
                PageRow::Current(object) => page.objects.push(*object),
                PageRow::Former(id) => formers.push((text, id)),
            }
        }
        for some in formers.chunks(FORMERS_PER_READ) {
            let keys = some.iter().flat_map(|(key, id)| {
                let place = Place { home: self.home, key };
                [place.current_key(), place.noncurrent_key(*id), place.kept_key(*id)]
            });
            let found = reader.multi_get(&keys.collect::<Vec<_>>()).await?;
            for ((key, id), found) in some.iter().zip(found.as_chunks().0) {
                let stored = StoredVersion::of_id(found.clone(), *id)?;
                let stored = stored.ok_or(Failure::Damaged(FormerHead::NAME))?;
                page.objects.push(ListedObject::decode(key.clone(), (), &stored.version.encode())?);
            }
        }
        page.objects.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(page)
    }
}
