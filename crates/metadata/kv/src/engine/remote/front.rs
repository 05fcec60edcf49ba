//! The one task of a process that changes the store: takes what is queued, carries it out in a turn, and answers.
//!
//! Every demand has a deadline. While the server is away its demands wait and are tried again, those whose deadline
//! has passed are answered: unavailable when nothing of them was written, unknown when a write of them was lost. A
//! caller who is still not answered [`GRACE`] later stops waiting: a commit is unknown then.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use runtime::{Clock, Runtime};
use tokio::sync::{oneshot, watch};
use types::{BatchId, Revision, SessionId, UnixMillis};

use super::recent::Recent;
use super::{AWAY_BACKOFF, Fetched, Needs, RACE_BACKOFF, RemoteStore, Trouble, evaluate};
use crate::engine::queue::{Bounds, Queue, Request, Shut};
use crate::engine::{Decided, Demand, Done, closed};
use crate::{Batch, KvError, Outcome};

/// An attempt gets at least this long when some of its demands have as much left: those that have less must not cut
/// short each attempt of the others, or a server that is slow would get nothing done at all.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);

/// How long a turn that has nothing to write may take to end.
const RELEASE_MAX: Duration = Duration::from_secs(1);

/// How much longer than to the deadline a caller waits: for an attempt that began before, and for its answer.
const GRACE: Duration = Duration::from_millis(1500);

/// Health shows a failed write for so long. An idle process makes no later commit that would show the recovery.
const FAILURE_SHOWN: Duration = Duration::from_secs(15);

/// How a [`Front`] behaves.
#[derive(Clone, Copy)]
pub struct FrontOptions {
    /// What may wait at once; more is refused as unavailable.
    pub queue: Bounds,
    /// How long a demand waits for a server that is away.
    pub deadline: Duration,
}

/// Where an answer comes.
type Answer = oneshot::Receiver<Result<Done, KvError>>;

/// A request that is being carried out.
struct Pending {
    request: Request,
    /// Whether a write of it was sent and its reply lost.
    in_doubt: bool,
}

/// A write that the server refused, or did not take before its deadline.
struct WriteFailure {
    /// On the monotonic clock.
    at: Duration,
    cause: String,
}

/// The queue, and what its task and the callers share.
pub struct Front<S> {
    store: Arc<S>,
    runtime: Runtime,
    queue: Queue,
    deadline: Duration,
    recent: Mutex<Recent>,
    /// Of each session the highest sequence whose outcome the server has said it keeps.
    kept: Mutex<HashMap<SessionId, u64>>,
    /// The next commit clears it.
    last_failure: Mutex<Option<WriteFailure>>,
    commits: AtomicU64,
    writes: AtomicU64,
    stopped: watch::Sender<bool>,
}

impl<S: RemoteStore> Front<S> {
    /// Starts the task on the current tokio runtime; it ends when the front was closed and the queue is empty.
    pub fn start(store: Arc<S>, runtime: Runtime, options: FrontOptions) -> Arc<Self> {
        let front = Arc::new(Self {
            store,
            runtime,
            queue: Queue::new(options.queue),
            deadline: options.deadline,
            recent: Mutex::default(),
            kept: Mutex::default(),
            last_failure: Mutex::default(),
            commits: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            stopped: watch::channel(false).0,
        });
        // Also when the task panics: nobody waits for an answer that will not come.
        let guard = Stop(front.clone());
        tokio::spawn(async move { guard.0.run().await });
        front
    }

