//! The commit thread: takes what is queued, evaluates it in order, writes one batch of the library, syncs
//! once, shows it, and answers all. The only thread that writes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::engine::queue::{Bounds, Gather, Reply, Request, Shut};
use kv::engine::{Decided, Demand, Done, Group, Headroom, Memo, closed};
use kv::{KvError, Outcome};
use kv_fjall::Reclaimer;
use runtime::Thread;
use runtime::disk::{Lock, Space};
use types::BatchId;

use super::Shared;
use super::full::Reopening;
use super::import::Room;
use super::store::Store;

/// What one group may hold: bounds the memory of a group and the time until its first answer.
const GROUP: Bounds = Bounds { requests: 512, bytes: 8 << 20 };
/// Conflicts that wait for a commit to travel with.
const CARRIED_MAX: usize = 65_536;
/// How often an idle thread looks after snapshots.
const IDLE: Duration = Duration::from_secs(1);
/// How long a group waits for as many requests as the last one had.
const PATIENCE: Duration = Duration::from_micros(150);

/// An answer that waits until what it says is durable.
struct Answer {
    /// The batch, when it is one's.
    id: Option<BatchId>,
    done: Result<Done, KvError>,
    reply: Reply,
}

/// The thread's own state.
pub(super) struct Committer {
    pub(super) shared: Arc<Shared>,
    /// `None` between a failure for want of room and the next open.
    pub(super) store: Option<Store>,
    pub(super) room: Arc<Room>,
    /// Conflicts that were answered and are not stored yet.
    pub(super) carried: HashMap<BatchId, Memo>,
    pub(super) reclaimer: Reclaimer,
    /// Uses the library, and is waited for before that closes.
    pub(super) reclaiming: Option<Thread>,
    pub(super) reopening: Reopening,
    /// Held until the files are closed.
    pub(super) _lock: Box<dyn Lock>,
}

/// Also when the thread panics: nobody waits for an answer that will not come.
impl Drop for Committer {
    fn drop(&mut self) {
        self.shared.queue.shut(Shut::Closed);
        self.shared.queue.drop_all();
        self.shared.history.close();
        // An import that is under way is at its end, too: the lock of the directory goes next.
        let _writing = self.shared.writing.lock();
        *self.shared.store.lock() = None;
    }
}

impl Committer {
    /// Runs until the queue is shut and empty.
    pub(super) fn run(mut self) {
        let mut target = 1;
        loop {
            let gather = Gather { target, patience: PATIENCE, idle: IDLE, bounds: GROUP };
            let Some(requests) = self.shared.queue.take(gather) else { break };
            self.shared.snapshots.expire(self.shared.clock.monotonic());
            if requests.is_empty() {
                self.open_again();
                self.reclaim(self.space());
            } else {
                target = requests.len();
                self.commit(requests);
            }
        }
        let shared = self.shared.clone();
        let _writing = shared.writing.lock();
        shared.release_store();
    }

    fn commit(&mut self, requests: Vec<Request>) {
        let shared = self.shared.clone();
        let _writing = shared.writing.lock();
        if let Some(shut @ (Shut::Failed(_) | Shut::Full(_))) = shared.queue.why_shut() {
            return self.refuse(requests, || shut.error());
        }
        if shared.phase.check().is_err() {
            let why = || shared.phase.check().err().unwrap_or_else(closed);
            return self.refuse(requests, why);
        }
        let Some(view) = self.shared.view.read().clone() else { return };
        let Some(store) = self.store.clone() else { return };
        let space = self.space();
        let low = self.room.headroom(space);
        if low == Headroom::Enough {
            self.note_room();
        }
        self.reclaim(space);
        let table = self.shared.sessions.read();
        let mut group = Group::new(&*view, &*table);
        let evaluate = |Request { demand, reply, .. }| {
            let id = Demand::batch_id(&demand);
            Answer { id, done: group.carry_out(demand, |batch| low.check(batch)), reply }
        };
        let answers: Vec<Answer> = requests.into_iter().map(evaluate).collect();
        let decided = group.decide();
        drop(table);
        if decided.is_durable_work() {
            let mut batch = store.batch();
            for (id, memo) in &self.carried {
                if !decided.forgotten.contains(&id.session) {
                    batch.put_outcome(*id, *memo);
                }
            }
            batch.fill(&decided, &self.shared.sessions.read());
            if let Err(error) = self.shared.write(batch) {
                return self.fail(answers, &error);
            }
            self.carried.clear();
            let view = store.view(decided.revision);
            *self.shared.view.write() = Some(view);
            self.shared.commits.fetch_add(decided.commits, Ordering::Relaxed);
            self.shared.syncs.fetch_add(1, Ordering::Relaxed);
        } else if self.carried.len() < CARRIED_MAX {
            self.carried.extend(&decided.outcomes);
        }
        self.publish(decided);
        self.answer(answers);
    }

    /// Shows what is durable to everybody but the readers, who have their view.
    fn publish(&self, decided: Decided) {
        {
            let mut table = self.shared.sessions.write();
            decided.sessions.into_values().for_each(|record| table.put(record));
            decided.forgotten.into_iter().for_each(|id| table.remove(id));
            for (id, memo) in decided.outcomes {
                table.remember(id, memo);
            }
        }
        self.shared.history.push(decided.changes);
    }

    fn answer(&self, answers: Vec<Answer>) {
        let ids: Vec<BatchId> = answers.iter().filter_map(|answer| answer.id).collect();
        self.shared.queue.settle(&ids);
        for Answer { done, reply, .. } in answers {
            // A caller that has gone does not want its answer.
            let _ = reply.send(done);
        }
    }

    /// A write failed: nobody can say what of the group is on the disk, and nothing more is written until
    /// the library is opened again: in place when it found no room. A failed sync is never retried.
    fn fail(&self, answers: Vec<Answer>, error: &KvError) {
        let shut = match error {
            KvError::Full(why) => Shut::Full(why.clone()),
            other => Shut::Failed(other.to_string()),
        };
        match &shut {
            Shut::Full(why) => {
                tracing::error!(why, "the metadata store is read-only until it finds room")
            }
            _ => tracing::error!(%error, "the metadata store is read-only since a write failed"),
        }
        self.shared.queue.shut(shut.clone());
        let doubt = |Answer { id, done, reply }: Answer| {
            let done = match (id, done) {
                (Some(id), Ok(Done::Outcome(Outcome::Committed(_) | Outcome::Conflict(_))))
                    if !self.shared.is_decided(id) =>
                {
                    self.shared.doubtful.lock().insert(id);
                    Ok(Done::Outcome(Outcome::Unknown))
                }
                // What was fenced by an end that may not be durable is as much in doubt.
                (_, Ok(Done::Outcome(Outcome::Fenced))) => Ok(Done::Outcome(Outcome::Unknown)),
                (Some(_), done) => done,
                (None, _) => Err(shut.error()),
            };
            Answer { id, done, reply }
        };
        self.answer(answers.into_iter().map(doubt).collect());
    }

    /// Answers what came after a failure, or while the store is filled: none of it was or will be written.
    fn refuse(&self, requests: Vec<Request>, why: impl Fn() -> KvError) {
        let refuse = |Request { demand, reply, .. }: Request| {
            let id = demand.batch_id();
            let done = match id {
                Some(id) => self.shared.known(id, why()).map(Done::Outcome),
                None => Err(why()),
            };
            Answer { id, done, reply }
        };
        self.answer(requests.into_iter().map(refuse).collect());
    }

    fn space(&self) -> Option<Space> {
        self.room.space(self.store.as_ref()?)
    }
}
