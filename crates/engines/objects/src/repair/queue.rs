//! Which task is next: over all tokens those with the smallest margin first, without holding all tasks in memory, and
//! without looking at a blob again and again that cannot be helped yet.

use std::collections::HashMap;
use std::time::Duration;

use kv::{Key, KeyRange, Kv, KvError, Step};
use object_records::repair::{self, Repair};
use object_records::{Home, Kind, Record as _};
use runtime::Backoff;
use types::{BlobId, Revision, Token};

use crate::metadata::scan::{self, Scope};
use crate::metadata::share::Share;

/// Tasks that one look goes over at most, taken or not: a snapshot does not live long.
const LOOK_MAX: usize = 20_000;
/// How long a blob rests that could not be helped, the first time.
const REST_MIN: Duration = Duration::from_secs(5);
/// And later.
const REST_MAX: Duration = Duration::from_secs(300);
/// Blobs whose rests are remembered.
const RESTING_MAX: usize = 200_000;

/// A task as it was found.
#[derive(Clone, Debug)]
pub(super) struct Queued {
    pub(super) key: Key,
    pub(super) revision: Revision,
    pub(super) blob: BlobId,
    pub(super) home: Home,
}

/// Goes over the tasks in rounds: all of the smallest margin, then all of the next.
#[derive(Default)]
pub(super) struct Queue {
    /// The round skips the tasks of other machines.
    pub(super) share: Share,
    /// Where this round looks; `None` before it begins.
    scope: Option<Scope>,
    level: u8,
    /// Where to go on in this level.
    from: Option<Key>,
    /// The next margin that was seen.
    higher: Option<u8>,
    /// The last tasks of the round were given out.
    over: bool,
    resting: HashMap<BlobId, Rest>,
}

#[derive(Clone, Copy)]
struct Rest {
    times: u32,
    until: Duration,
    /// Set when the blob has too few shards to be rebuilt.
    is_unreadable: bool,
}

impl Queue {
    /// Begins a new round.
    pub(super) fn restart(&mut self) {
        (self.scope, self.level, self.from) = (None, 0, None);
        (self.higher, self.over) = (None, false);
    }

    /// Whether the round has passed the tasks of this margin.
    pub(super) fn has_passed(&self, margin: u8) -> bool {
        margin < self.level
    }

    /// Looks at all blobs again that could not be helped.
    pub(super) fn wake(&mut self) {
        self.resting.clear();
        self.restart();
    }

    /// This blob could not be helped now.
    pub(super) fn rest(&mut self, blob: BlobId, now: Duration) {
        if self.resting.len() >= RESTING_MAX {
            self.resting.retain(|_, rest| rest.until > now);
        }
        let times = self.resting.get(&blob).map_or(0, |rest| rest.times);
        if self.resting.len() < RESTING_MAX || times > 0 {
            let pause = Backoff::new(REST_MIN, REST_MAX).nth_pause(times);
            let rest = Rest { times: times + 1, until: now + pause, is_unreadable: false };
            self.resting.insert(blob, rest);
        }
    }

    /// Rests a blob that has too few shards. It does not count as waiting, because no new drive or space would help it,
    /// and health reports its objects as unreadable.
    pub(super) fn rest_unreadable(&mut self, blob: BlobId, now: Duration) {
        self.rest(blob, now);
        if let Some(rest) = self.resting.get_mut(&blob) {
            rest.is_unreadable = true;
        }
    }

    /// The blobs that could not be helped and were not due before `since`: a round drops the others or renews them.
    pub(super) fn waiting(&self, since: Duration) -> impl Iterator<Item = &BlobId> {
        let waits = move |rest: &Rest| rest.until > since && !rest.is_unreadable;
        self.resting.iter().filter(move |(_, rest)| waits(rest)).map(|(blob, _)| blob)
    }

    /// This blob needs no rest any more.
    pub(super) fn forget(&mut self, blob: BlobId) {
        self.resting.remove(&blob);
    }

    /// The next tasks, at most `most`, all of one margin, perhaps none yet; `None` when the round is over. A round looks where
    /// `scope` said when it began.
    ///
    /// # Errors
    /// As the store has them.
    pub(super) async fn next(
        &mut self,
        kv: &dyn Kv,
        scope: impl FnOnce() -> Scope,
        most: usize,
        now: Duration,
    ) -> Result<Option<Vec<Queued>>, KvError> {
        if self.over {
            self.restart();
            return Ok(None);
        }
        let scope = self.scope.get_or_insert_with(scope).clone();
        let found = self.look(kv, &scope, most, now).await?;
        if self.from.is_none() {
            match self.higher.take() {
                Some(higher) => self.level = higher,
                None => self.over = true,
            }
        }
        Ok(Some(found))
    }