    /// See [`crate::Kv::commit`].
    pub async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        batch.check_limits()?;
        let (request, answer) = self.request(Demand::Commit { id, batch });
        match self.queue.push(request) {
            Ok(()) => match self.wait(answer).await {
                Some(Ok(done)) => done.and_then(Done::outcome),
                Some(Err(_)) | None => Ok(Outcome::Unknown),
            },
            Err(_) if self.queue.is_pending(id) => Ok(Outcome::Unknown),
            Err((_, error)) => self.recent.lock().known(id, error),
        }
    }

    /// See [`crate::Kv::open_session`].
    pub async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        let label = label.to_owned();
        self.ask(Demand::OpenSession { id, label, now }).await?.unit()
    }

    /// See [`crate::Kv::report_oldest_read`].
    pub async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.ask(Demand::ReportOldestRead { id, oldest }).await?.unit()
    }

    /// See [`crate::Kv::end_session`].
    pub async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.ask(Demand::EndSession { id }).await?.revision()
    }

    /// Batches committed, and writes that carried them, since the start.
    pub fn figures(&self) -> (u64, u64) {
        (self.commits.load(Ordering::Relaxed), self.writes.load(Ordering::Relaxed))
    }

    /// For health: why the last write failed, if that was just now. It covers faults that no probe sees, such as a full
    /// disk.
    pub fn recent_failure(&self) -> Option<String> {
        let now = self.clock().monotonic();
        let last = self.last_failure.lock();
        let recent = last.as_ref().filter(|failure| now < failure.at + FAILURE_SHOWN)?;
        Some(format!("the last write of this machine failed: {}", recent.cause))
    }

    fn note_failure(&self, error: &KvError) {
        let failure = WriteFailure { at: self.clock().monotonic(), cause: error.to_string() };
        *self.last_failure.lock() = Some(failure);
    }

    /// An error once it was closed.
    pub fn check_open(&self) -> Result<(), KvError> {
        self.queue.why_shut().map_or(Ok(()), |shut| Err(shut.error()))
    }

    /// Takes nothing more.
    pub fn shut(&self) {
        self.queue.shut(Shut::Closed);
    }

    /// Takes nothing more and waits for what is queued.
    pub async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.shut();
        let mut stopped = self.stopped.subscribe();
        tokio::select! {
            _ = runtime::until(&mut stopped, |stopped| *stopped) => Ok(()),
            () = self.clock().sleep(deadline) => Err(KvError::Unavailable(
                "still writing what was queued when the deadline passed".to_owned(),
            )),
        }
    }

    fn request(&self, demand: Demand) -> (Request, Answer) {
        let (mut request, answer) = Request::new(demand);
        request.deadline = self.clock().monotonic() + self.deadline;
        (request, answer)
    }

    fn clock(&self) -> &dyn Clock {
        &*self.runtime.clock
    }

    async fn ask(&self, demand: Demand) -> Result<Done, KvError> {
        let (request, answer) = self.request(demand);
        self.queue.push(request).map_err(|(_, error)| error)?;
        match self.wait(answer).await {
            Some(answer) => answer.unwrap_or_else(|_| Err(closed())),
            None => Err(not_in_time()),
        }
    }

    /// What is answered, or `None` when that does not come in time.
    async fn wait(
        &self,
        answer: Answer,
    ) -> Option<Result<Result<Done, KvError>, oneshot::error::RecvError>> {
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = self.clock().sleep(self.deadline + GRACE) => None,
        }
    }

    async fn run(&self) {
        while let Some(requests) = self.queue.take_async(self.store.bounds()).await {
            let pending = |request| Pending { request, in_doubt: false };
            self.serve(requests.into_iter().map(pending).collect()).await;
        }
    }

    /// Carries out a group, in as many attempts as it takes, until each of it is answered.
    async fn serve(&self, mut group: Vec<Pending>) {
        let mut away = AWAY_BACKOFF;
        let mut races = RACE_BACKOFF;
        let mut most = group.len();
        let mut error = not_in_time();
        loop {
            group = self.give_up_late(group, &error);
            if group.is_empty() {
                return;
            }
            let mut demands = group.iter().map(|pending| &pending.request.demand);
            let portion = self.store.portion(&mut demands).max(1);
            let rest = group.split_off(most.min(portion).min(group.len()));
            let trouble = match self.attempt(&group).await {
                Ok(answers) => {
                    self.answer(group.into_iter().zip(answers).collect());
                    group = rest;
                    continue;
                }
                Err(trouble) => trouble,
            };
            let (why, pause) = match trouble {
                Trouble::TooBig(_) if group.len() > 1 => {
                    most = group.len() / 2;
                    group.extend(rest);
                    continue;
                }
                Trouble::TooBig(error) => {
                    // Alone, so that the error is its answer.
                    self.give_up(group, &error);
                    group = rest;
                    continue;
                }
                Trouble::Refused(error) => {
                    self.note_failure(&error);
                    group.extend(rest);
                    return self.give_up(group, &error);
                }
                Trouble::Raced => {
                    let pause = races.next_jittered(&*self.runtime.entropy);
                    ("other processes were first".to_owned(), pause)
                }
                Trouble::Retry(why) => (why, away.next_pause()),
                Trouble::Lost(why) => {
                    group.iter_mut().for_each(|pending| pending.in_doubt = true);
                    (why, away.next_pause())
                }
            };
            tracing::debug!(why, "a turn at the metadata server came to nothing; repeating");
            group.extend(rest);
            self.clock().sleep(pause.min(self.left(&group).1)).await;
            error = KvError::Unavailable(why);
        }
    }

    /// Answers those whose deadline has passed, and gives the others.
    fn give_up_late(&self, group: Vec<Pending>, error: &KvError) -> Vec<Pending> {
        let now = self.clock().monotonic();
        let is_late = |one: &Pending| one.request.deadline <= now;
        if !group.iter().any(is_late) {
            return group;
        }
        let (late, live) = group.into_iter().partition(is_late);
        self.note_failure(error);
        self.give_up(late, error);
        live
    }

    /// What the one with the earliest deadline has left, and what the one with the latest has.
    fn left(&self, group: &[Pending]) -> (Duration, Duration) {
        let now = self.clock().monotonic();
        let left = || group.iter().map(|one| one.request.deadline.saturating_sub(now));
        (left().min().unwrap_or_default(), left().max().unwrap_or_default())
    }

    /// One turn for all of it.
    async fn attempt(&self, group: &[Pending]) -> Result<Vec<Result<Done, KvError>>, Trouble> {
        let (first, last) = self.left(group);
        let limit = first.max(ATTEMPT_MIN).min(last);
        // One end for both halves. The first, which writes nothing, leaves time for another attempt.
        let mut end = std::pin::pin!(self.clock().sleep(limit));
        let prepared = tokio::select! {
            biased;
            prepared = self.prepare(group) => prepared?,
            () = self.clock().sleep(limit.min(ATTEMPT_MIN.max(self.deadline / 2))) => {
                return Err(late());
            }
        };
        let (turn, done, decided) = prepared;
        if !decided.is_work() {
            // All is known. A turn that does not end is dropped, and that ends it too.
            tokio::select! {
                () = self.store.release(turn) => {}
                () = self.clock().sleep(RELEASE_MAX) => {}
            }
            return Ok(done);
        }
        tokio::select! {
            biased;
            written = self.store.write(turn, &decided) => written?,
            () = &mut end => return Err(Trouble::Lost(
                "the metadata server did not answer a commit in time".to_owned(),
            )),
        }
        self.keep(&decided);
        if decided.commits > 0 {
            *self.last_failure.lock() = None;
        }
        self.commits.fetch_add(decided.commits, Ordering::Relaxed);
        self.writes.fetch_add(1, Ordering::Relaxed);
        Ok(done)
    }

    /// Notes what the server has said that it keeps.
    fn keep(&self, decided: &Decided) {
        let mut kept = self.kept.lock();
        for id in decided.outcomes.keys() {
            let last = kept.entry(id.session).or_default();
            *last = id.sequence.max(*last);
        }
        for record in decided.sessions.values().filter(|record| record.info.ended.is_some()) {
            kept.remove(&record.info.id);
        }
    }

    /// Whether the server still has what it has said that it keeps. A copy that lacks it may be at a newer revision
    /// by now, when another process was the first to commit there; this process's own sessions tell all the same.
    fn check_kept(&self, fetched: &Fetched) -> Result<(), Trouble> {
        let kept = self.kept.lock();
        for (id, record) in &fetched.sessions {
            let found = record.as_ref().map_or(0, |record| record.info.last_sequence);
            if let Some(last) = kept.get(id).filter(|last| found < **last)
                && !fetched.is_forgotten(*id)
            {
                let what = format!(
                    "the metadata server had kept batches of session {id} up to {last} and then up to {found}"
                );
                return Err(Trouble::Refused(self.store.gone_back().note(&what)));
            }
        }
        Ok(())
    }

    /// Begins a turn and evaluates the group in it.
    async fn prepare(
        &self,
        group: &[Pending],
    ) -> Result<(S::Turn, Vec<Result<Done, KvError>>, Decided), Trouble> {
        let demands = || group.iter().map(|pending| &pending.request.demand);
        let mut needs = Needs::of(demands());
        if S::IS_SLICED {
            needs.add_slices(demands());
        }
        let (mut turn, mut fetched) = self.store.begin(&needs).await?;
        let marks = fetched.marks_to_fetch();
        if !marks.is_empty() {
            self.store.fetch(&mut turn, &marks, &mut fetched).await?;
        }
        // The heads of one turn know only some of a session's batches.
        if !S::IS_SLICED {
            self.check_kept(&fetched)?;
        }
        loop {
            let demands = group.iter().map(|pending| (&pending.request.demand, pending.in_doubt));
            match evaluate(&fetched, demands) {
                Ok((done, decided)) => return Ok((turn, done, decided)),
                Err(more) => self.store.fetch(&mut turn, &more, &mut fetched).await?,
            }
        }
    }

    /// Answers what no attempt could settle.
    fn give_up(&self, group: Vec<Pending>, error: &KvError) {
        let answers = group.into_iter().map(|pending| {
            let done = match pending.request.demand.batch_id() {
                Some(id) => match self.recent.lock().known(id, repeated(error)) {
                    Err(_) if pending.in_doubt => Ok(Done::Outcome(Outcome::Unknown)),
                    known => known.map(Done::Outcome),
                },
                None => Err(repeated(error)),
            };
            (pending, done)
        });
        self.answer(answers.collect());
    }

    fn answer(&self, answers: Vec<(Pending, Result<Done, KvError>)>) {
        let mut ids = Vec::with_capacity(answers.len());
        {
            let mut recent = self.recent.lock();
            for (pending, done) in &answers {
                let Some(id) = pending.request.demand.batch_id() else { continue };
                ids.push(id);
                if let Ok(Done::Outcome(outcome)) = done {
                    recent.note(id, *outcome);
                }
            }
        }
        self.queue.settle(&ids);
        for (pending, done) in answers {
            // A caller that has gone does not want its answer.
            let _ = pending.request.reply.send(done);
        }
    }
}

/// Ends the front with its task.
struct Stop<S: RemoteStore>(Arc<Front<S>>);

impl<S: RemoteStore> Drop for Stop<S> {
    fn drop(&mut self) {
        self.0.queue.shut(Shut::Closed);
        self.0.queue.drop_all();
        self.0.stopped.send_replace(true);
    }
}

const LATE: &str = "the metadata server did not answer in time";

fn late() -> Trouble {
    Trouble::Retry(LATE.to_owned())
}

fn not_in_time() -> KvError {
    KvError::Unavailable(LATE.to_owned())
}

/// The same error for one more caller.
pub fn repeated(error: &KvError) -> KvError {
    match error {
        KvError::Unavailable(why) => KvError::Unavailable(why.clone()),
        KvError::Full(why) => KvError::Full(why.clone()),
        KvError::Corrupt(why) => KvError::Corrupt(why.clone()),
        KvError::TooLarge(which) => KvError::TooLarge(*which),
        KvError::Compacted(revision) => KvError::Compacted(*revision),
        KvError::SnapshotExpired => KvError::SnapshotExpired,
    }
}
