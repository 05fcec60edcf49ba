//! Linearizable reads through any router.
//!
//! A *round* reads the heads concerned with the concern `linearizable`. That gives a time of the cluster which covers all that
//! these shards have acknowledged, and the records are read at it. Reads that arrive during a round of their lane share the
//! next one. Shared records come from the cache while the head's epoch is the same, so no shard serves them for all others.

use std::convert::identity;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::{Key, KvError, Slices, Versioned, control};
use mongodb::bson::{Timestamp, doc};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use types::Revision;

use crate::rows::{Row, claim_id, head_id, record_id};
use crate::shared::{Heads, LANES, Shared};
use crate::wire::{Fault, Found, Statement, Until, View};

const ASKS_PER_ROUND: usize = 512;
const FIRST_URGE: Duration = Duration::from_millis(1);
/// A primary that takes longer for a sync counts as busy.
const BUSY_URGE: Duration = Duration::from_millis(12);

/// What a round has found.
pub(crate) struct Fresh {
    pub(crate) time: Timestamp,
    /// As they were shortly before `time`; at least those that were asked for.
    pub(crate) heads: Heads,
    rows: Found,
}

/// The reads of one lane.
#[derive(Default)]
pub(crate) struct Rounds {
    /// Those that wait for a round; `None` while none is under way.
    waiting: Mutex<Option<Vec<(Ask, Reply)>>>,
    /// How long the last request for a sync took, halved with each round since.
    urge_time: Arc<Mutex<Duration>>,
    /// When the round under way began, and how long the last one took.
    pace: Mutex<(Option<Duration>, Duration)>,
}

impl Rounds {
    /// How long a new read is likely to take. A round that is overdue counts as one that hangs.
    fn wait(&self, now: Duration) -> Duration {
        let (began, last) = *self.pace.lock();
        last + began.map_or(Duration::ZERO, |began| last.abs_diff(now.saturating_sub(began)))
    }
}

type Reply = oneshot::Sender<Result<Arc<Fresh>, Fault>>;

#[derive(Default)]
struct Ask {
    slices: Slices,
    own: Vec<String>,
    shared: Vec<String>,
}

impl Shared {
    /// A time that covers all acknowledged commits of `slices`.
    pub(crate) async fn fresh(self: &Arc<Self>, slices: Slices) -> Result<Arc<Fresh>, KvError> {
        self.repeatedly(slices, || self.join(Ask { slices, ..Ask::default() })).await
    }

    pub(crate) async fn records(
        self: &Arc<Self>,
        keys: &[Key],
    ) -> Result<Vec<Option<Versioned>>, KvError> {
        let ids: Vec<String> = keys.iter().map(record_id).collect();
        let attempt = || async {
            let ask = self.ask_for(keys, &ids);
            self.await_present(ask.slices).await?;
            Ok(self.in_time(self.join(ask)).await)
        };
        let fresh = self.persist(attempt).await?;
        Ok(ids.iter().map(|id| fresh.rows.get(id)?.as_ref().map(Row::versioned)).collect())
    }

    fn ask_for(&self, keys: &[Key], ids: &[String]) -> Ask {
        let mut ask = Ask::default();
        for (key, id) in keys.iter().zip(ids) {
            let is_shared = control::is_shared(key);
            if !is_shared || !self.cache.lock().has(id) {
                ask.slices = ask.slices.and(Slices::one(Slices::slice_of(key)));
            }
            if is_shared { &mut ask.shared } else { &mut ask.own }.push(id.clone());
        }
        if ask.slices == Slices::default() {
            // Any head confirms the cache, so the lane whose next round ends first does it.
            let (lanes, now) = (self.places.borrow().lanes, self.runtime.clock.monotonic());
            let firsts = self.present().iter().filter(|slice| lanes[*slice] == *slice);
            ask.slices = firsts
                .min_by_key(|lane| self.rounds[*lane].wait(now))
                .map_or(Slices::CONTROL, Slices::one);
        }
        ask
    }

    async fn join(self: &Arc<Self>, ask: Ask) -> Result<Arc<Fresh>, Fault> {
        let (lane, (reply, answer)) = (self.lane(ask.slices), oneshot::channel());
        {
            let mut waiting = self.rounds[lane].waiting.lock();
            if waiting.is_none() {
                tokio::spawn(self.clone().serve(lane));
            }
            waiting.get_or_insert_default().push((ask, reply));
        }
        answer.await.unwrap_or_else(|_| Err(kv::engine::closed().into()))
    }

