//! `/site-tenants/last/round`, JSON: the newest round that the standby has met. It exists only while the part follows.
//!
//! A comparison first raises this position and then reads, and each change guards the position of its own round. So no
//! late call of an earlier round can alter what a comparison has seen, or undo what a later round has done.

use kv::control::{self, FORMAT_VERSION, SITE_TENANTS};
use kv::{Batch, Key, KvError};
use serde::{Deserialize, Serialize};
use tenancy::site::{AdoptedRoot, SiteReading, SiteRecord, SiteRole};
use types::{AccountId, Revision};

use crate::records::Listing;
use crate::wire::{Comparison, Differences, ExtraRecord};
use crate::{ChangeError, TenantsConfig};

/// The revisions of the primary have an order only within one of these.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PairTerm {
    pair: String,
    epoch: u64,
    copy: u64,
}

impl PairTerm {
    pub(crate) fn of(site: &SiteRecord) -> Self {
        Self { pair: site.pair.clone(), epoch: site.epoch, copy: site.copy }
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    v: u32,
    term: PairTerm,
    revision: u64,
}

/// The stored position and role, which a batch guards.
struct PositionReading {
    site: SiteRecord,
    position: Position,
    revision: Revision,
}

impl Position {
    pub(crate) fn new(site: &SiteRecord, revision: u64) -> Self {
        Self { v: FORMAT_VERSION, term: PairTerm::of(site), revision }
    }

    pub(crate) fn key() -> Result<Key, KvError> {
        Ok(SITE_TENANTS.key(&[&"last", &"round"])?)
    }
}

impl TenantsConfig {
    /// Answers the first call of a round.
    pub(crate) async fn compare(
        &self,
        site: &SiteRecord,
        comparison: Comparison,
    ) -> Result<Differences, ChangeError> {
        self.advance(&Position::new(site, comparison.revision), comparison.root).await?;
        let snapshot = self.kv.snapshot().await?;
        let listing = self.list(&*snapshot, &comparison.scope, usize::MAX).await?;
        let mut listing = listing.unwrap_or_default();
        self.doubt_queues(&*snapshot, site, &mut listing).await?;
        self.differences(comparison, listing)
    }

    fn differences(
        &self,
        comparison: Comparison,
        mut own: Listing,
    ) -> Result<Differences, ChangeError> {
        let mut differences = Differences::default();
        for record in comparison.records {
            let stored = own.remove(&record.key);
            if record.digest.is_none() {
                continue;
            }
            // Only the record itself shows whether a key of this site's configuration equals it.
            let has_twin = self.access_keys.has_configured_twin(&Key::control(&record.key)?);
            match stored {
                None => differences.absent.push(record.key),
                Some(stored) if stored.digest != record.digest || has_twin => {
                    differences.changed.push(record.key);
                    differences.tenants.extend(stored.held);
                }
                Some(_) => {}
            }
        }
        // Objects that were set aside here may need a named key. It goes with its tenant, or when a successor takes the number.
        own.retain(|_, stored| stored.kind != control::NAMED_KEY);
        let extra = own.into_iter().map(|(key, stored)| ExtraRecord { key, owner: stored.owner });
        differences.extra = extra.collect();
        Ok(differences)
    }

    /// Raises the position to `round`, and adopts the primary's root account.
    async fn advance(&self, round: &Position, root: AccountId) -> Result<(), ChangeError> {
        kv::transact(&self.runtime, || async {
            let mut batch = Batch::default();
            let stored = self.read_position(round, &mut batch).await?;
            if stored.position.term == round.term && stored.position.revision > round.revision {
                return Err(ChangeError::Overtaken);
            }
            AdoptedRoot::stage(&*self.kv, &mut batch, self.first_root, root).await?;
            if stored.position == *round && batch.writes.is_empty() {
                return Ok(Some(()));
            }
            control::put(&mut batch, Position::key()?, Some(stored.revision), round)?;
            // A revocation must pass a full store, and it begins here.
            batch.frees_room();
            Ok(self.commit(batch).await?.then_some(()))
        })
        .await
    }

    /// Lets `batch` commit only while `round` is the newest, and returns the site's present record.
    pub(crate) async fn guard_round(
        &self,
        round: &Position,
        batch: &mut Batch,
    ) -> Result<SiteRecord, ChangeError> {
        let stored = self.read_position(round, batch).await?;
        if stored.position != *round {
            return Err(ChangeError::Overtaken);
        }
        batch.unchanged(Position::key()?, Some(stored.revision));
        Ok(stored.site)
    }

    /// Refuses unless this site follows in the term of `round`, and adds the guard on its role to `batch`.
    async fn read_position(
        &self,
        round: &Position,
        batch: &mut Batch,
    ) -> Result<PositionReading, ChangeError> {
        let keys = [tenancy::site::key()?, Position::key()?];
        let mut found = self.kv.multi_get(&keys).await?.into_iter();
        let reading = SiteReading::from_stored(found.next().flatten())?;
        let follows =
            |site: &&SiteRecord| site.role == SiteRole::Standby && PairTerm::of(site) == round.term;
        let site = reading.record().filter(follows).ok_or(ChangeError::OtherRole)?;
        let stored = found.next().flatten().ok_or(ChangeError::OtherRole)?;
        reading.guard(batch)?;
        Ok(PositionReading {
            site: site.clone(),
            position: control::decode(&keys[1], &stored.value)?,
            revision: stored.revision,
        })
    }
}
