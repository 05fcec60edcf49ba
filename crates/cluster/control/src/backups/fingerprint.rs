//! Tells whether the records have changed in a way that is worth a backup.
//!
//! The revision cannot tell, because an idle cluster commits its housekeeping hourly.

use std::hash::Hasher as _;
use std::time::Duration;

use kv::control::{self, ControlKind};
use kv::{Cursor, Entry, Key, KeyRange, Kv, KvError};
use twox_hash::XxHash3_64;

const SNAPSHOT_LIFE: Duration = Duration::from_secs(24 * 3600);

/// The records that change without a client's or an operator's write. A kind that is missing here costs a needless
/// backup, but never loses one.
const HOUSEKEEPING: [ControlKind; 21] = [
    control::ACCESS_KEY_USE,
    control::ACCESS_PATTERN,
    control::CLEAN_STOP,
    control::HELD_BYTES,
    control::HOLD,
    control::KEYRING_COPY,
    control::LAST_BACKUP,
    control::LEASE_BEAT,
    control::LEASE_HOLDER,
    control::LIFECYCLE_SCAN,
    control::PINS,
    control::REBALANCE,
    control::REPAIR_NEWS,
    control::RETENTION_CLOCK,
    control::SCRUB,
    control::SHARES,
    control::SPACE,
    control::SWEEP,
    control::SWEEP_PASS,
    control::USAGE,
    control::USAGE_HISTORY,
];

/// The records at one revision.
pub(super) struct Fingerprint {
    /// Covers the keys, values and revisions of all records but those of housekeeping.
    pub(super) hash: u64,
    /// The bytes of all keys and values. A backup is slightly larger.
    pub(super) len_bytes: u64,
}

impl Fingerprint {
    /// Reads all records.
    pub(super) async fn of(kv: &dyn Kv) -> Result<Self, KvError> {
        let snapshot = kv.snapshot_for(SNAPSHOT_LIFE).await?;
        let mut hasher = XxHash3_64::new();
        let mut len_bytes = 0;
        for space in Key::spaces() {
            let mut entries = Cursor::new(&*snapshot, KeyRange::prefix(&space));
            while let Some(Entry { key, value, revision }) = entries.next().await? {
                len_bytes += (key.as_bytes().len() + value.len()) as u64;
                if !is_housekeeping(&key) {
                    hasher.write(&revision.0.to_be_bytes());
                    hasher.write(key.as_bytes());
                    hasher.write(&value);
                }
                // A local store answers without waiting, so nothing else would give up the thread.
                tokio::task::coop::consume_budget().await;
            }
        }
        Ok(Self { hash: hasher.finish(), len_bytes })
    }
}

fn is_housekeeping(key: &Key) -> bool {
    key.as_bytes().starts_with(b"/")
        && control::kind_of(key).is_some_and(|kind| HOUSEKEEPING.contains(&kind))
}
