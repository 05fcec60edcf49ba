//! `restore.json`: the newest restore that a machine of a cluster knows, and how far the machine has followed it. The
//! metadata directory and each drive have a copy. Not here: the protocol (`recovery`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use kv_raft::{ReplicaId, StoppedReplica};
use membership::nodes::RememberedTrust;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::{NodeId, UnixMillis};

use super::marker::{Engine, read_file, write_file};
use crate::home::RESTORE_NOTE;

const VERSION: u32 = 1;

/// A metadata store that several machines can share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SharedStore {
    /// Replicas of this history.
    History(String),
    /// A database, by its URL without the password.
    Url(String),
}

impl SharedStore {
    pub(crate) fn of(engine: &Engine) -> Option<Self> {
        match engine {
            Engine::Replicas(history) => Some(Self::History(history.to_string())),
            Engine::Outside(url) => Some(Self::Url(url.clone())),
            Engine::Single { .. } | Engine::BeginningAgain => None,
        }
    }

    pub(crate) fn engine(&self) -> anyhow::Result<Engine> {
        Ok(match self {
            Self::History(id) => Engine::Replicas(id.parse().map_err(anyhow::Error::msg)?),
            Self::Url(url) => Engine::Outside(url.clone()),
        })
    }
}

/// One run of `meta restore`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterRestore {
    /// One more than that of the last restore that its origin knew.
    pub(crate) generation: u64,
    /// Only breaks ties.
    pub(crate) made_at_ms: UnixMillis,
    /// The machine on which it ran.
    pub(crate) origin: NodeId,
    pub(crate) store: SharedStore,
    /// Set by the origin once the former store can commit nothing.
    pub(crate) is_active: bool,
    /// The URLs of the machines that belonged to the cluster at that time.
    pub(crate) machines: BTreeMap<NodeId, String>,
    /// Machines that the operator has declared lost.
    pub(crate) lost: BTreeSet<NodeId>,
    /// The former `/authority`, for a backup that is older than that record.
    pub(crate) authority: Option<String>,
    /// The newest keys and bans that the fenced machines remember.
    #[serde(default, skip_serializing_if = "RememberedTrust::is_empty")]
    pub(crate) trust: RememberedTrust,
}

impl ClusterRestore {
    /// The `machines` without those that only a machine with an old list takes for members.
    pub(crate) fn members(&self) -> BTreeMap<NodeId, String> {
        let mut members = self.machines.clone();
        members.retain(|id, _| *id == self.origin || !self.trust.has_shut_out(*id));
        members
    }

    pub(crate) fn id(&self) -> (u64, UnixMillis, NodeId) {
        (self.generation, self.made_at_ms, self.origin)
    }
}

/// What a machine has given up for a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerMetadata {
    pub(crate) stores: BTreeSet<SharedStore>,
    pub(crate) replicas: BTreeSet<FormerReplica>,
    pub(crate) authority: Option<String>,
}

impl FormerMetadata {
    /// Adds a replica of `store`, whose record is `/authority`.
    pub(crate) fn add(&mut self, store: SharedStore, replica: StoppedReplica) {
        // A joint membership needs a majority of its new set, and always ends in that set.
        let names = |set: &BTreeSet<ReplicaId>| set.iter().map(ToString::to_string).collect();
        let memberships = replica.memberships.iter();
        let voters = memberships
            .map(|(index, sets)| (*index, sets.last().map_or_else(BTreeSet::new, names)))
            .collect();
        self.replicas.insert(FormerReplica { store, id: replica.identity.id.to_string(), voters });
        // A key in plain text must not get into another file.
        let record =
            replica.record.and_then(|it| serde_json::from_slice::<serde_json::Value>(&it).ok());
        if let Some(record) = record.filter(|record| record.get("pem").is_none()) {
            self.authority = Some(record.to_string());
        }
    }
}