    async fn serve(self: Arc<Self>, lane: usize) {
        loop {
            // Those who were just answered often ask again at once.
            tokio::task::yield_now().await;
            let asks: Vec<(Ask, Reply)> = {
                let mut waiting = self.rounds[lane].waiting.lock();
                let all = waiting.get_or_insert_default();
                all.retain(|(_, reply)| !reply.is_closed());
                if all.is_empty() {
                    *waiting = None;
                    return;
                }
                all.drain(..all.len().min(ASKS_PER_ROUND)).collect()
            };
            let (mut all, mut replies) = (Ask::default(), Vec::new());
            for (ask, reply) in asks {
                all.slices = all.slices.and(ask.slices);
                all.own.extend(ask.own);
                all.shared.extend(ask.shared);
                replies.push(reply);
            }
            all.shared.sort_unstable();
            all.shared.dedup();
            let (pace, began) = (&self.rounds[lane].pace, self.runtime.clock.monotonic());
            pace.lock().0 = Some(began);
            let fresh = self.in_time(self.round(all)).await.map(Arc::new);
            *pace.lock() = (None, self.runtime.clock.monotonic().saturating_sub(began));
            replies.into_iter().for_each(|reply| drop(reply.send(fresh.clone())));
        }
    }

    async fn round(&self, Ask { slices, own, shared }: Ask) -> Result<Fresh, Fault> {
        let (wire, seen, first) = (&self.wire, self.seen(), slices.lowest());
        let session = &mut wire.session().await?;
        let head_ids = Vec::from_iter(slices.iter().map(head_id));
        let found = self
            .urged(slices, wire.fetch(session, head_ids.clone(), View::Linearizable, identity))
            .await?;
        let heads = self.heads_in(&found, slices, &seen)?;
        self.see(&heads);
        let time = session
            .operation_time()
            .ok_or_else(|| Fault::Away("MongoDB tells no time".to_owned()))?;
        let (mut rows, mut missing) = self.cache.lock().look(heads[&first].epoch, &shared);
        // Of several shards, those that are behind must first reach the time.
        let is_crossing = self.lane(slices) == LANES - 1;
        if own.is_empty() && missing.is_empty() && !is_crossing {
            return Ok(Fresh { time, heads, rows });
        }
        let ids = [own, missing.clone(), if is_crossing { head_ids } else { vec![head_id(first)] }]
            .concat();
        let read = wire.fetch(session, ids, View::At(time), identity);
        rows.extend(if is_crossing { self.urged(slices, read).await? } else { read.await? });
        let epoch = self.heads_in(&rows, Slices::one(first), &[])?[&first].epoch;
        if epoch != heads[&first].epoch {
            rows.extend(wire.fetch(session, shared.clone(), View::At(time), identity).await?);
            missing = shared;
        }
        self.cache.lock().keep(epoch, &missing, &rows);
        Ok(Fresh { time, heads, rows })
    }

    /// Runs a read that waits for an empty write of MongoDB's own. An idle primary syncs that only every 100 ms, so this asks
    /// for syncs meanwhile. It spares a busy one, which answers such requests slowly.
    async fn urged<T>(&self, slices: Slices, read: impl Future<Output = T>) -> T {
        let lanes = self.places.borrow().lanes;
        let shards: Slices = slices.iter().map(|slice| lanes[slice]).collect();
        let urge_time = &self.rounds[self.lane(slices)].urge_time;
        let spared = *urge_time.lock();
        *urge_time.lock() = spared / 2;
        let first = if spared > BUSY_URGE { 4 * spared } else { FIRST_URGE };
        let urge = async {
            let (clock, began) = (&self.runtime.clock, self.runtime.clock.monotonic());
            loop {
                clock.sleep(first + clock.monotonic().saturating_sub(began)).await;
                let nothing =
                    |slice| Statement::delete_all(doc! { "_id": claim_id(slice), "r": -1 });
                let (wire, all) = (self.wire.clone(), shards.iter().map(nothing).collect());
                // In a task, because a dropped command costs its connection.
                let (clock, urge_time) = (clock.clone(), urge_time.clone());
                let ask = async move {
                    let asked = clock.monotonic();
                    drop(wire.write_alone("delete", all, Until::Synced).await);
                    *urge_time.lock() = clock.monotonic().saturating_sub(asked);
                };
                drop(tokio::spawn(ask).await);
            }
        };
        tokio::select! {
            biased;
            done = read => done,
            done = urge => done,
        }
    }

    /// The least head of `slices`, after the idle ones were raised: to the newest head if `is_newest`, else to what was the
    /// newest at the last call. So the calls of many processes raise each head about once an interval.
    pub(crate) async fn settle(
        self: &Arc<Self>,
        slices: Slices,
        is_newest: bool,
    ) -> Result<Revision, KvError> {
        let fresh = self.fresh(slices).await?;
        let heads = || slices.iter().map(|slice| (slice, fresh.heads[&slice].revision));
        let newest = heads().map(|(_, head)| head).max().unwrap_or_default();
        let target = match is_newest || heads().count() == 1 {
            true => newest,
            false => Revision(self.lagged.fetch_max(newest.0, Ordering::Relaxed)),
        };
        let raise = |(slice, _)| {
            let (id, target) = (head_id(slice), target.0.cast_signed());
            Statement::update(
                doc! { "_id": id, "r": { "$lt": target } },
                doc! { "$set": { "r": target } },
                false,
            )
        };
        let raises = || heads().filter(|(_, head)| *head < target).map(raise).collect();
        self.repeatedly(slices, || self.wire.write_alone("update", raises(), Until::Durable))
            .await?;
        Ok(heads().map(|(_, head)| head.max(target)).min().unwrap_or_default())
    }
}
