//! The horizon of collection, the holds that keep it back, and the pins of slow reads.
//!
//! A hold has ended when its time has come for certain ([`runtime::Clock::certain`]): a machine whose clock runs ahead
//! keeps it, in the list and in force.

use std::collections::BTreeSet;

use kv::{Batch, Cursor, Write};
use object_records::Record as _;
use object_records::hold::{self, Hold, Orphans, Switch};
use object_records::pins::{self, Pins};
use object_records::reference::Target;
use types::{Revision, SessionId, UnixMillis};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Verdict;

impl Engine {
    /// Holds back, until `until`, the collection of everything that goes from now on. Metadata that is read after
    /// this has returned keeps all its shards while the hold stands. Its id.
    ///
    /// # Errors
    /// [`Failure`]; after [`Failure::Unknown`] it may stand.
    #[runtime::boxed]
    pub async fn put_hold(&self, reason: &str, until: UnixMillis) -> Result<u64, Failure> {
        self.hold_for(reason, until, None).await
    }

    /// As [`Engine::put_hold`], for something that ends with this process.
    pub(crate) async fn put_own_hold(
        &self,
        reason: &str,
        until: UnixMillis,
    ) -> Result<u64, Failure> {
        self.hold_for(reason, until, Some(self.session())).await
    }

    async fn hold_for(
        &self,
        reason: &str,
        until: UnixMillis,
        session: Option<SessionId>,
    ) -> Result<u64, Failure> {
        let id = self.inner.runtime.entropy.nonzero_u64();
        // What is collected by a look at the holds from before this commits had lost its last reference by then, so
        // whoever reads afterwards does not see it referenced.
        let revision = self.inner.kv.revision().await?;
        let reason = reason.to_owned();
        let hold =
            Hold { v: 1, revision, reason, created_at_ms: self.now(), until_ms: until, session };
        let mut batch = Batch::default();
        batch.unchanged(hold::key(id), None).put(hold::key(id), hold.encode());
        match self.commit_once(batch).await? {
            Verdict::Committed(_) => Ok(id),
            Verdict::Conflict(_) => Err(Failure::Contended),
        }
    }

    /// All holds, by id, also those that have ended by themselves.
    ///
    /// # Errors
    /// [`Failure::Damaged`] when one cannot be read.
    #[runtime::boxed]
    pub async fn holds(&self) -> Result<Vec<(u64, Hold)>, Failure> {
        let mut holds = Vec::new();
        let mut all = Cursor::live(&*self.inner.kv, hold::range());
        while let Some(entry) = all.next().await? {
            let id = hold::parse_key(entry.key.as_bytes()).ok_or(Failure::Damaged("hold"))?;
            holds.push((id, Hold::decode(&entry.value)?));
        }
        Ok(holds)
    }

    /// The holds of backups that have not ended, the oldest first.
    ///
    /// # Errors
    /// As [`Self::holds`].
    #[runtime::boxed]
    pub async fn backup_holds(&self) -> Result<Vec<(u64, Hold)>, Failure> {
        let (mut holds, now) = (self.holds().await?, self.inner.runtime.clock.certain());
        holds.retain(|(_, hold)| hold.until_ms > now && hold.session.is_none());
        holds.sort_by_key(|(_, hold)| hold.revision);
        Ok(holds)
    }

    /// Gives a hold another reason and end. Returns whether it still exists.
    ///
    /// # Errors
    /// [`Failure`]; after [`Failure::Unknown`] it has either the former values or the new ones.
    #[runtime::boxed]
    pub async fn amend_hold(
        &self,
        id: u64,
        reason: String,
        until: UnixMillis,
    ) -> Result<bool, Failure> {
        let Some(found) = self.inner.kv.get(&hold::key(id)).await? else { return Ok(false) };
        let hold = Hold { reason, until_ms: until, ..Hold::decode(&found.value)? };
        let mut batch = Batch::default();
        batch.unchanged(hold::key(id), Some(found.revision)).put(hold::key(id), hold.encode());
        // Nobody changes holds but to remove them.
        Ok(self.commit_once(batch).await?.is_committed())
    }

