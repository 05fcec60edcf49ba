//! Random clients of a store, and the record of what they saw.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kv::{Batch, Kv, KvError, Outcome};
use runtime::{Clock, RealClock};
use tokio::sync::{Mutex, watch};
use types::{BatchId, Revision, SessionId, UnixMillis};

use super::history::{Call, History, Operation, Reply};
use super::workload::{Group, Maker};
use super::{Budget, Verdict, check_as};

/// How often what must be answered in the end is asked for.
const LAST_TRIES: u32 = 5000;

/// What is run.
#[derive(Clone)]
pub struct Options {
    /// Of all that is random. The store's own timing is not, so a seed gives the same calls, not the same
    /// history.
    pub seed: u64,
    /// Clients at once; two share a writer session.
    pub clients: usize,
    /// Operations to start, by all clients together. Those that fail count; repetitions do not.
    pub operations: u64,
    /// Groups of five keys. Fewer groups, more meetings.
    pub groups: usize,
    /// Part of all keys. Must not have been used on this store.
    pub space: String,
    /// For the two durations that follow.
    pub clock: Arc<dyn Clock>,
    /// How long a client waits after the store was unavailable.
    pub pause: Duration,
    /// How long a client waits for an answer. Then it goes on, and the answer is lost.
    pub patience: Duration,
    /// How many of a hundred commits the client gives up while they are under way.
    pub lost_percent: u64,
    /// What the check may cost.
    pub budget: Budget,
    /// Told how many operations were started: a test waits for a number here and then does its harm.
    pub progress: Option<watch::Sender<u64>>,
}

impl Options {
    /// Eight clients and 2,000 operations on four groups of keys.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            clients: 8,
            operations: 2000,
            groups: 4,
            space: format!("linear-{seed}"),
            clock: Arc::new(RealClock::new()),
            pause: Duration::from_millis(5),
            patience: Duration::from_secs(60),
            lost_percent: 4,
            budget: Budget::default(),
            progress: None,
        }
    }
}

/// What a run came to, so that a test can see that its harm was felt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Operations in the history.
    pub operations: u64,
    /// Batches that committed.
    pub committed: u64,
    /// Batches with a guard that did not hold.
    pub conflicts: u64,
    /// Batches of ended sessions.
    pub fenced: u64,
    /// Batches whose outcome nobody knows.
    pub unknown: u64,
    /// Operations that failed without an effect.
    pub refused: u64,
    /// Calls that failed or had no answer, repetitions included.
    pub failed_calls: u64,
}

impl Summary {
    fn of(history: &History, failed_calls: u64) -> Self {
        let mut summary = Self { failed_calls, ..Self::default() };
        for operation in &history.operations {
            summary.operations += 1;
            let is_change = matches!(operation.call, Call::Commit(..) | Call::EndSession(_));
            match operation.reply {
                Reply::Outcome(Outcome::Committed(_)) => summary.committed += 1,
                Reply::Outcome(Outcome::Conflict(_)) => summary.conflicts += 1,
                Reply::Outcome(Outcome::Fenced) => summary.fenced += 1,
                Reply::Outcome(Outcome::Unknown) | Reply::Lost if is_change => summary.unknown += 1,
                Reply::Lost | Reply::Refused => summary.refused += 1,
                _ => {}
            }
        }
        summary
    }
}

/// Runs random clients against one store, of which `stores` are the doors, and checks what they saw.
///
/// The store must answer again when the operations have run out: at last everything is read once more
/// through every door.
///
/// # Panics
/// When the history is not linearizable, or the check was not decided, or the store did not come back.
pub async fn run(stores: Vec<Arc<dyn Kv>>, options: Options) -> Summary {
    let budget = options.budget;
    let seed = options.seed;
    let is_sliced = stores.iter().any(|store| store.is_sliced());
    let (history, summary) = record(stores, options).await;
    match check_as(&history, budget, is_sliced) {
        Verdict::Linearizable => summary,
        Verdict::Violation(why) | Verdict::Undecided(why) => panic!("seed {seed}: {why}"),
    }
}

