//! A semaphore that no single tenant can exhaust, for memory and places that requests hold at their clients' pace.
//!
//! A tenant holds at most three times the units that stay free. Alone it gets three quarters of all, a second tenant
//! three quarters of the rest, and so on; busy tenants converge on equal parts. Each tenant waits in its own queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use types::AccountId;

const HELD_PER_FREE: usize = 3;

/// The party that a [`FairPermit`] counts against.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claimant {
    /// Background work and operators. They may take all units, and go first.
    #[default]
    Server,
    /// All callers without a key, who count as one tenant.
    Anonymous,
    /// The callers of one account.
    Tenant(AccountId),
}

/// See the module. Clones share the units.
#[derive(Clone, Debug)]
pub struct FairSemaphore(Arc<Mutex<State>>);

/// Units of a [`FairSemaphore`], released on drop.
#[derive(Debug)]
pub struct FairPermit {
    semaphore: FairSemaphore,
    claimant: Claimant,
    units: usize,
}

#[derive(Debug, Default)]
struct State {
    total: usize,
    free: usize,
    held: BTreeMap<Claimant, usize>,
    /// No queue is empty.
    queues: BTreeMap<Claimant, VecDeque<Waiter>>,
    last_ticket: u64,
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    units: usize,
    grant: oneshot::Sender<usize>,
}

impl FairSemaphore {
    /// With `total` free units.
    pub fn new(total: usize) -> Self {
        Self(Arc::new(Mutex::new(State { total, free: total, ..State::default() })))
    }

    /// The units that no permit holds.
    pub fn available(&self) -> usize {
        self.0.lock().free
    }

    /// The most units that one tenant can hold.
    pub fn tenant_share(&self) -> usize {
        share_of(self.0.lock().total)
    }

    /// The length of the claimant's queue.
    pub fn waiting(&self, claimant: Claimant) -> usize {
        self.0.lock().queues.get(&claimant).map_or(0, VecDeque::len)
    }

    /// Waits for `units`. Dropping the future leaves the queue.
    ///
    /// While a quarter of all units is free, a tenant that holds none never waits: if it asks for more than its share,
    /// it proceeds with its share.
    pub async fn acquire(&self, claimant: Claimant, units: usize) -> FairPermit {
        let mut queued = {
            let mut state = self.0.lock();
            let is_behind =
                [claimant, Claimant::Server].iter().any(|it| state.queues.contains_key(it));
            if let Some(charge) = state.charge(claimant, units).filter(|it| *it == 0 || !is_behind)
            {
                state.take(claimant, charge);
                return self.permit(claimant, charge);
            }
            state.last_ticket += 1;
            let (ticket, (grant, granted)) = (state.last_ticket, oneshot::channel());
            state.queues.entry(claimant).or_default().push_back(Waiter { ticket, units, grant });
            QueuedClaim { semaphore: self, claimant, ticket, granted }
        };
        let charge = (&mut queued.granted)
            .await
            .expect("only its own drop removes a waiter without a grant");
        self.permit(claimant, charge)
    }

    /// Takes `units` for the server, if no claim waits and `kept_free` units stay free.
    pub fn try_spare(&self, units: usize, kept_free: usize) -> Option<FairPermit> {
        let mut state = self.0.lock();
        (state.queues.is_empty() && state.free >= units.saturating_add(kept_free)).then(|| {
            state.take(Claimant::Server, units);
            self.permit(Claimant::Server, units)
        })
    }

    fn permit(&self, claimant: Claimant, units: usize) -> FairPermit {
        FairPermit { semaphore: self.clone(), claimant, units }
    }
}

impl FairPermit {
    /// Releases all but `units`.
    pub fn shrink(&mut self, units: usize) {
        if units < self.units {
            self.semaphore.0.lock().release(self.claimant, self.units - units);
            self.units = units;
        }
    }

