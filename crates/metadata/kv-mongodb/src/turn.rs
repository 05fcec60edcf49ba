//! One turn: what it fetches under its heads, and what it writes. See `kv::engine::remote`.

use std::collections::BTreeMap;
use std::convert::identity;

use kv::engine::queue::Bounds;
use kv::engine::remote::{
    Fetched, FetchedRange, GoneBack, Needs, RemoteStore, Trouble, forgettable,
};
use kv::engine::{Decided, Memo, SessionRecord, WINDOW_SLOTS};
use kv::{Direction, Event, Key, KeyRange, Slices, control};
use mongodb::ClientSession;
use mongodb::bson::{Document, doc};
use mongodb::error::TRANSIENT_TRANSACTION_ERROR;
use tokio::sync::OwnedMutexGuard;
use types::{BatchId, Revision, SessionId};

use crate::rows::{Ids, Row, log_ids, outcome_ids, record_id, record_ids, session_id};
use crate::shared::{Heads, Shared};
use crate::wire::{Fault, Find, Found, Statement, Until, View, within};

/// An open transaction that holds the heads of `slices`. Dropping it aborts it.
pub(crate) struct Turn {
    session: ClientSession,
    slices: Slices,
    heads: Heads,
    homes: BTreeMap<BatchId, usize>,
    /// The documents that it has read by id.
    rows: Found,
    _locks: Vec<OwnedMutexGuard<()>>,
}

/// What a turn writes in addition to its records.
#[derive(Default)]
struct Bookkeeping {
    rows: Vec<Row>,
    /// No process reads these once the turn has committed.
    outdated: Vec<Ids>,
}

impl Turn {
    fn record(&self, id: SessionId) -> Result<Option<SessionRecord>, Fault> {
        let row = self.rows.get(&session_id(id)).and_then(Option::as_ref);
        Ok(row.map(|row| row.session(self.heads.values())).transpose()?)
    }

