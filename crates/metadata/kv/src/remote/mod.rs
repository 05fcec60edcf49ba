//! The records that other nodes hold, for a process without any of its own.
//!
//! [`Client`] is a [`Kv`](crate::Kv) like every other; [`answer`] is at the other end of its lines, in a process that has
//! the records, in whichever engine. Each call has a line of its own and takes one round trip. A snapshot has one for as
//! long as it lives, and so has a watch. Not here: who may ask; whoever lays and takes lines has proved that.
//!
//! | file | what it is |
//! |---|---|
//! | `message.rs` | what is said |
//! | `answering.rs` | the process with the records |
//! | `calls.rs` | one call: which node is asked, and for how long |
//! | `client.rs`, `reader.rs`, `watcher.rs` | the process without: calls, snapshots, watches |
//!
//! **A node that does not answer** is no answer: the next one is asked, within the deadline of the call. Reads may be
//! repeated freely, and batches because they have ids. What may have arrived somewhere and has no answer at the deadline
//! is [`Outcome::Unknown`](crate::Outcome::Unknown), what surely did not is [`KvError::Unavailable`](crate::KvError::Unavailable).
//!
//! At most five machines hold replicas. The others use this client behind the same trait, and `kv_raft::Nearest` switches
//! when a replica arrives or leaves, so the code above `kv` is the same on every machine.

mod answering;
mod calls;
mod client;
mod message;
mod reader;
#[cfg(test)]
mod tests;
mod watcher;

use bytes::Bytes;
use types::limits;

use crate::KvError;
use crate::line::{Line, hear, say};
use message::{Answer, decode_answer};

pub use answering::answer;
pub use calls::RemoteOptions;
pub use client::Client;
pub use message::KEYS_MAX;

/// Longest question: a batch, or keys.
const QUESTION_MAX_BYTES: usize = types::limits::KV_BATCH_MAX_BYTES + (2 << 20);
/// Longest answer: as many of the longest values as are asked for at once, or a page of a watch.
const ANSWER_MAX_BYTES: usize = 80 << 20;

// What stands beside keys and values: their lengths, kinds and revisions.
const FIELDS_BYTES: usize = 64;
const _: () = assert!(
    limits::KV_BATCH_MAX_BYTES + limits::KV_BATCH_MAX_OPS * FIELDS_BYTES < QUESTION_MAX_BYTES
);
const _: () = assert!(KEYS_MAX * (limits::KV_KEY_MAX_BYTES + FIELDS_BYTES) < QUESTION_MAX_BYTES);
const _: () = assert!(KEYS_MAX * (limits::KV_VALUE_MAX_BYTES + FIELDS_BYTES) < ANSWER_MAX_BYTES);

/// The next answer over a line.
///
/// # Errors
/// Why there is none, for people.
async fn hear_answer(line: &mut dyn Line) -> Result<Result<Answer, KvError>, String> {
    let text = hear(line, ANSWER_MAX_BYTES).await?;
    decode_answer(text.ok_or_else(|| "the other end hung up without an answer".to_owned())?)
}

/// Asks over a line, and waits for the answer.
///
/// # Errors
/// Why there is none, for people. The question may have arrived.
async fn exchange(line: &mut dyn Line, question: Bytes) -> Result<Result<Answer, KvError>, String> {
    say(line, question).await?;
    hear_answer(line).await
}

/// Two nodes do not mean the same.
fn mismatched() -> KvError {
    KvError::Corrupt("a node answered something else about metadata than was asked".to_owned())
}
