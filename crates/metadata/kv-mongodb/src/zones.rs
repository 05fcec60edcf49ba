//! Keeps each slice on one shard.
//!
//! MongoDB's balancer splits ranges anywhere, which would make each turn a transaction of several shards. So each slice is a
//! zone, and the engine gives each zone to one shard. The balancer then moves the records.

use kv::Slices;
use mongodb::bson::{Document, doc};

use crate::rows::letter;
use crate::wire::{COLLECTION, Fault, Wire};

/// A shard in this zone gets no slices, so that it can be removed.
const LEAVING: &str = "undercroft-leaving";

/// A shard, and the slices whose zones it has.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub(crate) name: String,
    slices: Slices,
    is_leaving: bool,
}

/// The slices that each shard is to have: even shares of the data, with as few moves as possible.
fn assign(shards: &[Owner]) -> Vec<Slices> {
    let mut wanted = vec![Slices::default(); shards.len()];
    let staying: Vec<usize> = (0..shards.len()).filter(|at| !shards[*at].is_leaving).collect();
    let Some(last) = staying.last() else {
        return shards.iter().map(|shard| shard.slices).collect();
    };
    let count = |slices: Slices| slices.without(Slices::CONTROL).iter().count();
    let (mut fullest, mut free) = (staying.clone(), Slices::ALL_DATA);
    fullest.sort_by_key(|at| std::cmp::Reverse(count(shards[*at].slices)));
    let share = |rank: usize| (Slices::DATA + staying.len() - 1 - rank) / staying.len();
    for keeps_only in [true, false] {
        for (rank, at) in fullest.iter().copied().enumerate() {
            let offered = free
                .iter()
                .filter(|slice| !keeps_only || shards[at].slices.meets(Slices::one(*slice)));
            wanted[at] = wanted[at].and(offered.take(share(rank) - count(wanted[at])).collect());
            free = free.without(wanted[at]);
        }
    }
    let control =
        *staying.iter().find(|at| shards[**at].slices.meets(Slices::CONTROL)).unwrap_or(last);
    wanted[control] = wanted[control].and(Slices::CONTROL);
    wanted
}

impl Wire {
    pub(crate) fn namespace(&self) -> String {
        format!("{}.{COLLECTION}", self.database.name())
    }

    fn zone(&self, slice: usize) -> String {
        format!("{}-slice-{slice}", self.database.name())
    }

    /// All shards, by name.
    pub(crate) async fn owners(&self) -> Result<Vec<Owner>, Fault> {
        let owner = |shard: &Document| {
            let has = |zone: &str| {
                shard
                    .get_array("tags")
                    .is_ok_and(|tags| tags.iter().any(|tag| tag.as_str() == Some(zone)))
            };
            let slices = Slices::ALL.iter().filter(|slice| has(&self.zone(*slice))).collect();
            let is_leaving = has(LEAVING) || shard.get_bool("draining").unwrap_or(false);
            Owner { name: shard.get_str("_id").unwrap_or_default().to_owned(), slices, is_leaving }
        };
        Ok(self
            .list("config", doc! { "find": "shards", "sort": { "_id": 1 } })
            .await?
            .iter()
            .map(owner)
            .collect())
    }

    /// Gives each zone to the shard that is to have it. Several processes may do it at once.
    pub(crate) async fn spread(&self) -> Result<(), Fault> {
        let shards = self.owners().await?;
        let wanted = assign(&shards);
        for (shard, wanted) in shards.iter().zip(&wanted) {
            for slice in wanted.without(shard.slices).iter() {
                tracing::info!(
                    slice,
                    shard = shard.name,
                    "a slice of the metadata is assigned to a shard"
                );
                self.admin(doc! { "addShardToZone": &shard.name, "zone": self.zone(slice) })
                    .await?;
            }
        }
        for (shard, wanted) in shards.iter().zip(wanted) {
            for slice in shard.slices.without(wanted).iter() {
                self.admin(doc! { "removeShardFromZone": &shard.name, "zone": self.zone(slice) })
                    .await?;
            }
        }
        Ok(())
    }

    /// With the zones in place first, each slice begins on its shard.
    pub(crate) async fn shard_collection(&self) -> Result<(), Fault> {
        if !self.is_sharded {
            return Ok(());
        }
        self.spread().await?;
        for slice in Slices::ALL.iter() {
            let [min, max] =
                [slice, slice + 1].map(|slice| doc! { "_id": letter(slice).to_string() });
            self.admin(doc! { "updateZoneKeyRange": self.namespace(), "min": min, "max": max, "zone": self.zone(slice) }).await?;
        }
        self.admin(doc! { "shardCollection": self.namespace(), "key": { "_id": 1 } })
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_even_and_only_a_new_or_leaving_shard_causes_moves() {
        let mut shards: Vec<Owner> = Vec::new();
        for count in 1..=18 {
            shards.push(Owner {
                name: String::new(),
                slices: Slices::default(),
                is_leaving: false,
            });
            let wanted = assign(&shards);
            assert_eq!(wanted.iter().flat_map(|it| it.iter()).count(), Slices::COUNT);
            assert_eq!(wanted.iter().flat_map(|it| it.iter()).collect::<Slices>(), Slices::ALL);
            for (at, (shard, wanted)) in shards.iter_mut().zip(&wanted).enumerate() {
                let data = wanted.without(Slices::CONTROL).iter().count();
                assert!((Slices::DATA / count..=Slices::DATA.div_ceil(count)).contains(&data));
                assert!(at == count - 1 || wanted.without(shard.slices) == Slices::default());
                shard.slices = *wanted;
            }
            assert_eq!(assign(&shards), wanted);
        }
        shards[0].is_leaving = true;
        assert_eq!(assign(&shards)[0], Slices::default());
    }
}