/// Runs random clients and gives what they saw, unchecked. See [`run`].
///
/// # Panics
/// When the store did not come back.
#[runtime::boxed]
pub async fn record(stores: Vec<Arc<dyn Kv>>, options: Options) -> (History, Summary) {
    assert!(!stores.is_empty(), "a history needs a store");
    let groups = match stores[0].is_sliced() {
        true => {
            (0..options.groups.max(1)).map(|number| Group::sliced(&options.space, number)).collect()
        }
        false => Group::all(&options.space, options.groups.max(1)),
    };
    let shared = Arc::new(Shared {
        stores,
        groups,
        now: AtomicU64::new(1),
        started: AtomicU64::new(0),
        failed_calls: AtomicU64::new(0),
        options,
    });
    let mut sessions = Vec::new();
    for pair in 0..shared.options.clients.div_ceil(2) {
        let opener = Client::new(shared.clone(), 1_000_000 + pair, None);
        sessions.push(Arc::new(Mutex::new(opener.open().await)));
    }
    let tasks: Vec<_> = (0..shared.options.clients)
        .map(|number| {
            let client = Client::new(shared.clone(), number, sessions.get(number / 2).cloned());
            tokio::spawn(client.run())
        })
        .collect();
    let mut operations = Vec::new();
    for task in tasks {
        match task.await {
            Ok(done) => operations.extend(done),
            Err(failed) => std::panic::resume_unwind(failed.into_panic()),
        }
    }
    operations.extend(Client::new(shared.clone(), shared.options.clients, None).read_all().await);
    let history = History { operations };
    let summary = Summary::of(&history, shared.failed_calls.load(Ordering::Relaxed));
    (history, summary)
}

struct Shared {
    stores: Vec<Arc<dyn Kv>>,
    groups: Vec<Group>,
    /// The history's clock.
    now: AtomicU64,
    started: AtomicU64,
    failed_calls: AtomicU64,
    options: Options,
}

/// A writer session of two clients.
struct Session {
    id: SessionId,
    sequence: AtomicU64,
    /// Whether one of them is ending it.
    ending: AtomicBool,
}

struct Client {
    shared: Arc<Shared>,
    number: usize,
    session: Option<Arc<Mutex<Arc<Session>>>>,
    maker: Maker,
    done: Vec<Operation>,
}

impl Client {
    fn new(shared: Arc<Shared>, number: usize, session: Option<Arc<Mutex<Arc<Session>>>>) -> Self {
        let maker = Maker::new(number, shared.options.seed);
        Self { shared, number, session, maker, done: Vec::new() }
    }

    fn tick(&self) -> u64 {
        self.shared.now.fetch_add(1, Ordering::SeqCst)
    }

    /// Any of the doors.
    fn store(&self) -> Arc<dyn Kv> {
        let index = self.maker.below(self.shared.stores.len() as u64) as usize;
        self.shared.stores[index].clone()
    }

    async fn pause(&self) {
        self.shared.options.clock.sleep(self.shared.options.pause).await;
    }

    /// Waits for an answer as long as the options say.
    async fn answer<T>(
        &self,
        call: impl Future<Output = Result<T, KvError>>,
    ) -> Option<Result<T, KvError>> {
        let options = &self.shared.options;
        let answer = tokio::select! {
            biased;
            answer = call => Some(answer),
            () = options.clock.sleep(options.patience) => None,
        };
        if !matches!(answer, Some(Ok(_))) {
            self.shared.failed_calls.fetch_add(1, Ordering::Relaxed);
            self.pause().await;
        }
        answer
    }

    /// Opens a session. An id whose opening failed is not tried again: it may be taken by now.
    async fn open(&self) -> Arc<Session> {
        for _ in 0..LAST_TRIES {
            let (store, id) = (self.store(), self.maker.session_id());
            let opened = self.answer(store.open_session(id, "linear", UnixMillis(1))).await;
            if matches!(opened, Some(Ok(()))) {
                let (sequence, ending) = (AtomicU64::new(1), AtomicBool::new(false));
                return Arc::new(Session { id, sequence, ending });
            }
        }
        panic!("the store does not come back: no session could be opened");
    }