/// A replica that never votes again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FormerReplica {
    pub(crate) store: SharedStore,
    pub(crate) id: String,
    /// Sets of voters, each with its log index. The first one is committed.
    pub(crate) voters: Vec<(u64, BTreeSet<String>)>,
}

/// How far a machine has followed a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RestoreStage {
    /// It knows of the restore, and may still run its former replicas.
    Notified,
    /// It never opens its former store again.
    Fenced,
    /// It uses the restored store.
    Applied,
}

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreNote {
    v: u32,
    /// Rises with each change; the copy with the highest one counts.
    serial: u64,
    pub(crate) node: NodeId,
    pub(crate) restore: ClusterRestore,
    pub(crate) stage: RestoreStage,
    pub(crate) former: FormerMetadata,
}

impl RestoreNote {
    /// The note of `node` that replaces `previous` when `restore` becomes known.
    pub(crate) fn after(previous: Option<&Self>, node: NodeId, restore: ClusterRestore) -> Self {
        // A restore that never became active leaves its fencing to the next one.
        let unfinished = previous.filter(|note| !note.restore.is_active);
        let mut former = unfinished.map(|note| note.former.clone()).unwrap_or_default();
        former.stores.extend(previous.map(|note| note.restore.store.clone()));
        let serial = previous.map_or(0, |note| note.serial);
        Self { v: VERSION, serial, node, restore, stage: RestoreStage::Notified, former }
    }

    /// Whether the restore ran on the machine of this note, and is still pending.
    pub(crate) fn waits_here(&self) -> bool {
        !self.restore.is_active && self.restore.origin == self.node
    }

    /// Greater for a later note of the same machine.
    pub(crate) fn order(&self) -> (u64, u64) {
        (self.restore.generation, self.serial)
    }

    /// The copy in `dir`.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = dir.join(RESTORE_NOTE);
        let Some(bytes) = read_file(disk, &path)? else { return Ok(None) };
        let damaged = || {
            format!("{} is damaged: remove it, and the other machines supply it", path.display())
        };
        let note: Self = serde_json::from_slice(&bytes).with_context(damaged)?;
        ensure!(
            note.v == VERSION,
            "{} has version {}: use a newer program",
            path.display(),
            note.v
        );
        Ok(Some(note))
    }

    /// The newest copy of `node` in `dirs`. Without a readable one, the first directory decides: the others are drives,
    /// which may have failed.
    pub(crate) fn newest(
        disk: &dyn Disk,
        dirs: &[PathBuf],
        node: NodeId,
    ) -> anyhow::Result<Option<Self>> {
        let copies = dirs.iter().filter_map(|dir| Self::read(disk, dir).ok().flatten());
        let own = copies.filter(|note| note.node == node);
        let newest = own.max_by_key(Self::order);
        match (newest, dirs.first()) {
            (None, Some(first)) => Ok(Self::read(disk, first)?.filter(|note| note.node == node)),
            (newest, _) => Ok(newest),
        }
    }

    /// Makes this note count before its earlier copies.
    pub(crate) fn count_change(&mut self) {
        self.serial += 1;
    }

    pub(crate) fn text(&self) -> String {
        // A structure of numbers and texts always has a JSON form.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Writes a copy into each of `dirs`, and fails if none is durable.
    pub(crate) fn write(&mut self, disk: &dyn Disk, dirs: &[PathBuf]) -> anyhow::Result<()> {
        self.count_change();
        let text = self.text();
        let failed = |dir: &PathBuf| {
            let error = write_file(disk, dir, RESTORE_NOTE, text.as_bytes()).err()?;
            Some(format!("cannot write {}: {error}", dir.join(RESTORE_NOTE).display()))
        };
        let errors: Vec<String> = dirs.iter().filter_map(failed).collect();
        ensure!(errors.len() < dirs.len(), "{}", errors.join("; "));
        errors.iter().for_each(|error| tracing::warn!("{error}"));
        Ok(())
    }
}
