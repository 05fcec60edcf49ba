//! Parts for the authors of engines: the evaluation of batches, writer sessions with the
//! outcomes of their batches, the history that watchers read, and the queue in front. All in memory and free of
//! files and clocks; how any of it is stored is each engine's own.

mod demand;
mod group;
pub mod headroom;
mod history;
pub mod queue;
pub mod remote;
mod sessions;

pub use demand::{Demand, Done};
pub use group::{Base, Decided, Group, Refused};
pub use headroom::Headroom;
pub use history::{Change, History, HistoryWatcher};
pub use sessions::{Memo, Seen, SessionRecord, SessionTable, Sessions, WINDOW_SLOTS};

use crate::{Kv, KvError};

/// A page of a scan ends with the entry that reaches this many bytes of values.
pub const PAGE_BYTES: usize = 1 << 20;

/// What a closed store answers.
pub fn closed() -> KvError {
    KvError::Unavailable("the store is closed".to_owned())
}

/// An error that leaves a store half filled, with what is to be done about it.
pub fn begin_again(error: KvError, place: &str) -> KvError {
    let advice = format!("{place} holds only a part: remove it and begin again");
    match error {
        KvError::Unavailable(why) => KvError::Unavailable(format!("{why}; {advice}")),
        KvError::Full(why) => KvError::Full(format!("{why}; {advice}")),
        KvError::Corrupt(why) => KvError::Corrupt(format!("{why}; {advice}")),
        other => other,
    }
}

/// Ends every session that still lives.
pub async fn end_all_sessions(store: &impl Kv) -> Result<(), KvError> {
    for session in store.sessions().await? {
        if session.ended.is_none() {
            store.end_session(session.id).await?;
        }
    }
    Ok(())
}