    async fn run(mut self) -> Vec<Operation> {
        let total = self.shared.options.operations;
        loop {
            let started = self.shared.started.fetch_add(1, Ordering::Relaxed);
            if let Some(progress) = &self.shared.options.progress {
                progress.send_if_modified(|seen| {
                    let newer = started > *seen && started <= total;
                    *seen = if newer { started } else { *seen };
                    newer
                });
            }
            if started >= total {
                return self.done;
            }
            let Some(place) = self.session.clone() else { return self.done };
            let session = place.lock().await.clone();
            let ends = self.maker.below(400) == 0 && !session.ending.swap(true, Ordering::SeqCst);
            if ends {
                self.end(&session).await;
                self.renew(&place, &session).await;
                continue;
            }
            let call = self.maker.call(&self.shared.groups, session.id);
            let reply = self.perform(&call, &session).await;
            if reply == Reply::Outcome(Outcome::Fenced) {
                self.renew(&place, &session).await;
            }
        }
    }

    /// Sees to it that `place` holds another session than `old`.
    async fn renew(&self, place: &Mutex<Arc<Session>>, old: &Session) {
        let mut place = place.lock().await;
        if place.id == old.id {
            *place = self.open().await;
        }
    }

    fn note(&mut self, invoked: u64, returned: u64, call: Call, reply: Reply) {
        self.maker.learn(&call, &reply);
        let client = self.number;
        self.done.push(Operation { client, invoked, returned, call, reply });
    }

    /// Does one operation and notes it.
    async fn perform(&mut self, call: &Call, session: &Session) -> Reply {
        let store = self.store();
        let invoked = self.tick();
        let mut returned = None;
        let reply = match call {
            Call::Get(key) => {
                let found = self.answer(store.get(key)).await;
                found_or_lost(found, |found| Reply::Found(vec![found]))
            }
            Call::MultiGet(keys) => {
                // As a request reads: the gate first, and then the engine from its floor.
                let read = async {
                    let (_, floor) = store.multi_get_from(&[], kv::ReadFloor::default()).await?;
                    Ok(store.multi_get_from(keys, floor).await?.0)
                };
                found_or_lost(self.answer(read).await, Reply::Found)
            }
            Call::Scan(range, limit, way) => {
                let read = async {
                    let (_, floor) = store.multi_get_from(&[], kv::ReadFloor::default()).await?;
                    Ok(store.scan_from(range, *limit, *way, floor).await?.0)
                };
                found_or_lost(self.answer(read).await, Reply::Page)
            }
            Call::Revision => found_or_lost(self.answer(store.revision()).await, Reply::Revision),
            Call::Snapshot(keys) => match self.answer(store.snapshot()).await {
                Some(Ok(reader)) => {
                    returned = Some(self.tick());
                    for _ in 0..self.maker.below(30) {
                        tokio::task::yield_now().await;
                    }
                    // A snapshot whose records could not be read is one of no records.
                    match self.answer(reader.multi_get(keys)).await {
                        Some(Err(KvError::Corrupt(why))) => Reply::Damaged(why),
                        // Its revision may be that of any slice, so it counts as a plain read.
                        found if store.is_sliced() => {
                            let reply = found_or_lost(found, Reply::Found);
                            let (call, returned) =
                                (Call::MultiGet(keys.clone()), returned.unwrap_or_default());
                            self.note(invoked, returned, call, reply.clone());
                            return reply;
                        }
                        found => {
                            let found = found.and_then(Result::ok).unwrap_or_default();
                            Reply::Snapshot(reader.revision(), found)
                        }
                    }
                }
                other => found_or_lost(other, |_| Reply::Lost),
            },
            Call::Commit(_, batch) => {
                let (reply, at) = self.commit(session, batch).await;
                returned = at;
                reply
            }
            Call::EndSession(_) => Reply::Lost,
        };
        let returned = returned.unwrap_or_else(|| self.tick());
        self.note(invoked, returned, call.clone(), reply.clone());
        reply
    }