    /// Takes over the units of `other`.
    ///
    /// # Panics
    /// If `other` has another semaphore or claimant.
    pub fn merge(&mut self, mut other: Self) {
        assert!(
            Arc::ptr_eq(&self.semaphore.0, &other.semaphore.0) && self.claimant == other.claimant
        );
        self.units += std::mem::take(&mut other.units);
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

fn share_of(units: usize) -> usize {
    (units - units.div_ceil(HELD_PER_FREE + 1)).max(1)
}

impl State {
    fn held_by(&self, claimant: Claimant) -> usize {
        self.held.get(&claimant).copied().unwrap_or(0)
    }

    /// The units that a claim takes now; `None` if it must wait.
    fn charge(&self, claimant: Claimant, units: usize) -> Option<usize> {
        let (held, rest) = (self.held_by(claimant), self.free.checked_sub(units));
        if claimant == Claimant::Server || units == 0 {
            return rest.map(|_| units);
        }
        if held == 0 && self.free >= self.total.div_ceil(HELD_PER_FREE + 1).max(1) {
            return Some(units.min(share_of(self.free)));
        }
        (rest?.saturating_mul(HELD_PER_FREE) >= held + units || held == 0).then_some(units)
    }

    fn take(&mut self, claimant: Claimant, units: usize) {
        self.free -= units;
        self.set_held(claimant, self.held_by(claimant) + units);
    }

    fn set_held(&mut self, claimant: Claimant, units: usize) {
        match units {
            0 => self.held.remove(&claimant),
            _ => self.held.insert(claimant, units),
        };
    }

    /// Frees `units`, and grants every claim that then fits.
    fn release(&mut self, claimant: Claimant, units: usize) {
        self.free += units;
        self.set_held(claimant, self.held_by(claimant) - units);
        while let Some((next, ticket, charge)) = self.next_grant() {
            if self.dequeue(next, ticket).is_some_and(|waiter| waiter.grant.send(charge).is_ok()) {
                self.take(next, charge);
            }
        }
    }

    /// The claimant, ticket and charge of the next grant: the server's, or else that of the tenant that holds least.
    fn next_grant(&self) -> Option<(Claimant, u64, usize)> {
        let server_waits = self.queues.contains_key(&Claimant::Server);
        let queues = self.queues.iter().filter(|(it, _)| !server_waits || **it == Claimant::Server);
        let ready = queues.filter_map(|(claimant, queue)| {
            let first = queue.front()?;
            Some((*claimant, first.ticket, self.charge(*claimant, first.units)?))
        });
        ready.min_by_key(|(claimant, ticket, _)| (self.held_by(*claimant), *ticket))
    }

    fn dequeue(&mut self, claimant: Claimant, ticket: u64) -> Option<Waiter> {
        let queue = self.queues.get_mut(&claimant)?;
        let waiter = queue.remove(queue.binary_search_by_key(&ticket, |it| it.ticket).ok()?);
        if queue.is_empty() {
            self.queues.remove(&claimant);
        }
        waiter
    }
}

/// On drop it leaves the queue, or returns a grant that it has not received.
struct QueuedClaim<'a> {
    semaphore: &'a FairSemaphore,
    claimant: Claimant,
    ticket: u64,
    granted: oneshot::Receiver<usize>,
}

impl Drop for QueuedClaim<'_> {
    fn drop(&mut self) {
        let mut state = self.semaphore.0.lock();
        state.dequeue(self.claimant, self.ticket);
        state.release(self.claimant, self.granted.try_recv().unwrap_or(0));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn tenant(number: u64) -> Claimant {
        Claimant::Tenant(AccountId::new(number).unwrap())
    }

    fn poll(claim: Pin<&mut impl Future<Output = FairPermit>>) -> Option<FairPermit> {
        match claim.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    fn take_all(semaphore: &FairSemaphore, claimant: Claimant) -> Vec<FairPermit> {
        std::iter::from_fn(|| poll(pin!(semaphore.acquire(claimant, 1)))).collect()
    }

    #[test]
    fn each_tenant_leaves_a_quarter_of_what_it_found() {
        let semaphore = FairSemaphore::new(64);
        let claimants = [tenant(1), Claimant::Anonymous, tenant(2), Claimant::Server];
        let held = claimants.map(|claimant| take_all(&semaphore, claimant));
        assert_eq!(held.map(|permits| permits.len()), [48, 12, 3, 1]);
        assert_eq!(semaphore.available(), 64);
    }

    #[test]
    fn a_stalled_tenant_and_its_queue_delay_no_claim_of_another() {
        let semaphore = FairSemaphore::new(64);
        let stalled = poll(pin!(semaphore.acquire(tenant(1), 1000))).unwrap();
        let mut behind = pin!(semaphore.acquire(tenant(1), 1000));
        assert!(poll(behind.as_mut()).is_none());
        assert_eq!(take_all(&semaphore, tenant(2)).len(), 12);
        assert_eq!(poll(pin!(semaphore.acquire(tenant(2), 1000))).unwrap().units, 12);
        drop(stalled);
        assert_eq!(poll(behind).unwrap().units, 48);
    }

    #[test]
    fn the_server_goes_first_and_abandoned_claims_lose_no_units() {
        let semaphore = FairSemaphore::new(8);
        let held = take_all(&semaphore, tenant(1));
        let mut repair = Box::pin(semaphore.acquire(Claimant::Server, 8));
        let mut request = Box::pin(semaphore.acquire(tenant(2), 1));
        assert!(poll(repair.as_mut()).is_none() && poll(request.as_mut()).is_none());
        drop(held);
        assert_eq!((semaphore.available(), semaphore.waiting(tenant(2))), (0, 1));
        drop(repair);
        assert_eq!(semaphore.available(), 7);
        drop(request);
        let state = semaphore.0.lock();
        assert_eq!((state.free, state.held.len(), state.queues.len()), (8, 0, 0));
    }
}
