//! The records of a cluster that `undercroft recover` has founded from a backup.
//!
//! It keeps its id, so that old drives belong to it. It forgets its machines, drives and certificate authority: the new
//! hardware may have any shape, and a former machine that turns up has a certificate which no member accepts.

use std::sync::Arc;

use kv::control::{self, ControlKind};
use kv::{Batch, Cursor, KeyRange, Kv, KvError, Write};
use object_records::Record as _;
use object_records::hold::{self, Hold};
use runtime::Runtime;
use types::{NodeId, Revision, UnixMillis};

use crate::records::{commit_alone, read_layout};

/// The id of the hold that keeps every shard until `meta reconcile`. Other holds have random ids.
pub const RECOVERY_HOLD: u64 = 1;
/// Among the machines that the search for shards awaits, this id stands for those that the operator has yet to join.
pub const STILL_TO_JOIN: NodeId = NodeId::new(0);

/// In the metadata directory: the backup from which this machine was recovered.
pub const RECOVERY_NOTE: &str = "recovered.json";

/// The last day of the year 9999: the hold must not end by itself.
const NEVER: UnixMillis = UnixMillis(253_402_214_400_000);
/// Fits the transactions of every store.
const DELETES_PER_BATCH: usize = 32;
/// The records that describe the former machines and their stores.
const OF_MACHINES: [ControlKind; 9] = [
    control::AUTHORITY,
    control::CLEAN_STOP,
    control::JOIN_TOKEN,
    control::LEASE_HOLDER,
    control::MOVED,
    control::MOVED_FROM,
    control::NODE,
    control::SCRUB,
    control::SHARES,
];

/// Removes the former machines and drives from restored records that no server uses yet, and places the hold.
///
/// # Errors
/// When the store fails.
#[runtime::boxed]
pub async fn forget_machines(kv: &Arc<dyn Kv>, runtime: &Runtime) -> anyhow::Result<()> {
    let mut former = Vec::new();
    for kind in OF_MACHINES {
        let mut records = Cursor::live(&**kv, KeyRange::prefix(&kind.prefix(&[])?));
        while let Some(entry) = records.next().await? {
            if control::kind_of(&entry.key) == Some(kind) {
                former.push(entry.key);
            }
        }
    }
    for keys in former.chunks(DELETES_PER_BATCH) {
        let mut batch = Batch::default();
        for key in keys {
            batch.write(Write::Delete(key.clone()));
        }
        commit_alone(kv.clone(), runtime.clone(), batch).await?;
    }

    let mut batch = Batch::default();
    if let Some((mut layout, revision)) = read_layout(&**kv).await? {
        for drive in layout.drives.clone() {
            layout = layout.without_drive(drive.id)?;
        }
        // A start ignores removed drives, and here each one that turns up is welcome.
        layout.removed.clear();
        control::put(&mut batch, control::LAYOUT.key(&[])?, Some(revision), &layout)?;
    }
    let hold = Hold {
        v: 1,
        revision: Revision(1),
        reason: "the recovery, until `meta reconcile`".to_owned(),
        created_at_ms: runtime.clock.now(),
        until_ms: NEVER,
        session: None,
    };
    batch.put(hold::key(RECOVERY_HOLD), hold.encode());
    commit_alone(kv.clone(), runtime.clone(), batch).await?;
    Ok(())
}

/// Whether the cluster was recovered, and has not been reconciled since.
///
/// # Errors
/// When the store does not answer.
#[runtime::boxed]
pub async fn is_recovering(kv: &dyn Kv) -> Result<bool, KvError> {
    Ok(kv.get(&hold::key(RECOVERY_HOLD)).await?.is_some())
}
