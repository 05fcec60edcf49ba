//! The last use of each recorded key, collected in memory until a worker stores it.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use types::{AccessKeyId, UnixMillis};

use super::case::Case;
use super::{Gate, Requester};
use crate::CredentialKind;

/// A key's use is noted at most once in this time, so that requests do not share a lock.
const NOTE_INTERVAL_MS: u64 = 60_000;

/// One use of an access key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// The time of the request.
    pub at: UnixMillis,
    /// The service of its action, such as `s3`.
    pub service: String,
}

#[derive(Default)]
pub(super) struct KeyUses(Mutex<HashMap<AccessKeyId, KeyUse>>);

impl KeyUses {
    pub(super) fn note(&self, case: &Case, requester: Requester<'_>, action: &str) {
        let Some((principal, grants)) = requester.caller.principal().zip(case.grants.as_ref())
        else {
            return;
        };
        let at = requester.context.time;
        let is_due = at.0.abs_diff(grants.use_noted_at.load(Ordering::Relaxed)) >= NOTE_INTERVAL_MS;
        if is_due
            && matches!(principal.credential, CredentialKind::Recorded | CredentialKind::Chosen)
        {
            grants.use_noted_at.store(at.0, Ordering::Relaxed);
            let service = action.split(':').next().unwrap_or_default().to_owned();
            self.0.lock().insert(principal.access_key.clone(), KeyUse { at, service });
        }
    }
}

impl Gate {
    /// The uses that this process has noted and not yet stored.
    pub fn pending_key_uses(&self) -> HashMap<AccessKeyId, KeyUse> {
        self.key_uses.0.lock().clone()
    }

    /// Drops a use that is stored, unless a later one has replaced it.
    pub fn forget_key_use(&self, id: &AccessKeyId, stored: &KeyUse) {
        let mut uses = self.key_uses.0.lock();
        if uses.get(id) == Some(stored) {
            uses.remove(id);
        }
    }

    /// The use of a key that this process has noted and not yet stored.
    pub fn pending_key_use(&self, id: &AccessKeyId) -> Option<KeyUse> {
        self.key_uses.0.lock().get(id).cloned()
    }
}
