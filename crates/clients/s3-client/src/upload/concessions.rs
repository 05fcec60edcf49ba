//! The changes that make an upload acceptable to a target, and the client's memory of them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::S3Error;

/// A link runs for months, and its target may gain a feature meanwhile.
const MEMORY_SPAN: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Concession {
    /// Cloudflare R2 and Backblaze B2 have no tags.
    NoTags,
    /// Omits this storage class.
    NoClass(Vec<u8>),
    /// Omits checksums of this algorithm.
    NoChecksum(String),
    /// R2 wants all parts but the last of one length.
    EvenParts,
    /// Under object lock, AWS wants a digest ahead of each body. That costs a second read.
    DigestFirst,
}

impl Concession {
    /// Whether `refusal` will recur for other objects.
    pub(super) fn concerns_bucket(&self, refusal: &S3Error) -> bool {
        match self {
            Self::NoTags | Self::NoChecksum(_) => refusal.is_unsupported(),
            Self::NoClass(_) | Self::EvenParts | Self::DigestFirst => true,
        }
    }
}

/// Whether the target has computed another digest than the request declared.
pub(super) fn is_mismatch(error: &S3Error) -> bool {
    ["BadDigest", "InvalidDigest", "XAmzContentChecksumMismatch"].contains(&error.code())
}

/// The concessions that one bucket has needed, with the monotonic times at which they expire.
#[derive(Default)]
pub(crate) struct ConcessionMemory(Mutex<BTreeMap<Concession, Duration>>);

impl ConcessionMemory {
    pub(super) fn recall(&self, now: Duration) -> Vec<Concession> {
        let mut all = self.0.lock();
        all.retain(|_, until| now < *until);
        all.keys().cloned().collect()
    }

    pub(super) fn remember(&self, concession: Concession, now: Duration) {
        self.0.lock().insert(concession, now + MEMORY_SPAN);
    }
}
