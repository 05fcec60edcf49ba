//! Reads versions for replication, whatever their class and whatever a policy says, and notes the outcome.

use std::ops::Range;

use bucket_rules::{ChangeKind, ReplicationRule};
use kv::{Direction, Key};
use object_records::change::ReplicationNote;
use object_records::name::{self, NameRecord};
use object_records::object::{Body, Object};
use object_records::reference::Target;
use object_records::replica::ChangeCause;
use object_records::version::{Version, VersionName};
use object_records::{Home, Place, Record as _};
use tenancy::Authorized;
use tenancy::action::ReplicateOwnBucket;
use types::{BucketId, Revision, VersionId};

use crate::bodies::route::ReadRoute;
use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::read_horizon::LOOKS_MAX;
use crate::metadata::versions::StoredVersion;
use crate::model::{OutputStream, PartInfo, PartsAfter};
use crate::ops::list_versions::{VersionPage, VersionsRequest, read_page};

const REMOVED_PER_PAGE: usize = 256;

/// A version as replication reads it.
#[derive(Debug)]
pub struct ExportedVersion {
    /// Its record.
    pub version: Version,
    /// The revision of that record.
    pub revision: Revision,
    /// Whether it is the current version.
    pub is_head: bool,
    /// Whether a rule asks for an event when a target has stored it.
    pub announces_success: bool,
}

/// A version that a client has removed.
#[derive(Debug)]
pub struct RemovedVersion {
    /// Its key.
    pub key: String,
    /// Its name.
    pub name: VersionName,
    /// [`ChangeCause::Replica`] if the client was another site's.
    pub cause: ChangeCause,
    /// The revision of the removal.
    pub revision: Revision,
}

/// A page of removed versions.
#[derive(Debug, Default)]
pub struct RemovedPage {
    /// In the order of their keys.
    pub versions: Vec<RemovedVersion>,
    /// The position of the next page.
    pub next: Option<Vec<u8>>,
}

impl ExportedVersion {
    /// Whether only a client's key opens its bytes.
    pub fn needs_customer_key(&self) -> bool {
        self.version.object().is_some_and(Object::has_customer_key)
    }
}

fn place_of<'a>(proof: &Authorized<ReplicateOwnBucket>, key: &'a str) -> Place<'a> {
    Place { home: Home::of(proof.resource().id), key }
}

/// A version that is gone is no error for replication.
fn unless_gone<T>(found: Result<T, GetError>) -> Result<Option<T>, Failure> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(GetError::Failure(failure)) if !matches!(failure, Failure::NoSuchBucket) => {
            Err(failure)
        }
        Err(_) => Ok(None),
    }
}

