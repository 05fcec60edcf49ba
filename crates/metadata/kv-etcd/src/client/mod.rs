//! A small client of etcd's API, version 3: unary calls with failover and deadlines, and the stream of a watch.
//!
//! It knows which failures leave it open whether a write was done ([`CallError::Lost`]), and never repeats a write
//! in that case: that is for those who can tell. Not here: keys and values of ours, and TLS.

mod messages;

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use kv::KvError;
use kv::engine::remote::AWAY_BACKOFF;
use parking_lot::Mutex;
use prost::Message;
use runtime::Clock;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, ConnectError, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::options::Credentials;

pub(super) use messages::*;

/// A ping goes out on every connection that often. Servers refuse more than one in five seconds.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// A connection whose ping is not answered for so long is dead.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that takes longer to accept a connection is passed over.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// One attempt at one member gets at least this long.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);
/// Longest answer that is read: a page of keys at their longest.
const ANSWER_MAX_BYTES: usize = 64 << 20;
/// What a server may send of one answer before it is taken.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// What it may send of all answers on one connection: as much as there can be, so that each is bounded by itself and
/// one that nobody takes, such as that of an idle watch, holds up no other.
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;

/// A call by the name of its method, and what goes each way.
pub(super) struct Method<Q, A> {
    path: &'static str,
    types: std::marker::PhantomData<fn(Q) -> A>,
}

const fn method<Q, A>(path: &'static str) -> Method<Q, A> {
    Method { path, types: std::marker::PhantomData }
}

/// A method that only tests call.
#[cfg(test)]
pub(super) const fn test_method<Q, A>(path: &'static str) -> Method<Q, A> {
    method(path)
}

/// Reads keys.
pub(super) const RANGE: Method<RangeRequest, RangeResponse> = method("/etcdserverpb.KV/Range");
/// A transaction.
pub(super) const TXN: Method<TxnRequest, TxnResponse> = method("/etcdserverpb.KV/Txn");
/// Writes one key.
pub(super) const PUT: Method<PutRequest, Empty> = method("/etcdserverpb.KV/Put");
/// Forgets history.
pub(super) const COMPACT: Method<CompactionRequest, Empty> = method("/etcdserverpb.KV/Compact");
/// Makes a lease.
pub(super) const LEASE_GRANT: Method<LeaseGrantRequest, Empty> =
    method("/etcdserverpb.Lease/LeaseGrant");
/// Ends a lease.
pub(super) const LEASE_REVOKE: Method<LeaseRevokeRequest, Empty> =
    method("/etcdserverpb.Lease/LeaseRevoke");
/// Figures of a member.
pub(super) const STATUS: Method<Empty, StatusResponse> = method("/etcdserverpb.Maintenance/Status");
/// The members.
pub(super) const MEMBER_LIST: Method<Empty, MemberListResponse> =
    method("/etcdserverpb.Cluster/MemberList");
const AUTHENTICATE: Method<AuthenticateRequest, AuthenticateResponse> =
    method("/etcdserverpb.Auth/Authenticate");
const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Why a call has no answer.
#[derive(Debug)]
pub(super) enum CallError {
    /// Nothing was done, and it may go better later.
    Away(String),
    /// It was sent, and nobody knows whether it was done.
    Lost(String),
    /// What is asked for lies before the history that is kept.
    Compacted,
    /// The quota is used up. A write may have been done all the same: a server that finds out only when it carries it
    /// out carries it out and then says so.
    NoSpace(String),
    /// Nothing was done: more operations or bytes than the server takes at once.
    TooBig(String),
    /// The answer is longer than is read.
    TooLong(String),
    /// Nothing was done, and no repetition helps.
    Refused(String),
    /// The server lacks what it had before.
    WentBack(KvError),
}