    /// Removes holds that have ended: by themselves, or with the writer session of whoever needed them. One that cannot
    /// be read stays. How many were removed.
    ///
    /// # Errors
    /// [`Failure`]; some may have been removed.
    #[runtime::boxed]
    pub async fn drop_ended_holds(&self) -> Result<usize, Failure> {
        let sessions = self.inner.kv.sessions().await?;
        let lives = |id: SessionId| sessions.iter().any(|s| s.id == id && s.ended.is_none());
        let (now, mut removed) = (self.inner.runtime.clock.certain(), 0);
        let mut all = Cursor::live(&*self.inner.kv, hold::range());
        while let Some(entry) = all.next().await? {
            let Ok(hold) = Hold::decode(&entry.value) else { continue };
            if hold.until_ms > now && hold.session.is_none_or(lives) {
                continue;
            }
            let mut batch = Batch::default();
            batch.unchanged(entry.key.clone(), Some(entry.revision));
            batch.write(Write::Delete(entry.key));
            removed += usize::from(self.commit_once(batch).await?.is_committed());
        }
        Ok(removed)
    }

    /// Ends a hold.
    ///
    /// # Errors
    /// [`Failure`]; after [`Failure::Unknown`] it may still stand.
    #[runtime::boxed]
    pub async fn remove_hold(&self, id: u64) -> Result<(), Failure> {
        let mut batch = Batch::default();
        batch.write(Write::Delete(hold::key(id)));
        self.commit_once(batch).await.map(drop)
    }

    /// What was filed up to this revision, itself included, may be collected unless it is [pinned](Self::pinned): no
    /// other read that is open or will be opened anywhere looks at anything older, and no hold keeps it.
    /// It never becomes less by itself; a session that opens
    /// later begins at a later revision.
    ///
    /// # Errors
    /// [`Failure::Fenced`] when this engine's own session has ended; [`Failure::Damaged`] when a hold cannot be read.
    pub(crate) async fn horizon(&self) -> Result<Revision, Failure> {
        let oldest = self.read_horizon().await?;
        let now = self.inner.runtime.clock.certain();
        let holds = self.holds().await?.into_iter().filter(|(_, hold)| hold.until_ms > now);
        let held = holds.map(|(_, hold)| Revision(hold.revision.0.saturating_sub(1))).min();
        Ok(held.map_or(oldest, |held| held.min(oldest)))
    }

    /// [`Self::horizon`] without the holds.
    pub(crate) async fn read_horizon(&self) -> Result<Revision, Failure> {
        let sessions = self.inner.kv.sessions().await?;
        let live = sessions.iter().filter(|session| session.ended.is_none());
        if !live.clone().any(|session| session.id == self.session()) {
            return Err(Failure::Fenced);
        }
        Ok(live.map(|session| session.oldest_read).min().unwrap_or(Revision(0)))
    }

    /// What the slow reads of all open sessions keep. Call it after [`Self::horizon`]: a pin is stored before the horizon
    /// passes its read. It deletes the pins of ended sessions.
    ///
    /// # Errors
    /// [`Failure::Damaged`] when the pins of an open session cannot be read.
    pub(crate) async fn pinned(&self) -> Result<BTreeSet<Target>, Failure> {
        let mut records = Vec::new();
        let mut all = Cursor::live(&*self.inner.kv, pins::range());
        while let Some(entry) = all.next().await? {
            records.push(entry);
        }
        let mut targets = BTreeSet::new();
        if records.is_empty() {
            return Ok(targets);
        }
        // Read after the records, so a session that is missing here has ended, and is not merely new.
        let sessions = self.inner.kv.sessions().await?;
        for entry in records {
            let owner = pins::parse_key(entry.key.as_bytes()).ok_or(Failure::Damaged("pins"))?;
            if sessions.iter().any(|session| session.id == owner && session.ended.is_none()) {
                targets.extend(Pins::decode(&entry.value)?.targets);
            } else {
                let mut batch = Batch::default();
                batch.write(Write::Delete(entry.key));
                self.commit_once(batch).await?;
            }
        }
        Ok(targets)
    }

    /// Whether shards that no record names may go at all.
    pub(crate) async fn may_collect_orphans(&self) -> Result<bool, Failure> {
        let found = self.inner.kv.get(&hold::switch_key()).await?;
        Ok(match found {
            Some(found) => Switch::decode(&found.value)?.orphans == Orphans::On,
            None => true,
        })
    }
}