    /// Commits, and repeats it under its id: while nobody knows what became of it, and sometimes after.
    async fn commit(&self, session: &Session, batch: &Batch) -> (Reply, Option<u64>) {
        let sequence = session.sequence.fetch_add(1, Ordering::Relaxed);
        let id = BatchId { session: session.id, sequence };
        let (mut doubt, mut first, mut returned) = (false, None, None);
        for _ in 0..8 {
            for answer in self.commit_once(id, batch).await {
                match (answer, first) {
                    (None | Some(Ok(Outcome::Unknown)), _) => {
                        doubt = true;
                        self.shared.failed_calls.fetch_add(1, Ordering::Relaxed);
                    }
                    (Some(Ok(outcome)), None) => {
                        first = Some(outcome);
                        returned = Some(self.tick());
                    }
                    (Some(Ok(outcome)), Some(first)) if outcome != first => {
                        return (Reply::Contradiction(first, outcome), returned);
                    }
                    (Some(Ok(_) | Err(_)), _) => {}
                }
            }
            let again = match first {
                // A conflict is not durable by itself on every engine.
                Some(Outcome::Conflict(_)) => 0,
                Some(_) => 10,
                None if doubt => 90,
                None => 30,
            };
            if !self.maker.percent(again) {
                break;
            }
        }
        match first {
            Some(outcome) => (Reply::Outcome(outcome), returned),
            None if doubt => (Reply::Lost, None),
            None => (Reply::Refused, None),
        }
    }

    /// One call, or two at once through any doors. `None` is a lost answer.
    async fn commit_once(
        &self,
        id: BatchId,
        batch: &Batch,
    ) -> Vec<Option<Result<Outcome, KvError>>> {
        let store = self.store();
        if self.maker.percent(self.shared.options.lost_percent) {
            let patience = self.maker.below(6);
            let given_up = async {
                for _ in 0..patience {
                    tokio::task::yield_now().await;
                }
            };
            return tokio::select! {
                biased;
                answer = store.commit(id, batch.clone()) => vec![Some(answer)],
                () = given_up => vec![None],
            };
        }
        if self.maker.percent(5) {
            let other = self.store();
            let (one, two) = futures::join!(
                self.answer(store.commit(id, batch.clone())),
                self.answer(other.commit(id, batch.clone()))
            );
            return vec![one, two];
        }
        vec![self.answer(store.commit(id, batch.clone())).await]
    }

    /// Ends a session. A failure says nothing: it may have ended.
    async fn end(&mut self, session: &Session) {
        let invoked = self.tick();
        let mut reply = Reply::Lost;
        for _ in 0..8 {
            let store = self.store();
            if let Some(Ok(revision)) = self.answer(store.end_session(session.id)).await {
                reply = Reply::Revision(revision);
                break;
            }
        }
        let returned = self.tick();
        self.note(invoked, returned, Call::EndSession(session.id), reply);
    }

    /// Reads everything through every door.
    async fn read_all(mut self) -> Vec<Operation> {
        let shared = self.shared.clone();
        for store in &shared.stores {
            for group in &shared.groups {
                let call = Call::MultiGet(group.keys());
                let keys = group.keys();
                self.insist(call, || async { store.multi_get(&keys).await.map(Reply::Found) })
                    .await;
                let way = kv::Direction::Forward;
                let call = Call::Scan(group.range().clone(), 100, way);
                let scan = || async { store.scan(group.range(), 100, way).await.map(Reply::Page) };
                self.insist(call, scan).await;
            }
            let revision =
                || async { store.revision().await.map(|r: Revision| Reply::Revision(r)) };
            self.insist(Call::Revision, revision).await;
        }
        self.done
    }

    async fn insist<F, Fut>(&mut self, call: Call, ask: F)
    where
        F: Fn() -> Fut,
        Fut: Future<Output = Result<Reply, KvError>>,
    {
        for _ in 0..LAST_TRIES {
            let invoked = self.tick();
            let reply = found_or_lost(self.answer(ask()).await, |reply| reply);
            if reply != Reply::Lost {
                let returned = self.tick();
                self.note(invoked, returned, call, reply);
                return;
            }
        }
        panic!("the store does not come back: {call} has no answer");
    }
}

/// A read without an answer says nothing; one of something damaged does.
fn found_or_lost<T>(answer: Option<Result<T, KvError>>, found: impl FnOnce(T) -> Reply) -> Reply {
    match answer {
        Some(Ok(answer)) => found(answer),
        Some(Err(KvError::Corrupt(why))) => Reply::Damaged(why),
        Some(Err(_)) | None => Reply::Lost,
    }
}
