//! Counts the requests of this process in bounded memory.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tenancy::metering::{MeteredRequest, Payer, RequestMeter, Resource};

use crate::model::Traffic;

/// Threads count in different stripes, so that one busy bucket is no contended lock.
const STRIPES: usize = 8;
/// Further resources between two flushes count for their tenant as a whole.
pub(crate) const RESOURCES_MAX: usize = 20_000;

#[derive(Default)]
pub(crate) struct Meter([Stripe; STRIPES]);

#[derive(Default)]
#[repr(align(128))]
struct Stripe(Mutex<Counts>);

#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) machine: Traffic,
    pub(crate) payers: HashMap<Payer, Traffic>,
}

impl Counts {
    pub(crate) fn add(&mut self, payer: &Payer, traffic: Traffic) {
        if let Some(counted) = self.payers.get_mut(payer) {
            *counted += traffic;
            return;
        }
        let has_room = self.payers.len() < RESOURCES_MAX;
        let resource = if has_room { payer.resource.clone() } else { Resource::Tenant };
        *self.payers.entry(Payer { tenant: payer.tenant, resource }).or_default() += traffic;
    }
}

impl Meter {
    /// The counts since the last call.
    pub(crate) fn take(&self) -> Counts {
        let mut all = Counts::default();
        for stripe in &self.0 {
            let counts = std::mem::take(&mut *stripe.0.lock());
            all.machine += counts.machine;
            for (payer, traffic) in counts.payers {
                *all.payers.entry(payer).or_default() += traffic;
            }
        }
        all
    }
}

impl RequestMeter for Meter {
    fn count(&self, request: &MeteredRequest<'_>) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static STRIPE: usize = THREADS.fetch_add(1, Ordering::Relaxed) % STRIPES);
        let traffic = Traffic {
            reads: u64::from(!request.is_write) * (1 + request.extra_requests),
            writes: u64::from(request.is_write) * (1 + request.extra_requests),
            client_errors: matches!(request.status, Some(400..500)).into(),
            server_errors: matches!(request.status, Some(500..)).into(),
            bytes_in: request.bytes_in,
            bytes_out: request.bytes_out,
        };
        let mut counts = self.0[STRIPE.with(|stripe| *stripe)].0.lock();
        counts.machine += traffic;
        if let Some(payer) = request.payer {
            counts.add(payer, traffic);
        }
    }
}
