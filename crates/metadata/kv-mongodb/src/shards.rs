//! Follows which shard has which slice, and which shards answer.

use std::convert::identity;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use kv::{KvError, ShardStatus, Slices};
use mongodb::bson::{Document, doc};

use crate::rows::{head_id, letter};
use crate::shared::Shared;
use crate::wire::{COLLECTION, Fault, View, integer};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// As long as one attempt of a request.
const PROBE_PATIENCE: Duration = Duration::from_secs(5);
const INSPECTION_INTERVAL: Duration = Duration::from_secs(15);
const NO_MAJORITY: &str =
    "no majority of its members confirmed a read in time; an arbiter does not count";
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// The name of the only shard of a replica set.
const UNSHARDED: &str = "replica-set";

/// Where the slices are.
#[derive(Clone, Default)]
pub(crate) struct Places {
    /// The lane of each slice: the first slice whose head is on the same shard.
    pub(crate) lanes: [usize; Slices::COUNT],
    /// The name of the shard that has each head.
    holders: [String; Slices::COUNT],
    pub(crate) shards: Vec<ShardStatus>,
    pub(crate) away: Slices,
    /// When the last of them went away, on the monotonic clock.
    pub(crate) away_since: Duration,
    /// The damage that the last probe found in the heads.
    pub(crate) damage: Option<String>,
    /// Why the slices cannot be given to shards.
    pub(crate) not_spread: Option<String>,
}

/// What is wrong with a shard, for people.
pub(crate) fn complaint(shard: &ShardStatus) -> Option<String> {
    let slices = Vec::from_iter(shard.slices.iter().map(usize::to_string)).join(", ");
    let why = shard.trouble.as_ref()?;
    Some(format!(
        "shard {} does not answer, so the slices {slices} are unavailable ({why})",
        shard.name
    ))
}

impl Shared {
    /// The ranges of the collection: first id, end, and shard. `None` is an open end.
    async fn chunks(&self) -> Result<Vec<(Option<String>, Option<String>, String)>, Fault> {
        let wire = &self.wire;
        let found = wire
            .list("config", doc! { "find": "collections", "filter": { "_id": wire.namespace() } })
            .await?;
        let unsharded =
            || Fault::Away(format!("{} is not sharded: use an empty database", wire.namespace()));
        let uuid = found.first().and_then(|it| it.get("uuid")).ok_or_else(unsharded)?;
        let chunk = |chunk: &Document| {
            let bound = |name| Some(chunk.get_document(name).ok()?.get_str("_id").ok()?.to_owned());
            (bound("min"), bound("max"), chunk.get_str("shard").unwrap_or_default().to_owned())
        };
        let find = doc! { "find": "chunks", "filter": { "uuid": uuid }, "projection": { "min": 1, "max": 1, "shard": 1 } };
        Ok(wire.list("config", find).await?.iter().map(chunk).collect())
    }

    pub(crate) async fn locate_slices(&self) -> Result<(), Fault> {
        let (names, chunks) = match self.wire.is_sharded {
            true => (
                self.wire.owners().await?.into_iter().map(|owner| owner.name).collect(),
                self.chunks().await?,
            ),
            false => (vec![UNSHARDED.to_owned()], vec![(None, None, UNSHARDED.to_owned())]),
        };
        let shards_of = |from: String, until: String| {
            let meets = move |(min, max, _): &&(Option<String>, Option<String>, String)| {
                min.as_ref().is_none_or(|min| *min < until)
                    && max.as_ref().is_none_or(|max| *max > from)
            };
            chunks.iter().filter(meets).map(|(.., shard)| shard)
        };
        let holders: [String; Slices::COUNT] = std::array::from_fn(|slice| {
            shards_of(head_id(slice), head_id(slice) + "0").next().cloned().unwrap_or_default()
        });
        self.places.send_modify(|places| {
            let status = |name: String| {
                let has = |slice: &usize| {
                    shards_of(letter(*slice).into(), letter(slice + 1).into()).any(|it| *it == name)
                };
                let former = places
                    .shards
                    .iter()
                    .find(|shard| shard.name == name)
                    .cloned()
                    .unwrap_or_default();
                ShardStatus { slices: Slices::ALL.iter().filter(has).collect(), name, ..former }
            };
            places.shards = names.into_iter().map(status).collect();
            places.lanes = std::array::from_fn(|slice| {
                holders.iter().position(|it| *it == holders[slice]).unwrap_or(slice)
            });
            places.holders = holders;
        });
        Ok(())
    }

