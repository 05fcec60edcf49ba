//! Moving a store that is in use to another one.
//!
//! 1. The changes are followed from the revision at which the copy begins, and meanwhile all records are read page
//!    by page, as they are at that time. What was followed before a page was read is in the page; what comes after
//!    it is followed. So at the end each record is as its last change left it, whatever the order was in between,
//!    nothing waits in memory, and no snapshot is held.
//!    Changes that come faster than the new store takes them are held back, or they would never be caught up with.
//! 2. When little is left, no change may begin at the source any more ([`super::Switch`]), and those under way end.
//! 3. A mark is put and removed in both spaces of keys; once its removal was followed, so was all before it.
//! 4. Sessions are read behind that, so that a batch that has an effect in the copy is never below its session's
//!    last sequence: repeated, it is unknown, and has no second effect.
//! 5. The new store is finished, read back and compared with the old one.
//! 6. Whoever asked for the copy remembers durably that the new store counts from now on: a process that dies before
//!    starts with the old one, and one that dies after it with the new one, and in both is all that was acknowledged.
//! 7. The new store takes the place of the old one, and changes go on.
//!
//! Whatever fails before the last step, the old store goes on as if nothing had been. What lies in the new one is
//! then of no use. Not here: which stores these are, and where it is remembered which one counts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use runtime::Runtime;
use types::{BatchId, Revision, SessionId, Token, limits};

use super::digest::{compare, digest};
use super::follow::{Follower, Load};
use super::switch::Claim;
use super::{Digest, TransferError};
use crate::{
    Batch, Direction, Event, Import, Key, KeyRange, Kv, KvError, Outcome, Page, SessionInfo, Write,
    control,
};

/// Changes that may be left when the fence goes up.
const LITTLE: u64 = 1000;
/// Under which the mark in the data space lies.
const MARK_TOKEN: Token = Token(u32::MAX);
/// Pages of changes that are taken over between two pages of records, at most: reading goes on however many come.
const BETWEEN: usize = 64;
/// How long one look for changes waits for the first.
const LOOK: Duration = Duration::from_millis(50);
/// Differences that are named.
const NAMED: usize = 5;

/// What a copy is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Records are read and followed.
    Reading,
    /// All records were read; what changed meanwhile is followed.
    Following,
    /// Changes wait; the last ones are taken over.
    Fenced,
    /// Changes wait; both stores are read and compared.
    Verifying,
}

/// How far a copy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// What it is doing.
    pub phase: Phase,
    /// Records read.
    pub records: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Changes followed.
    pub changes: u64,
    /// Revisions between the newest that was followed and the source's newest.
    pub lag: u64,
}

/// What a copy came to.
#[derive(Clone)]
pub struct Copied {
    /// The store that was left: to be closed when its last snapshot may end.
    pub old: Arc<dyn Kv>,
    /// What both held at the moment of the exchange.
    pub digest: Digest,
    /// Their revision then.
    pub revision: Revision,
    /// For how long changes had to wait.
    pub fenced_for: Duration,
}

/// A move from the store behind a switch into another one, which was never written.
pub struct Copy {
    /// The source; `to` takes its place behind the switch.
    pub from: Claim,
    /// Where to.
    pub to: Arc<dyn Kv>,
    /// Time and randomness.
    pub runtime: Runtime,
    /// How long changes may have to wait until both stores are compared, which reads them whole; when it does not
    /// suffice, nothing is exchanged.
    pub fence_at_most: Duration,
}

/// A copy under way.
struct Filling<'a> {
    source: Arc<dyn Kv>,
    import: Box<dyn Import>,
    follower: Follower,
    progress: CopyProgress,
    on_progress: &'a mut (dyn FnMut(CopyProgress) + Send),
}

impl Copy {
    /// Does all of it, and gives the old store. `remember` is awaited when both stores hold the same and no change
    /// can come: it makes durable that the new one counts, or fails and has changed nothing. When it
    /// answers [`TransferError::Undecided`], no change is made any more.
    ///
    /// # Errors
    /// [`TransferError`]: the source goes on, and the target is to be removed.
    pub async fn run(
        &self,
        remember: impl Future<Output = Result<(), TransferError>> + Send,
        on_progress: &mut (dyn FnMut(CopyProgress) + Send),
    ) -> Result<Copied, TransferError> {
        self.run_with_others(async { Ok(()) }, remember, on_progress).await
    }