impl CallError {
    fn of(status: &Status, member: &str) -> Self {
        let text = format!("{member}: {}", status.message());
        let says = |what: &str| status.message().contains(what);
        match status.code() {
            _ if never_sent(status) => Self::Away(text),
            // Another member may do it. Servers have changed the code of these.
            _ if says("not supported for learner") || says("etcdserver: not leader") => {
                Self::Away(text)
            }
            Code::OutOfRange if says("decoded message length too large") => Self::TooLong(text),
            Code::OutOfRange if says("compacted") => Self::Compacted,
            Code::ResourceExhausted if says("database space exceeded") => Self::NoSpace(text),
            Code::ResourceExhausted if says("too many requests") => Self::Away(text),
            Code::ResourceExhausted if says("larger than max") => Self::TooBig(text),
            Code::InvalidArgument if says("request is too large") => Self::TooBig(text),
            Code::InvalidArgument if says("too many operations") => Self::TooBig(text),
            Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            // The alarm of a member whose data differ from the others'.
            | Code::DataLoss
            | Code::Unauthenticated => Self::Refused(text),
            _ => Self::Lost(text),
        }
    }

    /// Of a read, as the trait says it. Compacted is an expired snapshot here.
    pub(super) fn of_read(self) -> KvError {
        match self {
            Self::Away(why) | Self::Lost(why) | Self::TooBig(why) | Self::TooLong(why) => {
                KvError::Unavailable(why)
            }
            Self::Compacted => KvError::SnapshotExpired,
            Self::NoSpace(why) => full(&why),
            Self::Refused(why) => refused(&why),
            Self::WentBack(error) => error,
        }
    }
}

/// What to do about a used up quota.
pub(super) fn full(why: &str) -> KvError {
    KvError::Full(format!(
        "etcd's quota is used up ({why}): compact it, defragment every member, then disarm the alarm with `etcdctl \
         alarm disarm`; or raise --quota-backend-bytes, 8 GiB at most"
    ))
}

/// That etcd does not do what it must.
pub(super) fn refused(why: &str) -> KvError {
    KvError::Unavailable(format!(
        "etcd refuses ({why}): check the user, its role on the prefix, and the server's version (3.4 or newer)"
    ))
}

/// Whether no connection could be made, so that the server knows nothing of the call.
fn never_sent(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Whether a fresh token may help.
fn wants_token(status: &Status) -> bool {
    status.code() == Code::Unauthenticated
        || status.message().contains("user name is empty")
        // As servers say it that know the code, and as others pass it on.
        || status.message().contains("revision of auth store is old")
        || status.message().contains("revision in header is old")
}

/// What a connection is for: long answers to reads hold up no commit, and watches neither.
#[derive(Clone, Copy)]
enum Lane {
    Reads,
    Commits,
    Watches,
}

struct Member {
    address: String,
    reads: Channel,
    commits: Channel,
    watches: Channel,
}

impl Member {
    /// Connects when it is used.
    fn new(address: &str) -> Result<Self, KvError> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|e| KvError::Unavailable(format!("{address} is no address: {e}")))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let lane = || endpoint.connect_lazy();
        let address = address.to_owned();
        Ok(Self { address, reads: lane(), commits: lane(), watches: lane() })
    }

    fn grpc(&self, lane: Lane) -> Grpc<Channel> {
        let channel = match lane {
            Lane::Reads => &self.reads,
            Lane::Commits => &self.commits,
            Lane::Watches => &self.watches,
        };
        Grpc::new(channel.clone())
            .max_decoding_message_size(ANSWER_MAX_BYTES)
            .max_encoding_message_size(ANSWER_MAX_BYTES)
    }
}

/// The client. It connects when it is first used, and again whenever it must.
pub(super) struct Client {
    members: Vec<Member>,
    /// Index of the member that is asked first.
    preferred: AtomicUsize,
    credentials: Option<Credentials>,
    token: Mutex<Option<MetadataValue<Ascii>>>,
    clock: Arc<dyn Clock>,
    /// How long a read is tried for.
    deadline: Duration,
}

impl Client {
    /// A client of the members at these addresses, each `host:port`.
    pub(super) fn new(
        addresses: &[String],
        credentials: Option<Credentials>,
        deadline: Duration,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, KvError> {
        let members: Result<Vec<Member>, KvError> =
            addresses.iter().map(|address| Member::new(address)).collect();
        Ok(Self {
            members: members?,
            preferred: AtomicUsize::new(0),
            credentials,
            token: Mutex::default(),
            clock,
            deadline,
        })
    }

    /// Clock of all deadlines.
    pub(super) fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Calls what may be done twice: at every member in turn, until one answers or the deadline has passed.
    pub(super) async fn read<Q, A>(&self, method: &Method<Q, A>, ask: &Q) -> Result<A, CallError>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let may_repeat =
            |error: &CallError| matches!(error, CallError::Away(_) | CallError::Lost(_));
        self.repeat(Lane::Reads, method, ask, may_repeat).await
    }

