//! Wishes for a sweep, a pass over all records that finds missing copies: a node whose drives were away asks for one, at
//! `/sweep`, and whichever node looks after the cluster's data hears of it.

use kv::control::{self, ControlKind};
use kv::{Batch, KvError};
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

use crate::records::{self, Records};

const KIND: ControlKind = control::SWEEP;

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    asked_at_ms: UnixMillis,
}

/// Asks for a sweep.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn ask(records: &Records) -> Result<(), KvError> {
    let stored = Stored { v: control::FORMAT_VERSION, asked_at_ms: records.now() };
    let mut batch = Batch::default();
    batch.put(records::key(KIND)?, control::encode(&stored)?);
    records.commit(batch).await.map(drop)
}

/// When one was asked for last: rises each time.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn last(records: &Records) -> Result<Option<Revision>, KvError> {
    Ok(records.find::<Stored>(&records::key(KIND)?).await?.map(|(_, revision)| revision))
}
