//! What the sender's tasks share: the engine, the link, and the budgets of bytes under way.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kv::Kv;
use objects::Engine;
use prost::Message;
use runtime::Runtime;
use standby::{LinkError, SiteLink};
use tenancy::site::SiteRecord;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::tuning::Tuning;
use crate::wire;

/// The bodies under way in each budget, in KiB. A call holds its body twice while it is encoded.
const BUDGET_KIB: u32 = 32 << 10;
/// What a call without bodies counts as, in KiB.
const CALL_MIN_KIB: u32 = 256;
const STRAIN_MAX: u32 = 16;
/// A call that is answered sooner shows that the line has room.
const QUICK_CALL: Duration = Duration::from_secs(3);

/// The handles of one site.
pub(crate) struct Handles {
    pub(crate) engine: Engine,
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) runtime: Runtime,
    pub(crate) tuning: Tuning,
    /// For the calls that carry slots, and for those of transfers, so that neither waits behind the other.
    slots: Semaphore,
    transfers: Semaphore,
    /// Each byte counts this many times. On a slow line, calls at once would all exceed their time limit.
    strain: AtomicU32,
}

/// The handles and the link, for one epoch and copy.
#[derive(Clone)]
pub(crate) struct Line {
    pub(crate) handles: Arc<Handles>,
    pub(crate) link: SiteLink,
    pub(crate) site: Arc<SiteRecord>,
}

/// The budget that pays for a call.
#[derive(Clone, Copy)]
pub(crate) enum Budget {
    Slots,
    Transfers,
}

impl Handles {
    pub(crate) fn new(engine: Engine, kv: Arc<dyn Kv>, runtime: Runtime, tuning: Tuning) -> Self {
        Self {
            engine,
            kv,
            runtime,
            tuning,
            slots: Semaphore::new(BUDGET_KIB as usize),
            transfers: Semaphore::new(BUDGET_KIB as usize),
            strain: AtomicU32::new(1),
        }
    }

    /// The monotonic clock.
    pub(crate) fn now(&self) -> Duration {
        self.runtime.clock.monotonic()
    }
}

impl Line {
    /// Waits until a call may read and carry `len_bytes`.
    pub(crate) async fn reserve(
        &self,
        budget: Budget,
        len_bytes: u64,
    ) -> Option<SemaphorePermit<'_>> {
        let handles = &*self.handles;
        let kib = u32::try_from(len_bytes >> 10).unwrap_or(BUDGET_KIB).max(CALL_MIN_KIB);
        let kib = kib.saturating_mul(handles.strain.load(Ordering::Relaxed)).min(BUDGET_KIB);
        let semaphore = match budget {
            Budget::Slots => &handles.slots,
            Budget::Transfers => &handles.transfers,
        };
        // The semaphores are never closed.
        semaphore.acquire_many(kib).await.ok()
    }

    pub(crate) async fn call<R: Message + Default>(
        &self,
        name: &str,
        call: impl Message,
    ) -> Result<R, LinkError> {
        let body = wire::encode(&call);
        drop(call);
        let began = self.handles.now();
        let reply = self.link.call(wire::PART, name, body).await;
        let is_quick = self.handles.now() < began + QUICK_CALL;
        // These wait for the standby's drives, and say nothing about the line.
        let may_be_slow = [wire::JOIN, wire::LOSSES].contains(&name);
        let strain = self.handles.strain.load(Ordering::Relaxed);
        let strain = match (&reply, is_quick) {
            (Ok(_), true) => strain - 1,
            (Err(LinkError::Unreachable(_)), false) if !may_be_slow => strain * 2,
            _ => strain,
        };
        self.handles.strain.store(strain.clamp(1, STRAIN_MAX), Ordering::Relaxed);
        wire::decode(reply?).map_err(LinkError::Part)
    }
}
