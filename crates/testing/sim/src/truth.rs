//! What nobody in the cluster can know: the records as they are, the copies on all drives at the same moment, and which of
//! them a fault has destroyed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kv::memory::Memory;
use kv::{Key, KeyRange, Kv as _};
use net::ShardId;
use object_records::{BlobLocation, CopyPlace, Kind, Record as _, blob, kind_of};
use parking_lot::Mutex;
use types::{BlobId, DriveId, Token};

/// Copies that faults have destroyed, and not the cluster.
#[derive(Default)]
pub(crate) struct Harm(Mutex<State>);

#[derive(Default)]
struct State {
    copies: BTreeSet<(DriveId, ShardId)>,
    last: Option<Duration>,
}

impl Harm {
    pub(crate) fn has(&self, copy: (DriveId, ShardId)) -> bool {
        self.0.lock().copies.contains(&copy)
    }

    /// When something was destroyed last.
    pub(crate) fn last(&self) -> Option<Duration> {
        self.0.lock().last
    }

    pub(crate) fn add(&self, drive: DriveId, now: Duration, lost: impl Iterator<Item = ShardId>) {
        let mut state = self.0.lock();
        state.copies.extend(lost.map(|shard| (drive, shard)));
        state.last = Some(now);
    }
}

/// The records that matter here.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) blobs: BTreeMap<BlobId, BlobLocation>,
    /// Keys of garbage and of repair tasks.
    pub(crate) left: Vec<String>,
}

impl Records {
    /// As they are now.
    pub(crate) async fn read(store: &Memory) -> Self {
        let mut records = Self::default();
        let mut visit = |key: &[u8], value: &[u8], _| {
            match kind_of(key) {
                Some((_, Kind::Blob)) => {
                    let id = blob::parse_key(key).expect("the key of a blob");
                    let blob = blob::Blob::decode(value).expect("a blob");
                    records.blobs.insert(id, blob.location);
                }
                Some((_, kind @ (Kind::Garbage | Kind::Repair))) => {
                    records.left.push(format!("{kind:?} {}", key.escape_ascii()));
                }
                _ => {}
            }
            kv::Step::Next
        };
        let edge = |token| Key::data(Token(token), &[]).expect("a key");
        let range = KeyRange::new(edge(0), edge(u32::MAX).prefix_end()).expect("a range");
        let reader = store.snapshot().await.expect("a snapshot");
        reader.visit(&range, &mut visit).await.expect("a visit");
        records
    }
}

/// The copies that a record names.
pub(crate) fn copies(blob: &BlobLocation) -> impl Iterator<Item = (DriveId, ShardId)> + '_ {
    let shard = |c: &CopyPlace| ShardId { blob: blob.id, index: c.index, copy: c.copy };
    blob.copies.iter().map(move |copy| (copy.drive, shard(copy)))
}