    /// Goes on in this level; `from` is `None` when its end was reached.
    async fn look(
        &mut self,
        kv: &dyn Kv,
        scope: &Scope,
        most: usize,
        now: Duration,
    ) -> Result<Vec<Queued>, KvError> {
        let (level, mut seen) = (self.level, 0);
        let (mut found, mut higher, mut stopped) = (Vec::new(), self.higher, None);
        let mut leaps = 0;
        let (resting, share) = (&self.resting, self.share);
        let is_due = |blob: BlobId| {
            share.holds(&blob.to_bytes()) && resting.get(&blob).is_none_or(|rest| rest.until <= now)
        };
        let mut visit = |key: &[u8], value: &[u8], revision| {
            match place(key, level, scope) {
                Place::Elsewhere(next) => {
                    return next
                        .map_or(Step::Stop, |next| scan::leap(&mut leaps, &mut stopped, next));
                }
                Place::Higher(margin, next) => {
                    higher = Some(higher.map_or(margin, |known: u8| known.min(margin)));
                    return next
                        .map_or(Step::Stop, |next| scan::leap(&mut leaps, &mut stopped, next));
                }
                Place::Here(blob) => {
                    seen += 1;
                    if is_due(blob)
                        && let (Ok(task), Ok(key)) = (Repair::decode(value), Key::new(key.to_vec()))
                    {
                        found.push(Queued { key, revision, blob, home: Home::of(task.home) });
                    }
                }
            }
            if found.len() >= most || seen >= LOOK_MAX {
                stopped = Key::new(key.to_vec()).ok().map(|key| key.successor());
                return Step::Stop;
            }
            Step::Next
        };
        let start = self.from.clone().or_else(|| first(scope.at(0)?, level));
        let end = repair::range(Token(u32::MAX)).end().clone();
        if let Some(range) = start.and_then(|start| KeyRange::new(start, end)) {
            kv.snapshot().await?.visit(&range, &mut visit).await?;
        }
        (self.higher, self.from) = (higher, stopped);
        Ok(found)
    }
}

/// Where a key is, seen from a level.
enum Place {
    Here(BlobId),
    /// A task of another margin; go on at the next token.
    Higher(u8, Option<Key>),
    /// Not a task of this level; go on there.
    Elsewhere(Option<Key>),
}

fn place(key: &[u8], level: u8, scope: &Scope) -> Place {
    let Some((token, kind)) = scan::place_of(key) else { return Place::Elsewhere(None) };
    let next_token = || first(scope.behind(token)?, level);
    if scope.at(token) != Some(token) {
        return Place::Elsewhere(next_token());
    }
    if kind < Kind::Repair.byte() {
        return Place::Elsewhere(first(token, level));
    }
    if kind > Kind::Repair.byte() {
        return Place::Elsewhere(next_token());
    }
    match repair::parse_key(key) {
        Some((margin, blob)) if margin == level => Place::Here(blob),
        Some((margin, _)) if margin > level => Place::Higher(margin, next_token()),
        Some(_) => Place::Elsewhere(first(token, level)),
        None => Place::Elsewhere(next_token()),
    }
}

