//! Services, admission, joining, renewal and the end of a listener, over every transport. Nothing leaves the loopback
//! interface.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use net::{
    Admits, Answer, Authority, Call, Fingerprint, Identity, Join, KeyRule, Link, LinkError,
    Listener, Members, Message, NodeAddress, Refusal, ServeLimits, Server, Service, Tls, Transport,
};
use runtime::{Clock, RealClock, SimClock};
use tokio::sync::Notify;
use types::NodeId;

const CALLER: NodeId = NodeId::new(1);
const NODE: NodeId = NodeId::new(2);
const DAY: Duration = Duration::from_secs(86_400);

fn clock() -> Arc<dyn Clock> {
    Arc::new(RealClock::new())
}

/// A node of a cluster, and who calls it.
struct Pair {
    transport: Transport,
    authority: Authority,
    /// By which certificates are judged.
    time: Arc<SimClock>,
    caller: Tls,
    node: Tls,
}

impl Pair {
    fn new(transport: Transport) -> Self {
        let authority = Authority::create("c1").expect("made");
        let time = Arc::new(SimClock::default());
        let tls = |node| identity(&authority, node, &time).tls(time.clone()).expect("usable");
        let (caller, node) = (tls(CALLER), tls(NODE));
        Self { transport, authority, time, caller, node }
    }

    async fn serve(&self, server: Server) -> Listener {
        self.serve_by(clock(), server).await
    }

    async fn serve_by(&self, clock: Arc<dyn Clock>, server: Server) -> Listener {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Listener::bind(address, &self.node, clock, Arc::new(server)).await.expect("listening")
    }

    fn address(&self, listener: &Listener) -> NodeAddress {
        let (host, port) = ("127.0.0.1".to_owned(), listener.address().port());
        NodeAddress { transport: self.transport, host, port }
    }

    fn link(&self, to: &NodeAddress, service: Service) -> Arc<dyn Link> {
        net::link(to.clone(), NODE, service, &self.caller, clock()).expect("a link")
    }
}

fn identity(authority: &Authority, node: NodeId, time: &SimClock) -> Identity {
    authority.issue(node, DAY, time.now()).expect("issued")
}

fn everybody() -> Admits {
    Arc::new(|_| true)
}

fn server(admits: Admits) -> Server {
    Server::new(ServeLimits::default(), admits)
}

async fn begin(link: &dyn Link, text: &str) -> Result<Box<dyn Call>, LinkError> {
    let mut call = link.open().await?;
    call.send(Message { pieces: vec![Bytes::copy_from_slice(text.as_bytes())] }).await?;
    Ok(call)
}

async fn ask(link: &dyn Link, text: &str) -> Result<String, LinkError> {
    let mut call = begin(link, text).await?;
    call.finish();
    let answer = call.receive().await?.ok_or(LinkError::Silent)?;
    Ok(String::from_utf8(answer.to_vec()).expect("text"))
}

/// Says its name, who calls, and what it hears.
struct Echo(&'static str);

#[async_trait::async_trait]
impl Answer for Echo {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        if let Ok(Some(text)) = call.receive().await {
            let name = Bytes::from(format!("{} to {}: ", self.0, peer.get()));
            let _ = call.send(Message { pieces: vec![name, text] }).await;
        }
    }
}

/// Answers when it is told to.
#[derive(Default)]
struct Slow {
    begun: Notify,
    go_on: Notify,
}

#[async_trait::async_trait]
impl Answer for Slow {
    async fn answer(&self, _: NodeId, mut call: Box<dyn Call>) {
        self.begun.notify_one();
        self.go_on.notified().await;
        let _ = call.send(Message { pieces: vec!["done".into()] }).await;
    }
}

async fn services_do_not_mix(transport: Transport) {
    let pair = Pair::new(transport);
    let server = server(everybody())
        .with(Service::Replicas, Arc::new(Echo("replicas")))
        .with(Service::Records, Arc::new(Echo("records")));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let (replicas, records) = (pair.link(&to, Service::Replicas), pair.link(&to, Service::Records));
    assert_eq!(ask(&*replicas, "a").await.as_deref(), Ok("replicas to 1: a"));
    assert_eq!(ask(&*records, "b").await.as_deref(), Ok("records to 1: b"));
    let missing = ask(&*pair.link(&to, Service::Cluster), "c").await;
    assert_eq!(missing, Err(LinkError::Refused(Refusal::NotServed)));
}