    async fn measure(&self) -> Result<(), Fault> {
        let stage = doc! { "$collStats": { "storageStats": {} } };
        let command = doc! { "aggregate": COLLECTION, "pipeline": [stage], "cursor": {} };
        for found in self.wire.list(self.wire.database.name(), command).await? {
            let (name, Ok(figures)) =
                (found.get_str("shard").unwrap_or(UNSHARDED), found.get_document("storageStats"))
            else {
                continue;
            };
            self.places.send_modify(|places| {
                for shard in places.shards.iter_mut().filter(|shard| shard.name == name) {
                    (shard.records, shard.disk_bytes) =
                        (integer(figures, "count"), integer(figures, "totalSize"));
                }
            });
        }
        Ok(())
    }

    async fn survey(&self) -> Result<(), Fault> {
        self.locate_slices().await?;
        if self.wire.is_sharded && self.options.spreads {
            let why = self
                .wire
                .spread()
                .await
                .err()
                .map(|fault| format!("its slices cannot be spread: {}", KvError::from(fault)));
            self.places.send_modify(|places| places.not_spread = why);
        }
        self.measure().await
    }

    /// Reads heads as every request does first. A plain read would succeed on a primary that has no majority.
    async fn probe_heads(&self, slices: Slices) -> Result<(), Fault> {
        let seen = self.seen();
        let ids = slices.iter().map(head_id).collect();
        let mut session = self.wire.session().await?;
        let found = self.wire.fetch(&mut session, ids, View::Linearizable, identity).await?;
        self.see(&self.heads_in(&found, slices, &seen)?);
        Ok(())
    }

    /// Notes which shards serve requests.
    async fn probe(&self) {
        let Places { lanes, holders, .. } = self.places.borrow().clone();
        let ask = async |lane: usize| {
            let slices = Slices::ALL.iter().filter(|slice| lanes[*slice] == lane).collect();
            let read = self.probe_heads(slices);
            (lane, runtime::timeout(&*self.runtime.clock, PROBE_PATIENCE, read).await)
        };
        let firsts = Slices::ALL.iter().filter(|slice| lanes[*slice] == *slice);
        let answers = join_all(firsts.map(ask)).await;
        let mut silent: Vec<(usize, String)> = Vec::new();
        let mut damage = None;
        for (lane, answer) in answers {
            match answer {
                Some(Err(Fault::Away(why) | Fault::Denied(why))) => silent.push((lane, why)),
                Some(Err(Fault::Damaged(why))) => damage = Some(why),
                Some(_) => {}
                None => silent.push((lane, NO_MAJORITY.to_owned())),
            }
        }
        let away: Slices = Slices::ALL
            .iter()
            .filter(|slice| silent.iter().any(|(lane, _)| *lane == lanes[*slice]))
            .collect();
        self.places.send_modify(|places| {
            places.damage = damage;
            if away.without(places.away) != Slices::default() {
                places.away_since = self.runtime.clock.monotonic();
            }
            places.away = away;
            for shard in &mut places.shards {
                shard.trouble = silent
                    .iter()
                    .find(|(lane, _)| holders[*lane] == shard.name)
                    .map(|(_, why)| why.clone());
            }
        });
    }

    /// Runs until the engine is closed.
    pub(crate) async fn follow_shards(self: Arc<Self>) {
        let (clock, mut closed) = (&*self.runtime.clock, self.closed.subscribe());
        let report = |done: Option<Result<(), Fault>>| {
            if let Some(Err(fault)) = done {
                tracing::debug!(
                    ?fault,
                    "MongoDB's shards were not looked after; trying again later"
                );
            }
        };
        let probing = async {
            loop {
                clock.sleep(PROBE_INTERVAL).await;
                self.probe().await;
            }
        };
        let unblocking = async {
            loop {
                clock.sleep(PROBE_INTERVAL).await;
                if self.is_blocked.swap(false, Ordering::Relaxed) {
                    match runtime::timeout(clock, PROBE_PATIENCE, self.end_idle_turns()).await {
                        Some(Err(Fault::Denied(why))) => {
                            tracing::warn!(why, "cannot end abandoned transactions in MongoDB");
                        }
                        done => report(done),
                    }
                }
            }
        };
        let inspecting = async {
            loop {
                report(runtime::timeout(clock, PROBE_PATIENCE, self.inspect_setup()).await);
                clock.sleep(INSPECTION_INTERVAL).await;
            }
        };
        let surveying = async {
            loop {
                report(runtime::timeout(clock, self.options.deadline, self.survey()).await);
                clock.sleep(SURVEY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = probing => {}
            () = Box::pin(unblocking) => {}
            () = Box::pin(inspecting) => {}
            () = surveying => {}
            _ = runtime::until(&mut closed, |closed| *closed) => {}
        }
    }
}
