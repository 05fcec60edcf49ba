//! Admits a call of the primary to one bucket of the standby.

use blobs::BlobSpec;
use kv::Batch;
use object_records::bucket::{self, Bucket};
use object_records::site::{SiteFacts, SiteMark};
use object_records::{Home, Record as _};
use tenancy::BucketRef;
use tenancy::directory::{self, BucketEntry};
use tenancy::site::SiteRecord;
use types::{BucketId, BucketName, Revision, StorageClass};

use super::{RowPage, RowPosition, SiteError, term_of};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::ledger::Ledger;

/// A bucket, as a call of the primary names it.
#[derive(Clone, Debug)]
pub struct CopyAddress {
    /// Its name.
    pub name: BucketName,
    /// The id under which both sites know it.
    pub identity: BucketId,
    /// A revision that the primary had reached before it read what the call carries. Only the calls that collect bytes have none.
    pub as_of: Option<Revision>,
}

/// A bucket of the standby, open for one call.
#[derive(Clone)]
pub struct BucketCopy {
    pub(super) engine: Engine,
    pub(super) site: SiteRecord,
    pub(super) bucket: BucketRef,
    pub(super) home: Home,
    pub(super) term: u64,
    as_of: Option<Revision>,
}

/// A bucket's entry in the directory and its record, each with its revision.
pub(super) struct NamedBucket {
    pub(super) entry: BucketEntry,
    pub(super) listed_at: Revision,
    pub(super) record: Bucket,
    pub(super) revision: Revision,
}

impl NamedBucket {
    pub(super) fn home(&self) -> Home {
        Home::of(self.entry.id)
    }

    pub(super) fn identity(&self) -> BucketId {
        self.record.flags.site.identity.unwrap_or(self.entry.id)
    }

    /// For the keys of the bucket, and its deletion.
    pub(super) fn to_ref(&self) -> BucketRef {
        BucketRef {
            name: self.record.name.clone(),
            id: self.entry.id,
            owner: self.entry.owner,
            created_at: self.entry.created_at_ms,
            sharing: Default::default(),
            directory_revision: self.listed_at,
            has_quota: false,
        }
    }
}

/// Refuses a call of `term` that a later one has overtaken.
pub(super) fn check_order(facts: &SiteFacts, term: u64, as_of: Revision) -> Result<(), SiteError> {
    if facts.term == term && facts.position > as_of { Err(SiteError::Overtaken) } else { Ok(()) }
}

impl Engine {
    /// The bucket of this name, whether or not it is internal.
    pub(super) async fn find_named(
        &self,
        name: &BucketName,
    ) -> Result<Option<NamedBucket>, Failure> {
        let Some((entry, listed_at)) = directory::find(&*self.inner.kv, name).await? else {
            return Ok(None);
        };
        let [found] = self.look([bucket::key(Home::of(entry.id))]).await?;
        let found = found.ok_or(Failure::Contended)?;
        let record = Bucket::decode(&found.value)?;
        // The bucket was set aside between the two reads.
        if record.name != *name {
            return Err(Failure::Contended);
        }
        Ok(Some(NamedBucket { entry, listed_at, record, revision: found.revision }))
    }

    /// Opens a bucket for a call. When this returns, no call with a lower `as_of` can commit.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn open_copy(
        &self,
        site: &SiteRecord,
        address: &CopyAddress,
    ) -> Result<BucketCopy, SiteError> {
        let term = term_of(site);
        let bucket = kv::transact(&self.inner.runtime, || async {
            let found = self.find_named(&address.name).await?;
            let found = found.filter(|found| found.identity() == address.identity);
            let mut found = found.ok_or(SiteError::NoCopy)?;
            let facts = found.record.flags.site;
            if facts.mark != SiteMark::Following {
                return Err(SiteError::RoleChanged);
            }
            let is_new = |as_of: &Revision| facts.term != term || facts.position != *as_of;
            let Some(as_of) = address.as_of.filter(is_new) else { return Ok(Some(found.to_ref())) };
            check_order(&facts, term, as_of)?;
            let mut batch = Batch::default();
            // Terms have no order, so the site's record decides which is current.
            if facts.term != term {
                self.read_site(site).await?.guard(&mut batch)?;
            }
            found.record.flags.site = SiteFacts { term, position: as_of, ..facts };
            let key = bucket::key(found.home());
            batch.unchanged(key.clone(), Some(found.revision)).put(key, found.record.encode());
            batch.frees_room();
            Ok(self.commit_once(batch).await?.is_committed().then(|| found.to_ref()))
        })
        .await?;
        let home = Home::of(bucket.id);
        Ok(BucketCopy {
            engine: self.clone(),
            site: site.clone(),
            bucket,
            home,
            term,
            as_of: address.as_of,
        })
    }
}

impl BucketCopy {
    /// See [`Engine::version_rows`].
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn rows(&self, from: &RowPosition, limit: usize) -> Result<RowPage, SiteError> {
        let page = self.engine.version_rows(self.bucket.id, from, limit).await?;
        // A former primary may have taken such objects after its sender last looked.
        if page.rows.iter().any(|row| row.is_withheld) {
            self.engine.note_customer_keys(self.bucket.id, true).await?;
        }
        Ok(page)
    }

    /// Refuses unless the bucket, as it was `read`, still takes this call. The batch must guard that revision.
    pub(super) fn admit(&self, read: &BucketState) -> Result<(), SiteError> {
        let facts = &read.flags.site;
        match self.as_of {
            _ if facts.mark != SiteMark::Following => Err(SiteError::RoleChanged),
            Some(_) if facts.term != self.term => Err(SiteError::RoleChanged),
            Some(as_of) => check_order(facts, self.term, as_of),
            None => Ok(()),
        }
    }

    pub(super) fn ledger(&self) -> Ledger {
        let mut ledger = Ledger::new(self.engine.now()).past_fence();
        ledger.received_in = self.term;
        ledger
    }

    /// The geometry and the tier of `class` at this site. A class that it lacks is stored as `STANDARD` is.
    pub(super) async fn spec_of(&self, class: &StorageClass) -> Result<BlobSpec, Failure> {
        let chosen = match self.engine.choose_class(self.home, Some(class.clone())).await {
            Err(Failure::NoSuchClass(_)) => {
                self.engine.choose_class(self.home, Some(StorageClass::STANDARD)).await
            }
            chosen => chosen,
        };
        Ok(chosen?.asked)
    }
}