async fn a_busy_service_holds_up_no_other(transport: Transport) {
    let pair = Pair::new(transport);
    let slow = Arc::new(Slow::default());
    let limits = ServeLimits { calls_per_peer: 2, ..ServeLimits::default() };
    let server = Server::new(limits, everybody())
        .with(Service::Shards, slow.clone())
        .with(Service::Replicas, Arc::new(Echo("replicas")));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let shards = pair.link(&to, Service::Shards);
    let mut busy = Vec::new();
    for _ in 0..2 {
        busy.push(begin(&*shards, "").await.expect("begun"));
        slow.begun.notified().await;
    }
    let waiting = tokio::spawn(async move { ask(&*shards, "").await });
    let replicas = pair.link(&to, Service::Replicas);
    for _ in 0..10 {
        assert_eq!(ask(&*replicas, "a").await.as_deref(), Ok("replicas to 1: a"));
    }
    busy.clear();
    slow.begun.notified().await;
    slow.go_on.notify_one();
    assert_eq!(waiting.await.expect("ended").as_deref(), Ok("done"));
}

async fn who_is_banned_is_refused(transport: Transport) {
    let pair = Pair::new(transport);
    let (banned, time) = (Arc::new(AtomicBool::new(false)), Arc::new(SimClock::default()));
    let admits = {
        let banned = banned.clone();
        Arc::new(move |node| node != CALLER || !banned.load(Ordering::SeqCst))
    };
    let slow = Arc::new(Slow::default());
    let server = server(admits)
        .with(Service::Replicas, slow.clone())
        .with(Service::Records, Arc::new(Echo("records")));
    let listener = pair.serve_by(time.clone(), server).await;
    let to = pair.address(&listener);
    let mut standing = begin(&*pair.link(&to, Service::Replicas), "").await.expect("begun");
    slow.begun.notified().await;
    let records = pair.link(&to, Service::Records);
    assert_eq!(ask(&*records, "a").await.as_deref(), Ok("records to 1: a"));

    banned.store(true, Ordering::SeqCst);
    let refused = Err(LinkError::Refused(Refusal::Banned));
    assert_eq!(ask(&*records, "a").await, refused, "on the connection that is there");
    assert_eq!(ask(&*pair.link(&to, Service::Records), "a").await, refused, "on a new one");
    let passes = async {
        loop {
            time.advance(Duration::from_secs(1));
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        ended = standing.receive() => assert!(ended.is_err(), "{ended:?}"),
        () = passes => {}
    }
    banned.store(false, Ordering::SeqCst);
    assert_eq!(
        ask(&*pair.link(&to, Service::Records), "a").await.as_deref(),
        Ok("records to 1: a")
    );
}

/// Gives everybody who asks the certificate of the same node.
struct Gives {
    authority: Authority,
    time: Arc<SimClock>,
    asked: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl Join for Gives {
    async fn join(&self, mut call: Box<dyn Call>) {
        self.asked.fetch_add(1, Ordering::SeqCst);
        let Ok(Some(request)) = call.receive().await else { return };
        let request = std::str::from_utf8(&request).expect("text");
        let signed = self.authority.sign(request, CALLER, DAY, self.time.now());
        let signed = signed.unwrap_or_else(|error| error.to_string());
        let _ = call.send(Message { pieces: vec![signed.into()] }).await;
    }
}

async fn a_host_joins_by_the_fingerprint(transport: Transport) {
    let pair = Pair::new(transport);
    let asked = Arc::<AtomicUsize>::default();
    let authority = Authority::from_pem("c1", &pair.authority.to_pem()).expect("the same");
    let gives = Gives { authority, time: pair.time.clone(), asked: asked.clone() };
    let server = server(everybody())
        .with(Service::Cluster, Arc::new(Echo("cluster")))
        .with_join(Arc::new(gives));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let join = |fingerprint| net::join_link(to.clone(), fingerprint, pair.time.clone());

    let (key, request) = Identity::request().expect("made");
    let other = Authority::create("c1").expect("made").fingerprint().expect("one");
    for wrong in [other, Fingerprint([0; 32])] {
        let refused = ask(&*join(wrong).expect("a link"), &request).await;
        let refused = refused.expect_err("not that one").to_string();
        assert!(refused.contains("another cluster"), "{refused}");
    }
    assert_eq!(asked.load(Ordering::SeqCst), 0);

    let known = join(pair.authority.fingerprint().expect("one")).expect("a link");
    assert!(ask(&*known, &"a".repeat(1 << 20)).await.is_err(), "whoever is unknown says little");
    let signed = ask(&*known, &request).await.expect("a certificate");
    let joined = key.complete(&signed).expect("whole").tls(pair.time.clone()).expect("usable");
    let link = net::link(to.clone(), NODE, Service::Cluster, &joined, clock()).expect("a link");
    assert_eq!(ask(&*link, "here").await.as_deref(), Ok("cluster to 1: here"));
}

/// What a node knows whose only peer has the certificate of `tls`.
fn only_member(node: NodeId, tls: &Tls, are_current: bool) -> Members {
    let certificate_ends = [(node, Some(tls.validity().ends))].into();
    Members { certificate_ends, are_current, ..Members::default() }
}

async fn only_the_newest_certificate_counts_outside_its_dates(transport: Transport) {
    for days in [2000, -2000] {
        let pair = Pair::new(transport);
        let server = server(everybody()).with(Service::Records, Arc::new(Echo("records")));
        let listener = pair.serve(server).await;
        let to = pair.address(&listener);
        let answer = Ok("records to 1: a");
        pair.time.advance(DAY / 2);
        let newer = |node| identity(&pair.authority, node, &pair.time).tls(pair.time.clone());
        let newer_caller = newer(CALLER).expect("usable");
        let newer_node = newer(NODE).expect("usable");
        pair.time.jump_wall_ms(days * 86_400_000);
        pair.node.set_members(only_member(CALLER, &pair.caller, false));
        pair.caller.set_members(only_member(NODE, &pair.node, false));
        let standing = pair.link(&to, Service::Records);
        assert_eq!(ask(&*standing, "a").await.as_deref(), answer);

        let foreign = identity(&Authority::create("c1").expect("made"), CALLER, &pair.time);
        let foreign = foreign.tls(pair.time.clone()).expect("usable");
        let foreign = net::link(to.clone(), NODE, Service::Records, &foreign, clock());
        assert!(ask(&*foreign.expect("a link"), "a").await.is_err(), "another authority");

        pair.node.set_members(only_member(CALLER, &newer_caller, true));
        assert!(ask(&*standing, "a").await.is_err(), "the metadata knows better than the memory");
        let refused = ask(&*pair.link(&to, Service::Records), "a").await;
        assert_eq!(refused, Err(LinkError::Refused(Refusal::Outdated)));

        pair.caller.set_members(only_member(NODE, &newer_node, true));
        let replaced = ask(&*pair.link(&to, Service::Records), "a").await.expect_err("the node's");
        assert!(replaced.to_string().contains("a newer one has replaced it"), "{replaced}");
    }
}

async fn a_certificate_is_renewed_beneath_connections(transport: Transport) {
    let pair = Pair::new(transport);
    let server = server(everybody()).with(Service::Records, Arc::new(Echo("records")));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let answer = Ok("records to 1: a");
    let standing = pair.link(&to, Service::Records);
    assert_eq!(ask(&*standing, "a").await.as_deref(), answer);

    pair.time.advance(2 * DAY);
    let expired = ask(&*pair.link(&to, Service::Records), "a").await.expect_err("the node's");
    assert!(expired.to_string().contains("expired"), "{expired}");
    let renewed = |node| identity(&pair.authority, node, &pair.time);
    assert!(pair.node.renew(&renewed(CALLER)).is_err(), "another node's");
    pair.node.renew(&renewed(NODE)).expect("renewed");
    let expired = ask(&*pair.link(&to, Service::Records), "a").await.expect_err("the caller's");
    assert!(expired.to_string().contains("xpired"), "{expired}");
    pair.caller.renew(&renewed(CALLER)).expect("renewed");
    assert_eq!(ask(&*pair.link(&to, Service::Records), "a").await.as_deref(), answer);
    assert_eq!(ask(&*standing, "a").await.as_deref(), answer);
}

/// What a node knows whose only peer has recorded the key of `identity`.
fn recorded(identity: &Identity, key_rule: KeyRule) -> Members {
    Members {
        certificate_ends: [(identity.node(), None)].into(),
        keys: [(identity.node(), identity.key())].into(),
        key_rule,
        are_current: true,
    }
}

impl Pair {
    /// Whether the node answers a new connection of `caller`, which knows the node by its `key`.
    async fn admits(&self, to: &NodeAddress, key: &Identity, caller: &Identity) -> bool {
        let tls = caller.tls(self.time.clone()).expect("usable");
        tls.set_members(recorded(key, KeyRule::Exclusive));
        let link = net::link(to.clone(), NODE, Service::Records, &tls, clock()).expect("a link");
        ask(&*link, "a").await.is_ok()
    }
}

async fn a_member_is_known_by_its_key_and_not_by_the_authority(transport: Transport) {
    let pair = Pair::new(transport);
    let now = pair.time.now();
    let own = identity(&pair.authority, NODE, &pair.time);
    pair.node.renew(&own).expect("renewed");
    let server = server(everybody()).with(Service::Records, Arc::new(Echo("records")));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let member = identity(&pair.authority, CALLER, &pair.time);
    let successor = pair.authority.replace_key(&member, DAY, now).expect("issued");
    let forged = identity(&pair.authority, CALLER, &pair.time);
    let unrecorded = identity(&pair.authority, NodeId::new(9), &pair.time);
    for (rule, expected) in [
        (KeyRule::Advisory, [true, true, true, true]),
        (KeyRule::Binding, [true, true, false, true]),
        (KeyRule::Exclusive, [true, true, false, false]),
    ] {
        pair.node.set_members(recorded(&member, rule));
        let callers = [&member, &successor, &forged, &unrecorded];
        for (number, (caller, expected)) in callers.into_iter().zip(expected).enumerate() {
            assert_eq!(pair.admits(&to, &own, caller).await, expected, "{rule:?}, caller {number}");
        }
    }

    pair.node.set_members(recorded(&successor, KeyRule::Binding));
    let sibling = pair.authority.replace_key(&member, DAY, now).expect("issued");
    assert!(pair.admits(&to, &own, &successor).await);
    assert!(!pair.admits(&to, &own, &member).await, "the replaced key");
    assert!(!pair.admits(&to, &own, &sibling).await, "a key that the replaced one has signed");
}

async fn a_replaced_authority_admits_nobody(transport: Transport) {
    let pair = Pair::new(transport);
    let now = pair.time.now();
    let own = identity(&pair.authority, NODE, &pair.time);
    pair.node.renew(&own).expect("renewed");
    let server = server(everybody()).with(Service::Records, Arc::new(Echo("records")));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let member = identity(&pair.authority, CALLER, &pair.time);
    pair.node.set_members(recorded(&member, KeyRule::Binding));
    let mut newest = pair.authority.successor().expect("made");
    for _ in 0..4 {
        newest = newest.successor().expect("made");
    }
    let newcomer = identity(&newest, NodeId::new(8), &pair.time);
    assert!(pair.admits(&to, &own, &newcomer).await, "the node has missed five rotations");

    pair.node.renew(&newest.renew(&own, DAY, now).expect("issued")).expect("renewed");
    assert!(pair.admits(&to, &own, &newcomer).await);
    assert!(pair.admits(&to, &own, &member).await, "the member has missed the rotations");
    let thiefs = pair.authority.successor().expect("made");
    for stolen in [&pair.authority, &thiefs] {
        let forged = identity(stolen, NodeId::new(9), &pair.time);
        assert!(!pair.admits(&to, &own, &forged).await);
    }
}

async fn a_replaced_key_ends_no_call_and_begins_none(transport: Transport) {
    let pair = Pair::new(transport);
    let member = identity(&pair.authority, CALLER, &pair.time);
    pair.caller.renew(&member).expect("renewed");
    pair.node.set_members(recorded(&member, KeyRule::Exclusive));
    let slow = Arc::new(Slow::default());
    let time = Arc::new(SimClock::default());
    let server = server(everybody()).with(Service::Shards, slow.clone());
    let listener = pair.serve_by(time.clone(), server).await;
    let link = pair.link(&pair.address(&listener), Service::Shards);
    let mut transfer = begin(&*link, "").await.expect("begun");
    slow.begun.notified().await;

    let successor = pair.authority.replace_key(&member, DAY, pair.time.now()).expect("issued");
    pair.node.set_members(recorded(&successor, KeyRule::Exclusive));
    time.advance(Duration::from_secs(2));
    assert_eq!(ask(&*link, "").await, Err(LinkError::Refused(Refusal::UnknownKey)));
    slow.go_on.notify_one();
    assert_eq!(transfer.receive().await, Ok(Some("done".into())));

    // A thief of the key may have opened a call, and wait.
    pair.node.set_members(recorded(&member, KeyRule::Exclusive));
    let mut lingering = begin(&*link, "").await.expect("begun");
    slow.begun.notified().await;
    pair.node.set_members(recorded(&successor, KeyRule::Exclusive));
    let passing = async {
        loop {
            time.advance(Duration::from_secs(2));
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        ended = lingering.receive() => assert!(ended.is_err(), "{ended:?}"),
        () = passing => {}
    }
}

async fn a_server_with_another_key_gets_only_a_notice(transport: Transport) {
    let pair = Pair::new(transport);
    let shown = identity(&pair.authority, NODE, &pair.time);
    pair.node.renew(&shown).expect("renewed");
    let other = identity(&pair.authority, NODE, &pair.time);
    pair.caller.set_members(recorded(&other, KeyRule::Binding));
    let server = server(everybody())
        .with(Service::Keys, Arc::new(Echo("keys")))
        .with(Service::KeyNotices, Arc::new(Echo("notices")));
    let listener = pair.serve(server).await;
    let to = pair.address(&listener);
    let refused = ask(&*pair.link(&to, Service::Keys), "a").await.expect_err("its key");
    assert!(refused.to_string().contains("another key"), "{refused}");
    assert_eq!(*pair.caller.wrong_keys().borrow(), [(NODE, shown.key())].into());
    let notice = ask(&*pair.link(&to, Service::KeyNotices), "a").await;
    assert_eq!(notice.as_deref(), Ok("notices to 1: a"));

    pair.caller.set_members(recorded(&shown, KeyRule::Binding));
    assert!(pair.caller.wrong_keys().borrow().is_empty());
    assert_eq!(ask(&*pair.link(&to, Service::Keys), "a").await.as_deref(), Ok("keys to 1: a"));
}

async fn who_closes_lets_calls_end(transport: Transport) {
    let pair = Pair::new(transport);
    let slow = Arc::new(Slow::default());
    let serve = || {
        let server = server(everybody()).with(Service::Records, Arc::new(Echo("records")));
        pair.serve(server.with(Service::Replicas, slow.clone()))
    };
    let listener = serve().await;
    let to = pair.address(&listener);
    let mut call = begin(&*pair.link(&to, Service::Replicas), "").await.expect("begun");
    slow.begun.notified().await;
    let closing = tokio::spawn(listener.close(DAY));
    while ask(&*pair.link(&to, Service::Records), "a").await.is_ok() {}
    assert!(!closing.is_finished());
    slow.go_on.notify_one();
    assert_eq!(call.receive().await, Ok(Some("done".into())));
    assert!(closing.await.expect("closed"));

    let listener = serve().await;
    let link = pair.link(&pair.address(&listener), Service::Replicas);
    let mut call = begin(&*link, "").await.expect("begun");
    slow.begun.notified().await;
    assert!(!listener.close(Duration::from_millis(1)).await);
    assert!(call.receive().await.is_err());
}

macro_rules! over_each {
    ($($test:ident),* $(,)?) => {
        over_each!(grpc, net::Transport::Grpc, $($test),*);
        over_each!(quic, net::Transport::Quic, $($test),*);
    };
    ($name:ident, $transport:expr, $($test:ident),*) => {
        mod $name {
            $(
                #[tokio::test]
                async fn $test() {
                    super::$test($transport).await;
                }
            )*
        }
    };
}

over_each!(
    services_do_not_mix,
    a_busy_service_holds_up_no_other,
    who_is_banned_is_refused,
    a_host_joins_by_the_fingerprint,
    only_the_newest_certificate_counts_outside_its_dates,
    a_certificate_is_renewed_beneath_connections,
    a_member_is_known_by_its_key_and_not_by_the_authority,
    a_replaced_authority_admits_nobody,
    a_replaced_key_ends_no_call_and_begins_none,
    a_server_with_another_key_gets_only_a_notice,
    who_closes_lets_calls_end,
);
