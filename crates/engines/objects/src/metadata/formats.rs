//! The gate of format 2: versions, locks, tags, settings and seals are stored only once every program of the cluster reads them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv::KvError;
use parking_lot::Mutex;

use crate::engine::Engine;
use crate::error::Failure;

/// A process that has seen format 1 reads the record again after this time.
const RECHECK: Duration = Duration::from_secs(2);

/// The format that this process has seen. It never falls.
#[derive(Default)]
pub(crate) struct SeenFormat {
    is_2: AtomicBool,
    is_3: AtomicBool,
    is_5: AtomicBool,
    /// The last read that found format 1, on the monotonic clock.
    read_at: Mutex<Option<Duration>>,
}

impl SeenFormat {
    /// Whether this process has seen format 2. Reads nothing.
    pub(crate) fn is_2(&self) -> bool {
        self.is_2.load(Ordering::Relaxed)
    }
}

/// Calls `read` only until it has found the format once.
async fn seen_or_read<Read: Future<Output = Result<bool, KvError>>>(
    seen: &AtomicBool,
    read: impl FnOnce() -> Read,
) -> Result<bool, KvError> {
    let is_reached = seen.load(Ordering::Relaxed) || read().await?;
    seen.fetch_or(is_reached, Ordering::Relaxed);
    Ok(is_reached)
}

impl Engine {
    /// Refuses `feature` unless the cluster uses format 2.
    ///
    /// # Errors
    /// [`Failure::NotFinalized`], or the store's error.
    #[runtime::boxed]
    pub async fn require_format_2(&self, feature: &'static str) -> Result<(), Failure> {
        let is_2 = self.inner.format.is_2() || self.read_format().await?;
        if is_2 { Ok(()) } else { Err(Failure::NotFinalized(feature)) }
    }

    /// Refuses `feature` unless the cluster uses format 3.
    ///
    /// # Errors
    /// [`Failure::NeedsFormat3`], or the store's error.
    #[runtime::boxed]
    pub async fn require_format_3(&self, feature: &'static str) -> Result<(), Failure> {
        let read = || tenancy::formats::is_format_3(&*self.inner.kv);
        let is_3 = seen_or_read(&self.inner.format.is_3, read).await?;
        if is_3 { Ok(()) } else { Err(Failure::NeedsFormat3(feature)) }
    }

    pub(crate) async fn has_format_5(&self) -> Result<bool, Failure> {
        let read = || tenancy::formats::is_format_5(&*self.inner.kv);
        Ok(seen_or_read(&self.inner.format.is_5, read).await?)
    }

    /// Whether the cluster uses format 2. A "no" may be two seconds old.
    pub(crate) async fn has_format_2(&self) -> Result<bool, Failure> {
        let seen = &self.inner.format;
        if seen.is_2() {
            return Ok(true);
        }
        let (now, read_at) = (self.inner.runtime.clock.monotonic(), *seen.read_at.lock());
        if read_at.is_some_and(|at| now.saturating_sub(at) < RECHECK) {
            return Ok(false);
        }
        self.read_format().await
    }

    async fn read_format(&self) -> Result<bool, Failure> {
        let (seen, began) = (&self.inner.format, self.inner.runtime.clock.monotonic());
        let is_2 = tenancy::formats::is_format_2(&*self.inner.kv).await?;
        seen.is_2.fetch_or(is_2, Ordering::Relaxed);
        *seen.read_at.lock() = Some(began);
        Ok(is_2)
    }
}