    /// As [`Self::run`], for a source that other processes write too. `fence_others` stops their changes.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub async fn run_with_others(
        &self,
        fence_others: impl Future<Output = Result<(), TransferError>> + Send,
        remember: impl Future<Output = Result<(), TransferError>> + Send,
        on_progress: &mut (dyn FnMut(CopyProgress) + Send),
    ) -> Result<Copied, TransferError> {
        let source = self.from.store().clone();
        let import = self.to.import().await?;
        let begin = source.revision().await?;
        let follower = Follower::start(&*source, begin).await.map_err(cannot_follow)?;
        let progress =
            CopyProgress { phase: Phase::Reading, records: 0, bytes: 0, changes: 0, lag: 0 };
        let mut filling = Filling { source, import, follower, progress, on_progress };
        let load = filling.follower.load();
        tokio::select! {
            filled = filling.fill(&self.runtime) => filled?,
            error = self.hold_back(load) => return Err(error.into()),
        }

        let fence = self.from.fence().await?;
        let began = self.runtime.clock.monotonic();
        let (digest, revision) = tokio::select! {
            done = async { fence_others.await?; self.complete(filling).await } => done?,
            () = self.runtime.clock.sleep(self.fence_at_most) => {
                return Err(TransferError::TooSlow("taking over the last changes and comparing"));
            }
        };
        // Not given up half way: afterwards nobody could say which store counts.
        if let Err(error) = remember.await {
            if matches!(error, TransferError::Undecided(_)) {
                fence.for_ever();
            }
            return Err(error);
        }
        let old = fence.exchange(self.to.clone());
        let fenced_for = self.runtime.clock.monotonic().saturating_sub(began);
        Ok(Copied { old, digest, revision, fenced_for })
    }

    /// Lets changes wait whenever the copy is outrun, until it has caught up. Ends only when it cannot.
    async fn hold_back(&self, mut load: Load) -> KvError {
        loop {
            load.outrun().await;
            tracing::debug!(
                "changes wait for the copy of the metadata, which is slower than they are"
            );
            match self.from.fence().await {
                Ok(_fence) => load.caught_up().await,
                Err(error) => return error,
            }
        }
    }

    /// What is left when nothing changes the source any more.
    async fn complete(
        &self,
        mut filling: Filling<'_>,
    ) -> Result<(Digest, Revision), TransferError> {
        filling.progress.phase = Phase::Fenced;
        let id = SessionId::new(self.runtime.entropy.nonzero_u64());
        let source = filling.source.clone();
        source.open_session(id, "copy of the metadata", self.runtime.clock.now()).await?;
        let marked = filling.follow_to_the_end(id).await;
        let ended = source.end_session(id).await;
        marked?;
        ended?;
        let revision = source.revision().await?;
        let sessions = by_id(source.sessions().await?);
        let Filling { import, mut progress, on_progress, .. } = filling;
        import.finish(revision, sessions.clone()).await?;
        progress.phase = Phase::Verifying;
        on_progress(progress);
        let digest = self.verify(&*source, revision, &sessions).await?;
        Ok((digest, revision))
    }

    async fn verify(
        &self,
        source: &dyn Kv,
        revision: Revision,
        sessions: &[SessionInfo],
    ) -> Result<Digest, TransferError> {
        let (left, right) = (
            source.snapshot_for(self.fence_at_most).await?,
            self.to.snapshot_for(self.fence_at_most).await?,
        );
        if left.revision() != revision || right.revision() != revision {
            let what = format!(
                "revision {} became {} there, and {} where it came from: somebody else writes to one of them",
                revision,
                right.revision(),
                left.revision()
            );
            return Err(TransferError::Differs(what));
        }
        let (mut quiet, mut silent) = (|_| {}, |_| {});
        let (a, b) = tokio::join!(digest(&*left, &mut quiet), digest(&*right, &mut silent));
        let (a, b) = (a?, b?);
        if a != b {
            let differences = compare(&*left, &*right, NAMED).await?;
            let named: Vec<String> = differences.iter().map(ToString::to_string).collect();
            let what = format!("{a} became {b}: {}", named.join("; "));
            return Err(TransferError::Differs(what));
        }
        if by_id(self.to.sessions().await?) != sessions {
            return Err(TransferError::Differs("the sessions are not the same".to_owned()));
        }
        Ok(a)
    }
}

fn by_id(mut sessions: Vec<SessionInfo>) -> Vec<SessionInfo> {
    sessions.sort_by_key(|session| session.id);
    sessions
}

/// A watcher that fell behind cannot go on: what was deleted meanwhile would stay in the copy.
fn cannot_follow(error: KvError) -> TransferError {
    match error {
        KvError::Compacted(floor) => TransferError::CannotFollow(floor),
        other => other.into(),
    }
}

