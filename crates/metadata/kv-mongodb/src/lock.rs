//! Takes the heads of a turn.
//!
//! MongoDB aborts the second writer of a document at once, so no writer queues, and a busy process could starve the others.
//! A writer that has lost therefore leaves a *claim* for each head. Others give way to it, and claimants to the older one.
//! Claims are hints: no guard rests on them, or on the clocks that rank them.

use std::convert::identity;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::Slices;
use mongodb::ClientSession;
use mongodb::bson::{Document, doc};
use mongodb::options::{Acknowledgment, ReadConcern, WriteConcern};

use crate::rows::{claim_id, head_id};
use crate::shared::Shared;
use crate::wire::{Fault, Find, Found, Statement, Until, View};

/// A claim that stands for this long has lost its writer.
const CLAIM_LIFE: Duration = Duration::from_secs(1);
/// A transaction that has waited for its process for this long is ended.
const IDLE_MAX: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Where to search for idle transactions.
#[derive(Clone, Copy)]
pub(crate) enum IdleScope {
    /// Finds those of dead routers too. It needs the role `clusterMonitor`.
    AllShards,
    /// The primary of a replica set, or the router that the driver picks. It needs no role.
    OneServer,
}

fn oldest_claim(found: &Found, slices: Slices) -> Option<u64> {
    slices.iter().filter_map(|slice| Some(found.get(&claim_id(slice))?.as_ref()?.number)).min()
}

impl Shared {
    /// Begins a transaction that has written the heads of `slices`. Reads these heads and `ids` in it.
    pub(crate) async fn lock(
        &self,
        slices: Slices,
        mut ids: Vec<String>,
    ) -> Result<(ClientSession, Found), Fault> {
        ids.extend(slices.iter().flat_map(|slice| [claim_id(slice), head_id(slice)]));
        let (began, noise) = (self.runtime.clock.monotonic(), self.runtime.entropy.nonzero_u64());
        let (rank, mut claimed_at) =
            (self.runtime.clock.now().0 << 16 | noise >> 48, None::<Duration>);
        loop {
            match self.try_lock(slices, ids.clone()).await {
                Ok((mut session, found)) => match oldest_claim(&found, slices) {
                    Some(other) if claimed_at.is_none() || other < rank => {
                        session.abort_transaction().await?;
                        self.give_way(slices, other, began).await?;
                    }
                    _ => {
                        if claimed_at.is_some() {
                            // If this fails, others remove the claim when its life is over.
                            let shared = self.wire.clone();
                            tokio::spawn(async move {
                                shared
                                    .write_alone("delete", removals(slices, rank), Until::Taken)
                                    .await
                            });
                        }
                        return Ok((session, found));
                    }
                },
                // Others remove a claim that is old, so it is renewed.
                Err(Fault::Conflict)
                    if claimed_at
                        .is_some_and(|at| self.runtime.clock.monotonic() < at + CLAIM_LIFE / 2) =>
                {
                    self.pause(began).await;
                }
                Err(Fault::Conflict) => {
                    let claim = |slice| {
                        Statement::update(
                            doc! { "_id": claim_id(slice) },
                            doc! { "$min": { "r": rank.cast_signed() } },
                            true,
                        )
                    };
                    self.wire
                        .write_alone("update", slices.iter().map(claim).collect(), Until::Taken)
                        .await?;
                    claimed_at = Some(self.runtime.clock.monotonic());
                    self.pause(began).await;
                }
                Err(fault) => return Err(fault),
            }
        }
    }

    async fn try_lock(
        &self,
        slices: Slices,
        ids: Vec<String>,
    ) -> Result<(ClientSession, Found), Fault> {
        let mut session = self.wire.session().await?;
        let durable = WriteConcern::builder().w(Acknowledgment::Majority).journal(true).build();
        session
            .start_transaction()
            .read_concern(ReadConcern::snapshot())
            .write_concern(durable)
            .await?;
        let touch = |slice| {
            Statement::update(doc! { "_id": head_id(slice) }, doc! { "$inc": { "held": 1 } }, false)
        };
        self.wire
            .write(&mut session, "update", slices.iter().map(touch).collect(), Until::Commit)
            .await?;
        let found = self.wire.fetch(&mut session, ids, View::Plain, Find::peeking).await?;
        Ok((session, found))
    }

    /// Waits until the claim of this rank is gone.
    async fn give_way(&self, slices: Slices, rank: u64, began: Duration) -> Result<(), Fault> {
        let (session, end) =
            (&mut self.wire.session().await?, self.runtime.clock.monotonic() + CLAIM_LIFE);
        while self.runtime.clock.monotonic() < end {
            self.pause(began).await;
            let found = self
                .wire
                .fetch(session, slices.iter().map(claim_id).collect(), View::Plain, identity)
                .await?;
            if oldest_claim(&found, slices) != Some(rank) {
                return Ok(());
            }
        }
        self.wire.write(session, "delete", removals(slices, rank), Until::Taken).await.map(drop)
    }

    /// Grows with the wait, so that looks cost a busy shard little.
    async fn pause(&self, began: Duration) {
        let waited = self.runtime.clock.monotonic().saturating_sub(began);
        self.is_blocked.fetch_or(waited > IDLE_MAX, Ordering::Relaxed);
        let share = 0.5 + (self.runtime.entropy.nonzero_u64() % 100) as f64 / 100.0;
        self.runtime.clock.sleep((waited / 2).clamp(PAUSE_MIN, PAUSE_MAX).mul_f64(share)).await;
    }

    /// The transactions of this store that wait for their processes.
    pub(crate) async fn idle_turns(&self, scope: IdleScope) -> Result<Vec<Document>, Fault> {
        let source = match scope {
            // A shard counts a router's transactions as those of another user.
            IdleScope::AllShards => doc! { "idleSessions": true, "allUsers": true },
            IdleScope::OneServer => doc! { "idleSessions": true, "localOps": true },
        };
        let idle = doc! {
            "appName": &self.wire.name,
            "transaction.timeInactiveMicros": { "$gt": IDLE_MAX.as_micros() as i64 },
        };
        let stages = vec![doc! { "$currentOp": source }, doc! { "$match": idle }];
        self.wire.list("admin", doc! { "aggregate": 1, "pipeline": stages, "cursor": {} }).await
    }

    /// Aborts the transactions that dead processes or routers of this store have left. MongoDB would keep them for a minute.
    pub(crate) async fn end_idle_turns(&self) -> Result<(), Fault> {
        // A search of all shards would wait for one that is away.
        let is_whole = self.wire.is_sharded && self.present() == Slices::ALL;
        let scope = if is_whole { IdleScope::AllShards } else { IdleScope::OneServer };
        let found = match self.idle_turns(scope).await {
            Err(Fault::Denied(_)) if is_whole => self.idle_turns(IdleScope::OneServer).await?,
            found => found?,
        };
        let ids = found
            .iter()
            .filter_map(|it| Some(doc! { "id": it.get_document("lsid").ok()?.get("id")? }));
        let ids: Vec<_> = ids.collect();
        if !ids.is_empty() {
            tracing::warn!(
                count = ids.len(),
                "ending transactions in MongoDB whose processes do not go on"
            );
            self.wire.admin(doc! { "killSessions": ids }).await?;
        }
        Ok(())
    }
}

fn removals(slices: Slices, rank: u64) -> Vec<Statement> {
    slices
        .iter()
        .map(|slice| {
            Statement::delete_all(doc! { "_id": claim_id(slice), "r": rank.cast_signed() })
        })
        .collect()
}