    /// Calls what must not be repeated blindly: only members that cannot have done it are followed by another.
    pub(super) async fn write<Q, A>(&self, method: &Method<Q, A>, ask: &Q) -> Result<A, CallError>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        self.repeat(Lane::Commits, method, ask, |error| matches!(error, CallError::Away(_))).await
    }

    async fn repeat<Q, A>(
        &self,
        lane: Lane,
        method: &Method<Q, A>,
        ask: &Q,
        may_repeat: impl Fn(&CallError) -> bool,
    ) -> Result<A, CallError>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let end = self.clock.monotonic() + self.deadline;
        let mut backoff = AWAY_BACKOFF;
        loop {
            let mut last = None;
            for _ in 0..self.members.len() {
                let error = match self.at_one(lane, end, method, ask).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => error,
                };
                if !may_repeat(&error) {
                    return Err(error);
                }
                last = Some(error);
                if self.clock.monotonic() >= end {
                    break;
                }
            }
            if self.clock.monotonic() >= end {
                let none = || CallError::Away("no member of etcd is named".to_owned());
                return Err(last.unwrap_or_else(none));
            }
            let left = end.saturating_sub(self.clock.monotonic());
            self.clock.sleep(backoff.next_pause().min(left)).await;
        }
    }

    /// Calls the preferred member until `end` at the longest; when that fails as a member, the next is preferred.
    async fn at_one<Q, A>(
        &self,
        lane: Lane,
        end: Duration,
        method: &Method<Q, A>,
        ask: &Q,
    ) -> Result<A, CallError>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let index = self.preferred.load(Ordering::Relaxed);
        let Some(member) = self.members.get(index % self.members.len().max(1)) else {
            return Err(CallError::Away("no member of etcd is named".to_owned()));
        };
        if self.credentials.is_some() && self.token.lock().is_none() {
            self.authenticate(member, end).await?;
        }
        let mut token = self.token.lock().clone();
        let call = async |token| {
            let (grpc, limit) = (member.grpc(lane), self.limit(end));
            self.once(grpc, limit, method, ask, token).await
        };
        let mut answer = call(token).await;
        if self.credentials.is_some() && answer.as_ref().is_err_and(wants_token) {
            self.authenticate(member, end).await?;
            token = self.token.lock().clone();
            answer = call(token).await;
        }
        answer.map_err(|status| self.failed(index, &status, &member.address))
    }

    fn failed(&self, index: usize, status: &Status, address: &str) -> CallError {
        let error = CallError::of(status, address);
        if matches!(error, CallError::Away(_) | CallError::Lost(_)) {
            // Of several calls that fail at one member, one moves on.
            let next = (index + 1) % self.members.len().max(1);
            let (set, fetch) = (Ordering::Relaxed, Ordering::Relaxed);
            let _ = self.preferred.compare_exchange(index, next, set, fetch);
        }
        error
    }

    /// How long one attempt at one member may take when all must be over at `end`: so long that there is time for
    /// each member and one attempt more.
    fn limit(&self, end: Duration) -> Duration {
        let share = (self.deadline / (self.members.len() as u32 + 1)).max(ATTEMPT_MIN);
        share.min(end.saturating_sub(self.clock.monotonic()))
    }

    async fn once<Q, A>(
        &self,
        mut grpc: Grpc<Channel>,
        limit: Duration,
        method: &Method<Q, A>,
        ask: &Q,
        token: Option<MetadataValue<Ascii>>,
    ) -> Result<A, Status>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let mut request = Request::new(ask.clone());
        // Told to the server too, so that it does not begin what nobody waits for.
        request.set_timeout(limit);
        if let Some(token) = token {
            request.metadata_mut().insert("token", token);
        }
        let call = async {
            grpc.ready().await.map_err(|e| Status::from_error(Box::new(e)))?;
            let Some(path) = Uri::from_static(method.path).into_parts().path_and_query else {
                return Err(Status::internal("a method without a path"));
            };
            grpc.unary(request, path, ProstCodec::<Q, A>::default()).await
        };
        tokio::select! {
            answer = call => answer.map(tonic::Response::into_inner),
            () = self.clock.sleep(limit) => Err(Status::deadline_exceeded("no answer in time")),
        }
    }

    async fn authenticate(&self, member: &Member, end: Duration) -> Result<(), CallError> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        let ask = AuthenticateRequest {
            name: credentials.user.clone(),
            password: credentials.password.clone(),
        };
        let (grpc, limit) = (member.grpc(Lane::Reads), self.limit(end));
        let answer = self.once(grpc, limit, &AUTHENTICATE, &ask, None).await;
        let answer = answer.map_err(|status| match CallError::of(&status, &member.address) {
            // Whether a token was made does not matter.
            CallError::Lost(why) => CallError::Away(why),
            other => other,
        })?;
        let token = MetadataValue::try_from(answer.token.as_str())
            .map_err(|_| CallError::Refused("a token that is no text".to_owned()))?;
        *self.token.lock() = Some(token);
        Ok(())
    }

    /// Watches one key from a revision of etcd on. The stream ends when its member stops, or has no leader.
    pub(super) async fn watch(
        &self,
        key: bytes::Bytes,
        start_revision: i64,
    ) -> Result<Streaming<WatchResponse>, CallError> {
        let index = self.preferred.load(Ordering::Relaxed);
        let Some(member) = self.members.get(index % self.members.len().max(1)) else {
            return Err(CallError::Away("no member of etcd is named".to_owned()));
        };
        // Without fragments one answer holds a thousand versions, however long, and may be more than is read.
        let create = WatchCreateRequest { key, start_revision, fragment: true };
        let first = futures::stream::iter([WatchRequest { create: Some(create) }]);
        // The side of the client stays open: when it ends, so does the watch.
        let mut request = Request::new(first.chain(futures::stream::pending()));
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        if let Some(token) = self.token.lock().clone() {
            request.metadata_mut().insert("token", token);
        }
        let call = async {
            let mut grpc = member.grpc(Lane::Watches);
            grpc.ready().await.map_err(|e| Status::from_error(Box::new(e)))?;
            let Some(path) = Uri::from_static(WATCH).into_parts().path_and_query else {
                return Err(Status::internal("a method without a path"));
            };
            let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
            grpc.streaming(request, path, codec).await
        };
        let limit = self.limit(self.clock.monotonic() + self.deadline);
        let answer = tokio::select! {
            answer = call => answer.map(tonic::Response::into_inner),
            () = self.clock.sleep(limit) => Err(Status::deadline_exceeded("no answer in time")),
        };
        answer.map_err(|status| self.failed(index, &status, &member.address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(code: Code, message: &str) -> CallError {
        CallError::of(&Status::new(code, message), "m:1")
    }

    #[test]
    fn what_another_member_may_do_is_asked_of_it() {
        // Servers up to 3.5 say the first as unavailable, later ones as a failed precondition.
        for code in [Code::Unavailable, Code::FailedPrecondition] {
            let learner = error(code, "etcdserver: rpc not supported for learner");
            assert!(matches!(learner, CallError::Away(_)), "{learner:?}");
            let follower = error(code, "etcdserver: not leader");
            assert!(matches!(follower, CallError::Away(_)), "{follower:?}");
        }
        let other = error(Code::FailedPrecondition, "etcdserver: authentication is not enabled");
        assert!(matches!(other, CallError::Refused(_)), "{other:?}");
        let silent = error(Code::Unavailable, "etcdserver: request timed out");
        assert!(matches!(silent, CallError::Lost(_)), "{silent:?}");
    }

    #[test]
    fn a_token_that_is_too_old_is_made_anew() {
        let old = Status::new(Code::InvalidArgument, "etcdserver: revision of auth store is old");
        assert!(wants_token(&old));
        assert!(wants_token(&Status::unknown("auth: revision in header is old")));
        assert!(!wants_token(&Status::permission_denied("etcdserver: permission denied")));
    }
}