/// Where the tasks of a margin begin under a token.
fn first(token: u32, level: u8) -> Option<Key> {
    let start = repair::range(Token(token)).start().as_bytes().to_vec();
    Key::new(start.into_iter().chain([level]).collect::<Vec<u8>>()).ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use kv::memory::Memory;
    use kv::{Batch, Outcome};
    use types::{BatchId, BucketId, SessionId, UnixMillis};

    use super::*;
    use object_records::repair::Reason;

    const SESSION: SessionId = SessionId::new(1);

    fn blob(sequence: u64) -> BlobId {
        BlobId { session: SESSION, sequence }
    }

    fn home(bucket: u64) -> Home {
        Home::of(BucketId::new(bucket))
    }

    async fn commit(store: &Memory, sequence: u64, batch: Batch) {
        let outcome = store.commit(BatchId { session: SESSION, sequence }, batch).await;
        assert!(matches!(outcome, Ok(Outcome::Committed(_))));
    }

    /// Tasks of three margins in many buckets, with other records around them.
    async fn store() -> Arc<Memory> {
        let store = Memory::new();
        store.open_session(SESSION, "test", UnixMillis(0)).await.expect("a session");
        for bucket in 0..20 {
            let mut batch = Batch::default();
            let at = home(bucket);
            batch.put(object_records::bucket::key(at), "other");
            for margin in [0, 2, 7] {
                for n in 0..3 {
                    let task = Repair {
                        home: at.bucket(),
                        reason: Reason::Read,
                        missed: vec![],
                        filed_at: UnixMillis(0),
                        copies: vec![],
                    };
                    let sequence = bucket * 1000 + u64::from(margin) * 10 + n;
                    batch.put(repair::key(at, margin, blob(sequence)), task.encode());
                }
            }
            commit(&store, bucket + 1, batch).await;
        }
        store
    }

    /// The next tasks of any token; `None` when the round is over.
    async fn next(
        queue: &mut Queue,
        store: &Memory,
        most: usize,
        now: Duration,
    ) -> Option<Vec<Queued>> {
        loop {
            let tasks = queue.next(store, Scope::default, most, now).await.expect("tasks")?;
            if !tasks.is_empty() {
                return Some(tasks);
            }
        }
    }

    #[tokio::test]
    async fn a_round_goes_to_the_tokens_that_it_is_given() {
        let store = store().await;
        let tokens = [3, 5].map(|bucket| home(bucket).token().0);
        let scope = Scope::Some(Arc::new(tokens.into()));
        let (mut queue, mut seen) = (Queue::default(), BTreeSet::new());
        while let Some(tasks) =
            queue.next(&*store, || scope.clone(), 100, Duration::ZERO).await.expect("tasks")
        {
            seen.extend(tasks.iter().map(|task| task.home.bucket().get()));
        }
        assert_eq!(seen, BTreeSet::from([3, 5]));
        let nowhere = || Scope::Some(Arc::default());
        let none = queue.next(&*store, nowhere, 100, Duration::ZERO).await.expect("tasks");
        assert!(none.is_some_and(|tasks| tasks.is_empty()));
    }

    #[tokio::test]
    async fn the_smallest_margins_of_all_buckets_come_first() {
        let store = store().await;
        let mut queue = Queue::default();
        for most in [1, 7, 16, 1000] {
            for _ in 0..2 {
                let (mut seen, mut margins) = (BTreeSet::new(), Vec::new());
                while let Some(tasks) = next(&mut queue, &store, most, Duration::ZERO).await {
                    assert!(tasks.len() <= most);
                    for task in tasks {
                        let (margin, id) = repair::parse_key(task.key.as_bytes()).expect("a key");
                        assert_eq!(id, task.blob);
                        assert!(seen.insert(id));
                        margins.push(margin);
                    }
                }
                assert_eq!(seen.len(), 180);
                assert!(margins.is_sorted());
            }
        }
    }

    #[tokio::test]
    async fn what_rests_is_left_out_and_what_is_new_and_urgent_comes_next() {
        let store = store().await;
        let mut queue = Queue::default();
        let mut now = Duration::ZERO;
        let first = next(&mut queue, &store, 60, now).await.expect("tasks");
        first.iter().for_each(|task| queue.rest(task.blob, now));
        queue.restart();
        let second = next(&mut queue, &store, 60, now).await.expect("tasks");
        let margin = |task: &Queued| repair::parse_key(task.key.as_bytes()).expect("a key").0;
        assert!(second.iter().all(|task| margin(task) == 2));
        now += REST_MIN;
        queue.restart();
        let third = next(&mut queue, &store, 60, now).await.expect("tasks");
        assert!(third.iter().all(|task| margin(task) == 0));
        queue.wake();
        assert_eq!(next(&mut queue, &store, 60, Duration::ZERO).await.expect("tasks").len(), 60);
    }

    #[test]
    fn rests_grow_and_are_bounded() {
        let mut queue = Queue::default();
        let (mut now, mut last) = (Duration::ZERO, Duration::ZERO);
        for _ in 0..12 {
            queue.rest(blob(1), now);
            let pause = queue.resting[&blob(1)].until - now;
            assert!(pause >= last && pause >= REST_MIN && pause <= REST_MAX);
            (last, now) = (pause, now + pause);
        }
        assert_eq!(last, REST_MAX);
        queue.forget(blob(1));
        queue.rest(blob(1), now);
        assert_eq!(queue.resting[&blob(1)].until, now + REST_MIN);
        queue.wake();
        assert!(queue.resting.is_empty());
    }
}