impl Engine {
    /// The version of this name, or the current one; `None` if it or its bucket is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_version(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        name: Option<VersionName>,
    ) -> Result<Option<ExportedVersion>, Failure> {
        let found = self.find_version(place_of(proof, key), name).await.map_err(GetError::from);
        let Some((state, Some(StoredVersion { version, revision, is_head }))) = unless_gone(found)?
        else {
            return Ok(None);
        };
        let rules = self.inner.rules.notification.get(self, &state.bucket).await?;
        let announces_success = rules.is_some_and(|it| it.selects(ChangeKind::Replicated, key));
        Ok(Some(ExportedVersion { version, revision, is_head, announces_success }))
    }

    /// The plaintext of `range`, which lies within the version; `None` if that is gone.
    ///
    /// # Errors
    /// [`Failure`], also for a version under a client's key.
    #[runtime::boxed]
    pub async fn export_bytes(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        name: VersionName,
        range: Range<u64>,
    ) -> Result<Option<OutputStream>, Failure> {
        let place = place_of(proof, key);
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let found = self.find_object_with_body(place, Some(name), Default::default()).await;
            let found = unless_gone(found)?.filter(|found| range.end <= found.object.len);
            let Some(found) = found else { return Ok(None) };
            let key =
                self.unwrap_key(place.home.bucket(), found.object.seal.as_ref(), None).await?;
            let range = range.clone();
            if let Some(body) = self
                .open_body(
                    &found.object,
                    key.as_ref(),
                    found.beside,
                    range,
                    began,
                    ReadRoute::direct(),
                )
                .await?
            {
                return Ok(Some(body));
            }
        }
        Err(Failure::Contended)
    }

    /// All parts of a version; none if it is gone or was not uploaded in parts.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_parts(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        name: VersionName,
    ) -> Result<Vec<PartInfo>, Failure> {
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let found =
                self.find_object(place_of(proof, key), Some(name), Default::default()).await;
            let Some(Body::Parts(set)) = unless_gone(found)?.map(|it| it.object.body) else {
                return Ok(Vec::new());
            };
            let read = self.inner.reads.open(began, Target::PartSet(set.upload));
            let Some(_read) = read else { continue };
            let page = PartsAfter { after: 0, max: set.count as usize };
            return Ok(self.parts_after(set, page).await?.0);
        }
        Err(Failure::Contended)
    }

    /// A page of the bucket's versions and delete markers.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_listing(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        request: &VersionsRequest,
    ) -> Result<VersionPage, Failure> {
        let home = Home::of(proof.resource().id);
        kv::read_snapshot(&*self.inner.kv, |reader| async move {
            read_page(&*reader, home, request).await
        })
        .await
    }

    /// A page of the versions that clients of any site have removed, from the position `from` on.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_removals(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        from: &[u8],
    ) -> Result<RemovedPage, Failure> {
        let all = name::range(Home::of(proof.resource().id));
        let range = Key::new(from.to_vec())
            .map_or(Some(all.clone()), |last| all.beyond(&last, Direction::Forward));
        let Some(range) = range else { return Ok(RemovedPage::default()) };
        let page = self.inner.kv.scan(&range, REMOVED_PER_PAGE, Direction::Forward).await?;
        let removal = |entry: &kv::Entry| {
            let NameRecord { name, removed, stamp, .. } = NameRecord::decode(&entry.value).ok()?;
            let (_, key) = name::parse_key(entry.key.as_bytes())?;
            let (_, cause) = removed.filter(|(_, cause)| *cause != ChangeCause::Lifecycle)?;
            let is_duplicate = name == VersionName::Null
                && stamp.is_some()
                && entry.key == name::key(place_of(proof, &key), name);
            (!is_duplicate).then_some(RemovedVersion { key, name, cause, revision: entry.revision })
        };
        let next =
            page.entries.last().filter(|_| page.more).map(|last| last.key.as_bytes().to_vec());
        Ok(RemovedPage { versions: page.entries.iter().filter_map(removal).collect(), next })
    }

    /// The records of the versions of this name that clients have removed, each with its revision. Only `null` can have
    /// several. It takes no proof, because a deleted bucket has none and still sends its last removals.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_removals_of(
        &self,
        bucket: BucketId,
        key: &str,
        name: VersionName,
    ) -> Result<Vec<(NameRecord, Revision)>, Failure> {
        let place = Place { home: Home::of(bucket), key };
        let mut records = Vec::from_iter(self.read_name(place, name).await?);
        if name == VersionName::Null {
            records.retain(|(record, _)| record.stamp.is_none());
            let range = name::null_range(place);
            let page = self.inner.kv.scan(&range, REMOVED_PER_PAGE, Direction::Forward).await?;
            for entry in page.entries {
                records.push((NameRecord::decode(&entry.value)?, entry.revision));
            }
        }
        records.retain(|(record, _)| {
            record.removed.is_some_and(|(_, cause)| cause != ChangeCause::Lifecycle)
        });
        Ok(records)
    }

    /// The id of the newest object of `key` that lifecycle has removed, among the key's last removals. It takes no proof,
    /// as [`Self::export_removals_of`].
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_last_expiry(
        &self,
        bucket: BucketId,
        key: &str,
    ) -> Result<Option<VersionId>, Failure> {
        let range = name::range_of_key(Place { home: Home::of(bucket), key });
        let page = self.inner.kv.scan(&range, REMOVED_PER_PAGE, Direction::Backward).await?;
        let mut newest = None;
        for entry in page.entries {
            let record = NameRecord::decode(&entry.value)?;
            let is_marker = record.stamp.is_some_and(|stamp| stamp.etag.is_none());
            if !is_marker && matches!(record.removed, Some((_, ChangeCause::Lifecycle))) {
                newest = newest.max(record.id);
            }
        }
        Ok(newest)
    }

    /// Notes whether the destination of `rule` has got a version, and adds the event of an object. `failure` is the
    /// code that the event gives as the reason.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn note_export(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        name: VersionName,
        rule: &ReplicationRule,
        failure: Option<&str>,
    ) -> Result<(), Failure> {
        let place = place_of(proof, key);
        let committer = Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let found = self.find_version(place, Some(name)).await.map_err(GetError::from);
            let Some((state, Some(mut stored))) = unless_gone(found)? else { return Ok(Some(())) };
            let mut ledger = Ledger::new(self.now());
            ledger.bucket_unchanged(&state.bucket)?;
            let facts = match &mut stored.version {
                Version::Object(object) => &mut object.replication,
                Version::Marker(marker) => &mut marker.replication,
            };
            let former = facts.failed_slots;
            facts.failed_slots =
                former & !(1 << rule.slot) | u8::from(failure.is_some()) << rule.slot;
            if facts.failed_slots != former {
                ledger.update_facts(place, &stored);
            }
            if let Some(object) = stored.version.object() {
                let note = ReplicationNote {
                    rule: rule.id.clone(),
                    destination: rule.destination.clone(),
                    written_at_ms: object.last_modified.0,
                    failure: failure.map(str::to_owned),
                };
                ledger.announce_replication(place, object, note);
            }
            let mut batch = ledger.finish();
            // A link that cannot note its deliveries keeps its feed from shrinking, and versions from expiring.
            batch.frees_room();
            Ok(committer.commit(batch).await?.is_committed().then_some(()))
        })
        .await
    }
}
