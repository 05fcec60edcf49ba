//! Examines all that a site has of its paired buckets, page by page.
//!
//! A search first follows the repair tasks, which name the likeliest losses. If the census cannot vouch for the other blobs,
//! it then asks the drives about every version.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Weak;
use std::time::Duration;

use copy_verdict::{CopyDoubt, CopyVerdict, SearchScope};
use kv::Key;
use object_records::bucket::{self, Bucket};
use object_records::object::Object;
use object_records::site::SiteMark;
use object_records::version::VersionName;
use object_records::{Home, Place, Record as _};
use types::{BucketId, BucketName};

use crate::engine::Engine;
use crate::error::Failure;
use crate::upkeep::CensusSource;

/// The start of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchPosition {
    /// Among the repair tasks.
    Tasks(Option<Key>),
    /// Among all versions.
    Versions(Option<String>),
}

/// A version of a paired bucket whose bytes cannot be read.
#[derive(Clone, Debug)]
pub struct UnreadableCopy {
    /// The name of its bucket.
    pub bucket: BucketName,
    /// This site's id of the bucket.
    pub bucket_id: BucketId,
    /// The id under which both sites know the bucket.
    pub identity: BucketId,
    /// Its key.
    pub key: String,
    /// Its name.
    pub name: VersionName,
    /// Lost or unknown.
    pub verdict: CopyVerdict,
}

/// One page of a search. It may be empty although more follow.
#[derive(Debug)]
pub struct UnreadablePage {
    /// A version may appear in several pages.
    pub versions: Vec<UnreadableCopy>,
    /// The verdict on what this page covers; `None` if it covers nothing. Those of all pages together cover the site.
    pub verdict: Option<CopyVerdict>,
    /// `None` at the end.
    pub next: Option<SearchPosition>,
}

/// The buckets that one page has read; `None` for one that the other site does not have.
#[derive(Default)]
pub(super) struct PairedBuckets(HashMap<BucketId, Option<Bucket>>);

impl SearchPosition {
    /// The start of a search.
    pub const START: Self = Self::Tasks(None);
}

impl PairedBuckets {
    /// `None` for a version that only this site has.
    pub(super) async fn copy_of(
        &mut self,
        engine: &Engine,
        place: Place<'_>,
        object: &Object,
        verdict: CopyVerdict,
    ) -> Result<Option<UnreadableCopy>, Failure> {
        let bucket_id = place.home.bucket();
        if let Entry::Vacant(unread) = self.0.entry(bucket_id) {
            let [found] = engine.look([bucket::key(place.home)]).await?;
            let record = found.map(|found| Bucket::decode(&found.value)).transpose()?;
            let paired = [SiteMark::Leading, SiteMark::Frozen, SiteMark::Following];
            let is_paired =
                |it: &Bucket| paired.contains(&it.flags.site.mark) && !it.flags.is_filling;
            unread.insert(record.filter(is_paired));
        }
        let record = self.0.get(&bucket_id).and_then(Option::as_ref);
        let record = record.filter(|_| !object.snapshot.is_kept && !object.has_customer_key());
        Ok(record.map(|record| UnreadableCopy {
            bucket: record.name.clone(),
            bucket_id,
            identity: record.flags.site.identity.unwrap_or(bucket_id),
            key: place.key.to_owned(),
            name: object.lineage.name(object.version),
            verdict,
        }))
    }
}

impl Engine {
    /// Lets searches rely on this census. Without one, they ask the drives about every version.
    pub fn use_census(&self, census: Weak<dyn CensusSource>) {
        *self.inner.upkeep.census_source.lock() = Some(census);
    }

    /// One page of the search.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn search_site(&self, from: &SearchPosition) -> Result<UnreadablePage, Failure> {
        match from {
            SearchPosition::Tasks(from) => self.search_tasks(from.as_ref()).await,
            SearchPosition::Versions(from) => self.search_versions(from.as_deref()).await,
        }
    }

    /// Asks the drives about as many versions as `time` permits, and files repair tasks for the lost ones. The next search
    /// then names those, although neither a read nor a sweep has met them.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn spot_check(&self, time: Duration) -> Result<(), Failure> {
        let check = async {
            let mut from = None;
            loop {
                let page = self.lost_versions(None, from.as_deref()).await?;
                for lost in &page.versions {
                    let pieces = self.pieces_of(&lost.object, 0..lost.len).await?;
                    for piece in pieces.into_iter().filter(|it| lost.loss.lost.contains(&it.range))
                    {
                        self.recheck_copies(piece.home, piece.blob).await;
                    }
                }
                from = page.next;
                if from.is_none() {
                    return Ok(());
                }
            }
        };
        runtime::timeout(&*self.inner.runtime.clock, time, check).await.unwrap_or(Ok(()))
    }

    async fn search_scope(&self) -> SearchScope {
        let source = self.inner.upkeep.census_source.lock().as_ref().and_then(Weak::upgrade);
        let census = match source {
            Some(source) => Some(source.census_facts().await),
            None => None,
        };
        SearchScope::of(census, self.is_adopting())
    }

    async fn search_tasks(&self, from: Option<&Key>) -> Result<UnreadablePage, Failure> {
        // The census comes before the tasks, because a sweep files its tasks before it clears its drive.
        let scope = match from {
            None => Some(self.search_scope().await),
            Some(_) => None,
        };
        let filed = self.filed_losses(from).await?;
        let mut verdicts = Vec::from_iter(filed.versions.iter().map(|it| it.verdict));
        verdicts
            .extend(filed.has_damage.then_some(CopyVerdict::unknown(CopyDoubt::DamagedRecords)));
        let next = match scope {
            // All versions include those of the other tasks.
            Some(SearchScope::AllBlobs) => Some(SearchPosition::Versions(None)),
            Some(SearchScope::RepairTasks(_)) | None => {
                filed.next.map(|key| SearchPosition::Tasks(Some(key)))
            }
        };
        if let Some(SearchScope::RepairTasks(others)) = scope {
            // Its doubt comes first, because it explains those about single versions.
            verdicts.insert(0, others);
        }
        let verdict = verdicts.into_iter().reduce(CopyVerdict::and);
        Ok(UnreadablePage { versions: filed.versions, verdict, next })
    }

    async fn search_versions(&self, from: Option<&str>) -> Result<UnreadablePage, Failure> {
        let page = self.lost_versions(None, from).await?;
        let mut buckets = PairedBuckets::default();
        let mut versions = Vec::new();
        for lost in &page.versions {
            let place = Place { home: Home::of(lost.bucket_id), key: &lost.key };
            versions.extend(buckets.copy_of(self, place, &lost.object, lost.loss.verdict).await?);
        }
        let verdict = versions.iter().map(|it| it.verdict).fold(page.others, CopyVerdict::and);
        let next = page.next.map(|next| SearchPosition::Versions(Some(next)));
        Ok(UnreadablePage { versions, verdict: Some(verdict), next })
    }
}
