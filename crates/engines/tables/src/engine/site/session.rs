//! A series of commits, each of which replaces the site's state that the one before has left.
//!
//! This one guard orders all that a pair does to tables. A call that is late or repeated, a former leader, and a call that
//! is under way when the mode changes all find another revision, and stop.

use kv::{Batch, control};
use tenancy::site::SiteReading;
use types::Revision;

use crate::engine::Inner;
use crate::error::SiteError;
use crate::schema::site::{Replica, SiteState};

pub(super) struct Session<'a> {
    inner: &'a Inner,
    pub(super) state: SiteState,
    /// `None` while the state has no record.
    pub(super) revision: Option<Revision>,
    /// The record of the site's role, if the commits rely on it.
    pub(super) role: Option<SiteReading>,
}

impl<'a> Session<'a> {
    pub(super) async fn open(inner: &'a Inner) -> Result<Self, SiteError> {
        let found = SiteState::read(&*inner.config.kv).await?;
        let revision = found.as_ref().map(|(_, revision)| *revision);
        let state = found.map(|(state, _)| state).unwrap_or_default();
        Ok(Self { inner, state, revision, role: None })
    }

    /// The present state, with a change to how far it has followed.
    pub(super) fn with_replica(&self, change: impl FnOnce(&mut Replica)) -> SiteState {
        let mut state = self.state.clone();
        if let Some(replica) = &mut state.replica {
            change(replica);
        }
        state
    }

    /// Commits `batch` together with the state `next`. Gives `false` if one of the batch's own guards has failed.
    pub(super) async fn commit(
        &mut self,
        mut batch: Batch,
        next: SiteState,
    ) -> Result<bool, SiteError> {
        let config = &self.inner.config;
        let key = SiteState::key()?;
        control::put(&mut batch, key.clone(), self.revision, &next)?;
        if let Some(role) = &self.role {
            role.guard(&mut batch)?;
        }
        if let Some(revision) = kv::commit_known(&*config.kv, (config.writer)(), batch).await? {
            self.state = next;
            self.revision = Some(revision);
            return Ok(true);
        }
        if config.kv.get(&key).await?.map(|found| found.revision) != self.revision {
            return Err(SiteError::Superseded);
        }
        if let Some(role) = &mut self.role {
            let newest = SiteReading::read(&*config.kv).await?;
            if newest.record() != role.record() {
                return Err(SiteError::Superseded);
            }
            *role = newest;
        }
        Ok(false)
    }

    /// Commits the state `next` alone.
    pub(super) async fn store(&mut self, next: SiteState) -> Result<(), SiteError> {
        let is_committed = self.commit(Batch::default(), next).await?;
        if is_committed { Ok(()) } else { Err(SiteError::Superseded) }
    }
}

/// Counts the conflicts of a loop that reads again after each, and ends one that makes no progress.
#[derive(Default)]
pub(super) struct Conflicts(u32);

impl Conflicts {
    const IN_A_ROW_MAX: u32 = 32;

    /// Passes the outcome of a commit on.
    pub(super) fn count(&mut self, is_committed: bool) -> Result<bool, SiteError> {
        self.0 = if is_committed { 0 } else { self.0 + 1 };
        if self.0 < Self::IN_A_ROW_MAX { Ok(is_committed) } else { Err(kv::Contended.into()) }
    }
}
