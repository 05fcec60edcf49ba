//! Snapshots between the library and the transport: made and taken in chunk by chunk, so that however large one is,
//! only a few chunks are in memory.

use std::io;

use kv::KvError;
use tokio::sync::mpsc;

use super::machine::{MachineHandle, SnapshotData};
use super::transport::Chunks;

/// Chunks that wait between sender and receiver.
const AHEAD: usize = 4;

/// The chunks of a snapshot, made as they are taken.
pub(super) fn send(snapshot: SnapshotData) -> Chunks {
    let (chunks, taken) = mpsc::channel(AHEAD);
    tokio::spawn(async move {
        let SnapshotData::Pinned(pinned) = &snapshot else {
            let why = io::Error::other("a snapshot that has just arrived is not sent on");
            let _ = chunks.send(Err(why)).await;
            return;
        };
        let mut made = pinned.chunks();
        loop {
            let chunk = match made.next() {
                Ok(Some(chunk)) => Ok(chunk),
                Ok(None) => return,
                Err(error) => Err(io::Error::other(error)),
            };
            let is_last = chunk.is_err();
            // Who takes them has gone when this fails.
            if chunks.send(chunk).await.is_err() || is_last {
                return;
            }
        }
    });
    taken
}

/// Takes a snapshot in; it is durable, and not in use yet.
///
/// # Errors
/// When it ends early, does not verify, or cannot be stored; nothing is left of it then.
pub(super) async fn receive(
    machine: &MachineHandle,
    mut chunks: Chunks,
) -> Result<SnapshotData, KvError> {
    let mut receiving = machine.receive()?;
    while let Some(chunk) = chunks.recv().await {
        let chunk = chunk.map_err(|error| KvError::Unavailable(error.to_string()))?;
        if receiving.chunk(&chunk)? {
            return receiving.finish().map(SnapshotData::Staged);
        }
    }
    Err(KvError::Unavailable("the sender of a snapshot has stopped before its end".to_owned()))
}
