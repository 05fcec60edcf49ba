//! Lets the writes of one key take turns.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

const TURNS_KEPT_MAX: usize = 256;

/// The feed orders the entries of a key, but a scan runs at the same time. Without turns it could send a version
/// after the removal of that version.
#[derive(Default)]
pub(crate) struct KeyTurns(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl KeyTurns {
    pub(crate) async fn take(&self, key: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.0.lock();
            if turns.len() > TURNS_KEPT_MAX {
                turns.retain(|_, turn| turn.strong_count() > 0);
            }
            let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(key.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }
}