    /// The sessions that have outcomes in its slices.
    fn writers(&self) -> Vec<SessionId> {
        let mut all: Vec<_> =
            self.heads.values().flat_map(|head| head.windows.keys().copied()).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    fn keep_outcomes(&mut self, decided: &Decided, books: &mut Bookkeeping) {
        let mut groups = BTreeMap::<(usize, SessionId), Vec<(u64, Memo)>>::new();
        for (id, memo) in &decided.outcomes {
            groups.entry((self.homes[id], id.session)).or_default().push((id.sequence, *memo));
        }
        for ((slice, session), outcomes) in groups {
            let head = self.heads.get_mut(&slice).expect("the home of a batch is locked");
            let window = head.windows.entry(session).or_default();
            window.last =
                outcomes.iter().map(|(sequence, _)| *sequence).fold(window.last, u64::max);
            books.rows.push(Row::of_outcomes(
                &outcome_ids(slice, session, window.last, None).start,
                head.turns,
                &outcomes,
            ));
            if window.last - window.floor > 2 * WINDOW_SLOTS {
                window.floor = window.last - WINDOW_SLOTS;
                books.outdated.push(outcome_ids(slice, session, 0, Some(window.floor)));
            }
        }
    }

    fn log_changes(&mut self, decided: &Decided, log_bytes: u64, books: &mut Bookkeeping) {
        let mut groups = BTreeMap::<usize, Vec<&Event>>::new();
        for event in decided.changes.iter().flat_map(|change| &change.events) {
            groups.entry(Slices::slice_of(&event.key)).or_default().push(event);
        }
        for (slice, events) in groups {
            let head = self.heads.get_mut(&slice).expect("the slice of a change is locked");
            if head.log_bytes > log_bytes {
                (head.log_floor, head.log_mark, head.log_bytes) =
                    (head.log_mark, head.revision.0, 0);
                books.outdated.push(log_ids(slice, 0, Some(head.log_floor + 1)));
            }
            let rows = Row::of_events(slice, decided.revision, &events);
            head.log_bytes +=
                rows.iter().filter_map(|row| Some(row.value.as_ref()?.len() as u64)).sum::<u64>();
            books.rows.extend(rows);
        }
    }

    fn drop_outcomes(&mut self, id: SessionId, books: &mut Bookkeeping) {
        for (slice, head) in &mut self.heads {
            let window = head.windows.remove(&id);
            books.outdated.extend(window.map(|_| outcome_ids(*slice, id, 0, None)));
        }
    }

    /// Outside of the control slice, a session changes only in its last sequence, which the heads keep.
    fn keep_sessions(&mut self, decided: &Decided, books: &mut Bookkeeping) -> Result<(), Fault> {
        let mut sessions = decided.sessions.clone();
        // First, so that they are no longer among the writers, whose rows may be put again.
        decided.forgotten.iter().for_each(|id| self.drop_outcomes(*id, books));
        if self.slices == Slices::ALL {
            let mut ended = BTreeMap::new();
            for id in self.writers() {
                let record = sessions.get(&id).cloned().or(self.record(id)?);
                ended.extend(
                    record.and_then(|record| Some((id, (record.info.ended?, record.info)))),
                );
            }
            for id in forgettable(ended.iter().map(|(id, (at, _))| (*at, *id)).collect()) {
                sessions.insert(id, SessionRecord::without_outcomes(ended[&id].1.clone()));
                self.drop_outcomes(id, books);
            }
        }
        if self.slices.meets(Slices::CONTROL) {
            books.rows.extend(sessions.values().map(Row::of_session));
        }
        Ok(())
    }
}

/// The documents that a turn on `slices` needs by id: those that it must read, and those that the cache may have.
fn ids_of(needs: &Needs, slices: Slices) -> (Vec<String>, Vec<String>) {
    let (shared, own): (Vec<&Key>, Vec<&Key>) =
        needs.keys.iter().partition(|key| control::is_shared(key));
    let [mut own, mut shared] =
        [own, shared].map(|keys| Vec::from_iter(keys.into_iter().map(record_id)));
    // A cached session lacks the newest report of its oldest read.
    let sessions = if slices.meets(Slices::CONTROL) { &mut own } else { &mut shared };
    sessions.extend(needs.sessions.iter().copied().map(session_id));
    (own, shared)
}

impl Shared {
    async fn fetch_rows(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Fault> {
        let (mut own, shared) = ids_of(needs, turn.slices);
        if turn.slices == Slices::ALL {
            own.extend(turn.writers().into_iter().map(session_id));
        }
        own.retain(|id| !turn.rows.contains_key(id));
        turn.rows
            .extend(self.wire.fetch(&mut turn.session, own, View::Plain, Find::peeking).await?);
        let epoch = turn.heads[&turn.slices.lowest()].epoch;
        let (cached, missing) = self.cache.lock().look(epoch, &shared);
        let read =
            self.wire.fetch(&mut turn.session, missing.clone(), View::Plain, identity).await?;
        self.cache.lock().keep(epoch, &missing, &read);
        turn.rows.extend(cached.into_iter().chain(read));
        for key in &needs.keys {
            let row = turn.rows.get(&record_id(key)).and_then(Option::as_ref);
            into.records
                .insert(key.clone(), row.map(|row| (Revision(row.number), row.value.clone())));
        }
        for id in &needs.sessions {
            into.sessions.insert(*id, turn.record(*id)?);
        }
        Ok(())
    }

    async fn fetch_ranges(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Fault> {
        let parts = |range: &KeyRange| {
            Vec::from_iter(Slices::of_range(range).iter().map(|slice| record_ids(slice, range)))
        };
        let mut keys_of = async |find: Find| -> Result<Vec<Key>, Fault> {
            let rows =
                self.wire.find(&mut turn.session, find.peeking(), View::Plain, usize::MAX).await?;
            Ok(rows.iter().map(Row::key).collect::<Result<_, _>>()?)
        };
        let clauses: Vec<Document> =
            needs.ranges.keys().flat_map(parts).map(|ids| within(&ids)).collect();
        if clauses.is_empty() {
            return Ok(());
        }
        // Most ranges are empty or short, so one query usually finds all keys of all of them.
        let limit = needs.ranges.values().sum();
        let all = keys_of(Find::matching(doc! { "$or": clauses }, limit)).await?;
        for (range, most) in &needs.ranges {
            let mut keys = Vec::new();
            if all.len() < limit {
                keys.extend(all.iter().filter(|key| range.contains(key)).cloned());
            } else {
                for ids in parts(range) {
                    keys.extend(keys_of(Find::range(&ids, *most, Direction::Forward)).await?);
                }
            }
            let is_all = keys.len() < *most;
            keys.sort_unstable();
            keys.truncate(*most);
            into.ranges.insert(range.clone(), FetchedRange { keys, is_all });
        }
        Ok(())
    }

    /// A batch above its session's last sequence in its home is new. The others are in the newest documents, usually few.
    async fn fetch_outcomes(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Fault> {
        let mut oldest = BTreeMap::new();
        for id in &needs.batches {
            let home = turn.homes[id];
            let Some(window) = turn.heads[&home].windows.get(&id.session) else { continue };
            if id.sequence < window.floor {
                // A later sequence in its slot makes its outcome unknown.
                into.slots.insert(*id, Some((window.floor, Memo::Conflict(0))));
            } else if id.sequence <= window.last {
                oldest.entry((home, id.session)).or_insert(id.sequence);
            }
        }
        for ((home, session), from) in oldest {
            let find = Find::range(
                &outcome_ids(home, session, from, None),
                4 * WINDOW_SLOTS as usize,
                Direction::Forward,
            );
            for row in self.wire.find(&mut turn.session, find, View::Plain, usize::MAX).await? {
                for (sequence, memo) in row.outcomes()? {
                    into.slots
                        .entry(BatchId { session, sequence })
                        .and_modify(|slot| *slot = Some((sequence, memo)));
                }
            }
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl RemoteStore for Shared {
    type Turn = Turn;

    const IS_SLICED: bool = true;

    fn bounds(&self) -> Bounds {
        Bounds { requests: 512, bytes: 4 << 20 }
    }

    async fn begin(&self, needs: &Needs) -> Result<(Turn, Fetched), Trouble> {
        let slices = needs.slices;
        self.check().map_err(Trouble::Refused)?;
        // Before the locks, which the lanes of other shards need.
        self.await_present(slices).await.map_err(Trouble::Refused)?;
        let mut locks = Vec::new();
        for slice in slices.iter() {
            locks.push(self.locks[slice].clone().lock_owned().await);
        }
        let seen = self.seen();
        let (session, rows) = self.lock(slices, ids_of(needs, slices).0).await?;
        let heads = self.heads_in(&rows, slices, &seen)?;
        // Beginning above all that this process has seen orders the batches that ask for it, and keeps busy heads close.
        let newest = heads.values().map(|head| head.revision).chain(seen).max().unwrap_or_default();
        let mut fetched = Fetched::at(newest);
        fetched.locked = Some(slices);
        let mut turn =
            Turn { session, slices, heads, homes: needs.homes.clone(), rows, _locks: locks };
        self.fetch(&mut turn, needs, &mut fetched).await?;
        Ok((turn, fetched))
    }

    async fn fetch(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble> {
        into.expect(needs);
        self.fetch_rows(turn, needs, into).await?;
        self.fetch_ranges(turn, needs, into).await?;
        Ok(self.fetch_outcomes(turn, needs, into).await?)
    }

    async fn write(&self, mut turn: Turn, decided: &Decided) -> Result<(), Trouble> {
        let (mut books, mut deletes) = (Bookkeeping::default(), Vec::new());
        turn.keep_outcomes(decided, &mut books);
        turn.log_changes(decided, self.options.log_bytes, &mut books);
        turn.keep_sessions(decided, &mut books)?;
        let epoch = (turn.slices == Slices::ALL).then(|| self.runtime.entropy.nonzero_u64());
        for (slice, head) in &mut turn.heads {
            (head.revision, head.turns, head.epoch) =
                (decided.revision, head.turns + 1, epoch.unwrap_or(head.epoch));
            books.rows.push(Row::of_head(*slice, head));
        }
        for (key, record) in &decided.records {
            match record {
                Some(record) => books.rows.push(Row::new(
                    record_id(key),
                    record.revision.0,
                    record.value.clone(),
                )),
                None => deletes.push(Statement::delete(&record_id(key))),
            }
        }
        deletes.extend(decided.forgotten.iter().map(|id| Statement::delete(&session_id(*id))));
        let (wire, session) = (&self.wire, &mut turn.session);
        wire.write(
            session,
            "update",
            books.rows.iter().map(Statement::put).collect(),
            Until::Commit,
        )
        .await?;
        wire.write(session, "delete", deletes, Until::Commit).await?;
        // In a task, because the driver neither commits nor aborts a transaction whose commit is dropped early.
        let mut session = turn.session;
        let commit = tokio::spawn(async move { session.commit_transaction().await });
        if let Err(error) = commit.await.map_err(|error| Trouble::Lost(error.to_string()))? {
            return Err(match error.contains_label(TRANSIENT_TRANSACTION_ERROR) {
                true => Fault::from(error).into(),
                false => Trouble::Lost(format!(
                    "MongoDB did not confirm a commit: {:.300}",
                    error.kind.to_string()
                )),
            });
        }
        self.see(&turn.heads);
        if !books.outdated.is_empty() {
            let (wire, all) = (
                wire.clone(),
                books.outdated.iter().map(within).map(Statement::delete_all).collect(),
            );
            // Each range begins at 0, so the next clean-up covers one that fails.
            tokio::spawn(async move { wire.write_alone("delete", all, Until::Taken).await });
        }
        Ok(())
    }

    async fn release(&self, mut turn: Turn) {
        // A transaction that is not aborted here ends as an idle one.
        let _ = turn.session.abort_transaction().await;
    }

    fn gone_back(&self) -> &GoneBack {
        &self.gone_back
    }
}