impl Filling<'_> {
    /// Brings the new store so near to the old one that little is left.
    async fn fill(&mut self, runtime: &Runtime) -> Result<(), TransferError> {
        self.read_all().await?;
        self.catch_up(runtime).await
    }

    /// Reads all records, and follows what changes meanwhile.
    async fn read_all(&mut self) -> Result<(), TransferError> {
        for space in Key::spaces() {
            let mut range = Some(KeyRange::prefix(&space));
            while let Some(rest) = range.take() {
                self.take_ready().await?;
                let limit = limits::KV_SCAN_MAX_ENTRIES;
                let page = self.source.scan(&rest, limit, Direction::Forward).await?;
                let last = page.entries.last().filter(|_| page.more);
                range = last.and_then(|last| rest.starting_at(last.key.successor()));
                self.take_page(page).await?;
                self.report().await?;
            }
        }
        Ok(())
    }

    async fn take_page(&mut self, page: Page) -> Result<(), TransferError> {
        let mut events = Vec::with_capacity(page.entries.len());
        for entry in page.entries {
            self.progress.records += 1;
            self.progress.bytes += (entry.key.as_bytes().len() + entry.value.len()) as u64;
            let (key, revision) = (entry.key, entry.revision);
            events.push(Event { key, value: Some(entry.value), revision });
        }
        Ok(self.import.apply(events).await?)
    }

    async fn take_ready(&mut self) -> Result<(), TransferError> {
        for _ in 0..BETWEEN {
            let Some(events) = self.follower.ready().map_err(cannot_follow)? else { break };
            self.take(events).await?;
        }
        Ok(())
    }

    async fn take(&mut self, events: Vec<Event>) -> Result<(), TransferError> {
        self.progress.changes += events.len() as u64;
        Ok(self.import.apply(events).await?)
    }

    async fn report(&mut self) -> Result<(), TransferError> {
        let newest = self.source.revision().await?;
        self.progress.lag = newest.0.saturating_sub(self.follower.newest().0);
        (self.on_progress)(self.progress);
        Ok(())
    }

    /// Follows until little is left, or nothing comes any more, or what came while records were read is taken over:
    /// what is left then came meanwhile, and more than a little is held back.
    async fn catch_up(&mut self, runtime: &Runtime) -> Result<(), TransferError> {
        self.progress.phase = Phase::Following;
        let read_at = self.source.revision().await?;
        loop {
            let came = tokio::select! {
                biased;
                events = self.follower.next() => Some(events.map_err(cannot_follow)?),
                () = runtime.clock.sleep(LOOK) => None,
            };
            let quiet = came.is_none();
            if let Some(events) = came {
                self.take(events).await?;
                self.take_ready().await?;
            }
            self.report().await?;
            if quiet || self.progress.lag <= LITTLE || self.follower.newest() >= read_at {
                return Ok(());
            }
        }
    }

    /// Follows up to a mark behind all other changes.
    async fn follow_to_the_end(&mut self, session: SessionId) -> Result<(), TransferError> {
        let keys = marks(session)?;
        let (mut put, mut remove) = (Batch::default(), Batch::default());
        for key in keys {
            put.put(key.clone(), Bytes::from_static(b"{\"v\":1}"));
            remove.write(Write::Delete(key));
        }
        let mut end = Revision(0);
        for (sequence, batch) in (1..).zip([put, remove]) {
            let id = BatchId { session, sequence };
            end = match self.source.commit(id, batch).await? {
                Outcome::Committed(revision) => revision,
                other => {
                    let why =
                        format!("the source answers {other:?} to the mark behind the last change");
                    return Err(KvError::Unavailable(why).into());
                }
            };
        }
        while !self.follower.has_seen(end) {
            let events = self.follower.next().await.map_err(cannot_follow)?;
            self.take(events).await?;
        }
        self.progress.lag = 0;
        (self.on_progress)(self.progress);
        Ok(())
    }
}

/// A key in each space that nobody else has: no record is named by a bare token.
fn marks(session: SessionId) -> Result<[Key; 2], TransferError> {
    let control = control::TRANSFER.key(&[&session]).map_err(KvError::from)?;
    let data = Key::data(MARK_TOKEN, &[]).map_err(KvError::from)?;
    Ok([control, data])
}

/// Whether this is the key of a mark, which a copy that was interrupted leaves in its source.
pub fn is_mark(key: &Key) -> bool {
    Key::data(MARK_TOKEN, &[]).is_ok_and(|mark| mark == *key)
}
