//! Where this process has put shards, by revision. It completes a census of the blob records that began earlier, on any
//! machine. Its size depends on the number of drives, not on the number of blobs.

use std::collections::{BTreeMap, BTreeSet};

use kv::{Batch, Write};
use object_records::blob::Blob;
use object_records::{Kind, Record as _, kind_of};
use placement::{DriveDomains, ShardGroup, ShardSpread};
use serde::{Deserialize, Serialize};
use types::{DriveId, Revision};

use crate::engine::Engine;

/// A summary of the commits of one process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecentShards {
    /// The revision at the start of the process. The summary lacks the commits of earlier processes.
    pub since: Revision,
    /// The last commit that changed a blob, a reference or a repair task.
    pub changed: Revision,
    /// The last commit that filed a repair task.
    pub damaged: Revision,
    /// The last commit that put a shard of each spread on each drive.
    placed: Vec<(ShardSpread, BTreeMap<DriveId, Revision>)>,
    /// The drives of the blobs that are not committed yet, by spread.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    under_way: Vec<(ShardSpread, BTreeSet<DriveId>)>,
}

impl RecentShards {
    /// Groups that cover every blob that the process wrote or moved after `revision`.
    pub fn after(&self, revision: Revision) -> impl Iterator<Item = ShardGroup> {
        self.placed.iter().filter_map(move |(spread, drives)| {
            let later = drives.iter().filter(|(_, at)| **at > revision);
            let drives: BTreeSet<_> = later.map(|(drive, _)| *drive).collect();
            (!drives.is_empty()).then_some(ShardGroup { spread: *spread, drives })
        })
    }

    /// Groups that cover every blob that the process was still writing or committing.
    pub fn under_way(&self) -> impl Iterator<Item = ShardGroup> {
        self.under_way.iter().cloned().map(|(spread, drives)| ShardGroup { spread, drives })
    }

    /// Adds the commits of another process. [`Self::since`] stays.
    pub fn merge(&mut self, other: &Self) {
        self.changed = self.changed.max(other.changed);
        self.damaged = self.damaged.max(other.damaged);
        for (spread, drives) in &other.placed {
            for (drive, revision) in drives {
                self.place(ShardGroup { spread: *spread, drives: [*drive].into() }, *revision);
            }
        }
    }

    fn place(&mut self, group: ShardGroup, revision: Revision) {
        let known = self.placed.iter().position(|(spread, _)| *spread == group.spread);
        let index = known.unwrap_or_else(|| {
            self.placed.push((group.spread, BTreeMap::new()));
            self.placed.len() - 1
        });
        for drive in group.drives {
            let last = self.placed[index].1.entry(drive).or_default();
            *last = revision.max(*last);
        }
    }
}

/// Keeps the summary of this process.
pub(crate) struct ShardJournal {
    recent: RecentShards,
    domains: DriveDomains,
    /// The layout of `domains`.
    epoch: Option<u64>,
}

impl ShardJournal {
    pub(crate) fn new(since: Revision) -> Self {
        let recent = RecentShards { since, ..RecentShards::default() };
        Self { recent, domains: DriveDomains::default(), epoch: None }
    }
}

impl Engine {
    /// The summary of this process's commits, and of its writes that are under way.
    pub fn recent_shards(&self) -> RecentShards {
        // A write leaves the list after its commit has entered the journal, so this order misses none.
        let writes = self.inner.blobs.writes_under_way();
        let recent = self.inner.journal.lock().recent.clone();
        if writes.is_empty() {
            return recent;
        }
        let domains = DriveDomains::of(&self.topology().layout);
        let mut by_spread: BTreeMap<ShardSpread, BTreeSet<DriveId>> = BTreeMap::new();
        for write in writes {
            let group = domains.group(write.needed, write.drives);
            by_spread.entry(group.spread).or_default().extend(group.drives);
        }
        RecentShards { under_way: by_spread.into_iter().collect(), ..recent }
    }

    /// Adds a committed batch to the summary.
    pub(crate) fn note_shards(&self, batch: &Batch, revision: Revision) {
        for write in &batch.writes {
            let (key, value) = match write {
                Write::Put(key, value) => (key, Some(value)),
                Write::Delete(key) => (key, None),
                _ => continue,
            };
            let (blob, is_damage) = match kind_of(key.as_bytes()) {
                Some((_, Kind::Blob)) => (value.and_then(|value| Blob::decode(value).ok()), false),
                Some((_, Kind::Repair)) => (None, value.is_some()),
                Some((_, Kind::Reference | Kind::Pulse)) => (None, false),
                _ => continue,
            };
            let mut journal = self.inner.journal.lock();
            let ShardJournal { recent, domains, epoch } = &mut *journal;
            recent.changed = recent.changed.max(revision);
            if is_damage {
                recent.damaged = recent.damaged.max(revision);
            }
            let Some(Blob { location, .. }) = blob else { continue };
            let layout = &self.topology().layout;
            if epoch.replace(layout.epoch) != Some(layout.epoch) {
                *domains = DriveDomains::of(layout);
            }
            recent.place(location.group(domains, |_| true), revision);
        }
    }
}
