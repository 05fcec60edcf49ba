//! Reads whole bodies into memory, within a budget: any client that reaches a listener can send one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body::Body;
use http_body_util::BodyExt as _;
use runtime::{Claimant, Clock, FairPermit, FairSemaphore};

const KIB: usize = 1024;

/// Memory that requests share. A request waits for its share, for a limited time.
#[derive(Clone)]
pub struct Budget {
    clock: Arc<dyn Clock>,
    /// In KiB.
    free: FairSemaphore,
    claimant: Claimant,
    wait: Duration,
}

/// No memory or no place became free in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many requests at once")]
pub struct Busy;

/// Part of a [`Budget`]; it is given back when this is dropped.
#[derive(Debug, Default)]
pub struct Share {
    permit: Option<FairPermit>,
    /// The size that was asked for. The permit of a very large request has less.
    kib: usize,
}

impl Budget {
    /// A budget of `bytes`, for which a request waits at most `wait`.
    pub fn new(bytes: usize, clock: Arc<dyn Clock>, wait: Duration) -> Self {
        Self {
            clock,
            free: FairSemaphore::new(bytes.div_ceil(KIB)),
            claimant: Claimant::Server,
            wait,
        }
    }

    /// The same memory, as far as `claimant` may hold it. Every request of a tenant goes through this.
    #[must_use]
    pub fn of(&self, claimant: Claimant) -> Self {
        Self { claimant, ..self.clone() }
    }

    /// So many bytes, as soon as there are.
    ///
    /// # Errors
    /// [`Busy`].
    pub async fn reserve(&self, bytes: usize) -> Result<Share, Busy> {
        let kib = bytes.div_ceil(KIB);
        let permit =
            runtime::timeout(&*self.clock, self.wait, self.free.acquire(self.claimant, kib));
        Ok(Share { permit: Some(permit.await.ok_or(Busy)?), kib })
    }
}

impl Share {
    /// Gives back what is more than so many bytes.
    pub fn shrink(&mut self, bytes: usize) {
        self.kib = self.kib.min(bytes.div_ceil(KIB));
        if let Some(permit) = &mut self.permit {
            permit.shrink(self.kib);
        }
    }

    /// Takes as much more of a budget as so many bytes need, up to a tenant's whole share.
    ///
    /// # Errors
    /// [`Busy`].
    pub async fn grow(&mut self, budget: &Budget, bytes: usize) -> Result<(), Busy> {
        let more = bytes.min(budget.free.tenant_share() * KIB).saturating_sub(self.bytes());
        if more > 0 {
            self.add(budget.reserve(more).await?);
        }
        Ok(())
    }

    /// Ties the share to `bytes`: the surplus returns now, and the rest when the bytes are dropped.
    pub fn attach(mut self, bytes: impl Into<Bytes>) -> Bytes {
        let bytes = bytes.into();
        self.shrink(bytes.len());
        Bytes::from_owner(Held { bytes, _memory: self })
    }

    fn bytes(&self) -> usize {
        self.kib * KIB
    }

    fn add(&mut self, more: Self) {
        self.kib += more.kib;
        match (&mut self.permit, more.permit) {
            (Some(have), Some(more)) => have.merge(more),
            (have, more) => *have = have.take().or(more),
        }
    }
}

/// Bytes that own their memory: hyper keeps the bytes longer than the body that yielded them.
struct Held {
    bytes: Bytes,
    _memory: Share,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Why a body is not there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// It is longer than it may be.
    #[error("the body is too long")]
    TooLong,
    /// The connection broke.
    #[error("the body broke off")]
    Broken,
    /// It took too long.
    #[error("the body did not arrive in time")]
    Late,
    /// It declares gzip and cannot be decoded.
    #[error("the body is not valid gzip")]
    Gzip,
    /// There is no memory for it.
    #[error(transparent)]
    Busy(#[from] Busy),
    /// Its tenant exceeds a rate limit.
    #[error(transparent)]
    OverRate(crate::OverRate),
}

/// Receives a whole body of at most `max_bytes` within `wait`, and gives it with the memory that it takes.
///
/// # Errors
/// [`BodyError`].
pub async fn receive<B>(
    body: B,
    max_bytes: usize,
    wait: Duration,
    budget: &Budget,
) -> Result<(Bytes, Share), BodyError>
where
    B: Body<Data = Bytes> + Send,
{
    // All at once where the length is known: those who have a part of what they need would wait for each other.
    let known = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if known > max_bytes {
        return Err(BodyError::TooLong);
    }
    let mut held = if known > 0 { budget.reserve(known).await? } else { Share::default() };
    let mut end = budget.clock.sleep(wait);
    let (mut body, mut whole) = (pin!(body), BytesMut::new());
    loop {
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame,
            () = &mut end => return Err(BodyError::Late),
        };
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|_| BodyError::Broken)?;
        let Ok(part) = frame.into_data() else { continue };
        let len = whole.len() + part.len();
        if len > max_bytes {
            return Err(BodyError::TooLong);
        }
        held.grow(budget, len).await?;
        if whole.is_empty() {
            whole = part.into();
        } else {
            whole.extend_from_slice(&part);
        }
    }
    Ok((whole.freeze(), held))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body::Frame;
    use http_body_util::StreamBody;
    use runtime::RealClock;

    use super::*;

    #[tokio::test]
    async fn bodies_take_memory_and_give_it_back() {
        let budget = Budget::new(4 * KIB, Arc::new(RealClock::new()), Duration::ZERO);
        let wait = Duration::from_secs(60);
        let part = || Ok::<_, Infallible>(Frame::data(Bytes::from(vec![7; 1000])));
        let body = |parts| StreamBody::new(futures::stream::iter((0..parts).map(move |_| part())));
        let (whole, held) = receive(body(3), 5000, wait, &budget).await.expect("it fits");
        assert_eq!((whole.len(), held.bytes()), (3000, 3 * KIB));
        let busy = receive(body(3), 5000, wait, &budget).await.err();
        assert_eq!(busy, Some(BodyError::Busy(Busy)));
        let sent = held.attach(vec![7; 1000]);
        assert_eq!(budget.free.available(), 3);
        drop(sent);
        assert!(receive(body(3), 5000, wait, &budget).await.is_ok());
        let long = receive(body(3), 2999, wait, &budget).await.err();
        assert_eq!(long, Some(BodyError::TooLong));
        assert_eq!(budget.free.available(), 4);
    }
}
