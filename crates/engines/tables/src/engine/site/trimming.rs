//! Keeps the log for the standby short, and under the tenants' newest keys.

use std::collections::VecDeque;

use futures::future::join_all;
use keys::generation_of;
use kv::{Batch, Cursor, Direction, Entry, Guard, KeyRange, Slices, Write};
use tenancy::Recorded;
use types::{AccountId, Revision};

use super::session::Session;
use crate::engine::indexes::sum_of;
use crate::engine::{Engine, Inner};
use crate::error::{Failure, SiteError};
use crate::schema::site::{OwnLog, SiteState, TableMode};
use crate::schema::site_log::{self, Header};

/// A longer log is given up, and the standby gets a fresh copy.
pub(in crate::engine) const LOG_MAX_BYTES: usize = 256 << 20;
const RESEALED_AT_ONCE: usize = 256;

/// Removes what the standby has received, and gives up a log that has grown too long. It never waits for the standby.
pub struct LogTrimmer {
    engine: Engine,
    max_bytes: usize,
    /// No entry is left up to this revision.
    trimmed: Revision,
    /// The newest revision at the former step.
    seen: Revision,
    /// Consecutive stretches of the log. Writes count nothing, and each entry is measured at most once.
    measured: VecDeque<Stretch>,
}

struct Stretch {
    through: Revision,
    bytes: usize,
}

impl LogTrimmer {
    /// For a log of at most about `max_bytes`.
    pub fn new(engine: Engine, max_bytes: usize) -> Self {
        let measured = VecDeque::new();
        Self { engine, max_bytes, trimmed: Revision(0), seen: Revision(0), measured }
    }

    /// Does a bounded amount of work, and gives the number of entries that it removed.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn step(&mut self) -> Result<usize, Failure> {
        let engine = self.engine.clone();
        let inner = &*engine.inner;
        let kv = &*inner.config.kv;
        if SiteState::read(kv).await?.is_none() {
            return Ok(0);
        }
        // Before the state: a log that begins later has only higher revisions.
        let newest = kv.revision().await?;
        let Some((state, read)) = SiteState::read(kv).await? else { return Ok(0) };
        let floor = match state.log {
            Some(log) if state.mode == TableMode::Leading => self.bound(inner, log, newest).await?,
            Some(log) => log.floor,
            None => newest,
        };
        let old =
            (0..Slices::DATA).filter_map(|slice| site_log::between(slice, self.trimmed, floor));
        let removals = old.map(|range| async move { inner.remove_some(&range, None).await });
        let removed = sum_of(join_all(removals).await)?;
        if removed > 0 {
            return Ok(removed);
        }
        self.trimmed = self.trimmed.max(floor);
        if state.mode == TableMode::Alone && state.is_marked && read <= newest {
            let mut batch = Batch::default();
            batch.guard(Guard::Revision(SiteState::key()?, read));
            batch.write(Write::Delete(SiteState::key()?));
            inner.commit(batch).await?;
        }
        Ok(0)
    }

    /// Raises the floor of a log that is too long. Gives the floor.
    async fn bound(
        &mut self,
        inner: &Inner,
        log: OwnLog,
        newest: Revision,
    ) -> Result<Revision, Failure> {
        // One step late: a healthy standby has received that much by now, so nothing is read.
        let through = std::mem::replace(&mut self.seen, newest);
        self.measured.retain(|stretch| stretch.through > log.floor);
        let after = self.measured.back().map_or(log.floor, |stretch| stretch.through);
        let mut bytes = 0;
        for range in (0..Slices::DATA).filter_map(|slice| site_log::between(slice, after, through))
        {
            let mut entries = Cursor::live(&*inner.config.kv, range).page_entries(usize::MAX);
            while bytes <= self.max_bytes
                && let Some(entry) = entries.next().await?
            {
                bytes += entry.key.as_bytes().len() + entry.value.len();
            }
        }
        match self.measured.back_mut() {
            Some(last) if bytes == 0 => last.through = last.through.max(through),
            _ if through > after => self.measured.push_back(Stretch { through, bytes }),
            _ => {}
        }
        if self.measured.iter().map(|stretch| stretch.bytes).sum::<usize>() <= self.max_bytes {
            return Ok(log.floor);
        }
        match give_up(inner, log, newest).await {
            Ok(()) => Ok(newest),
            Err(SiteError::Failure(failure)) => Err(failure),
            Err(_) => Ok(log.floor),
        }
    }
}

async fn give_up(inner: &Inner, log: OwnLog, floor: Revision) -> Result<(), SiteError> {
    let mut session = Session::open(inner).await?;
    if session.state.log != Some(log) || session.state.mode != TableMode::Leading {
        return Err(SiteError::Superseded);
    }
    let mut next = session.state.clone();
    next.log = Some(OwnLog { floor: floor.max(log.floor), ..log });
    session.store(next).await?;
    tracing::warn!(
        "the standby is too far behind the tables' log, and will get a fresh copy of them"
    );
    Ok(())
}

impl Inner {
    /// Seals a tenant's entries under its newest keys. All its tables have these by now, so no older entry is added.
    pub(in crate::engine) async fn reseal_site_log(&self, owner: AccountId) -> Result<(), Failure> {
        if SiteState::read(&*self.config.kv).await?.is_none() {
            return Ok(());
        }
        let keys = &self.config.keychain.recorded(owner).await?.ok_or(Failure::NoKeys)?;
        for slice in 0..Slices::DATA {
            // Without an end, a busy log could grow as fast as it is read.
            let newest = self.config.kv.revision().await?;
            let mut rest = site_log::between(slice, Revision(0), newest);
            while let Some(range) = &rest {
                let attempt = || self.reseal_page(owner, keys, range);
                let next = kv::transact(&self.config.runtime, attempt).await?;
                rest = next;
            }
        }
        Ok(())
    }

    /// Gives the rest of `range`, or `None` after a conflict with the trimmer.
    async fn reseal_page(
        &self,
        owner: AccountId,
        keys: &Recorded,
        range: &KeyRange,
    ) -> Result<Option<Option<KeyRange>>, Failure> {
        let page = self.config.kv.scan(range, RESEALED_AT_ONCE, Direction::Forward).await?;
        let mut batch = Batch::default();
        for entry in &page.entries {
            if let Some(value) = self.resealed(owner, keys, entry) {
                batch.guard(Guard::Revision(entry.key.clone(), entry.revision));
                batch.put(entry.key.clone(), value);
            }
        }
        let is_done = batch.writes.is_empty() || self.commit(batch).await?;
        Ok(is_done.then(|| page.rest_of(range, Direction::Forward)))
    }

    /// `None` for an entry that needs nothing, and for a damaged one, which the sender takes for a gap.
    fn resealed(&self, owner: AccountId, keys: &Recorded, entry: &Entry) -> Option<Vec<u8>> {
        let (header, sealed) = Header::split(&entry.value)?;
        if header.owner != owner
            || !header.kind.is_of_items()
            || generation_of(sealed).ok()? >= keys.newest
        {
            return None;
        }
        let slice = Slices::slice_of(&entry.key);
        let place = site_log::seal_place(slice, site_log::number_of(&entry.key), &header);
        let plain = keys.keys.open(&place, sealed).ok()?;
        let sealed = keys.keys.seal(keys.newest, &*self.config.runtime.entropy, &place, &plain)?;
        Some([header.encode(), sealed].concat())
    }
}
