//! The carriers between machines, each test over every transport. Nothing leaves the loopback interface.

use crate::line::Line;
use crate::probe;
use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::{
    Authority, Deadlines, DriveState, Frame, Listener, LocalTransport, NodeAddress,
    RemoteTransport, RouteTable, Routes, ScrubBudget, ServeLimits, Server, Service, ShardError,
    ShardHeader, ShardId, ShardServer, ShardTransport, Tls, Transport,
};
use probe::{Mode, Probe};
use quinn::crypto::rustls::QuicClientConfig;
use runtime::disk::SimDisk;
use runtime::{Clock, RealClock, Runtime};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{CipherSuite, ClientConfig, RootCertStore};
use shards::{DRIVE_VERSION, Identity, Store, StoreOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt as _};
use types::limits::FRAME_BYTES;
use types::{BlobId, CopyId, DriveId, NodeId, SessionId};

const DRIVE: DriveId = DriveId::new(5);
const GATEWAY: NodeId = NodeId::new(1);
const DATA: NodeId = NodeId::new(2);
const DAY: Duration = Duration::from_secs(86_400);

fn clock() -> Arc<dyn Clock> {
    Arc::new(RealClock::new())
}

fn tls(authority: &Authority, node: NodeId) -> Tls {
    let clock = clock();
    authority.issue(node, DAY, clock.now()).expect("issued").tls(clock).expect("usable")
}

/// How large shards travel.
#[derive(Clone, Copy)]
enum Way {
    Direct,
    /// The server refuses direct connections, as version 0.4 does.
    Grpc,
    Quic,
}

/// A gateway and a data node of one cluster.
struct Pair {
    transport: Transport,
    gateway: Tls,
    data: Tls,
    /// Of the data node.
    pem: String,
    limits: ServeLimits,
}

impl Pair {
    fn new(way: Way) -> Self {
        let authority = Authority::create("c1").expect("made");
        let data = authority.issue(DATA, DAY, clock().now()).expect("issued");
        let pem = data.to_pem().to_string();
        let data = data.tls(clock()).expect("usable");
        let usual = ServeLimits::default();
        let (transport, limits) = match way {
            Way::Direct => (Transport::Grpc, usual),
            Way::Grpc => (Transport::Grpc, ServeLimits { direct_connections: 0, ..usual }),
            Way::Quic => (Transport::Quic, usual),
        };
        Self { transport, gateway: tls(&authority, GATEWAY), data, pem, limits }
    }

    async fn serve(&self, carrier: Arc<dyn ShardTransport>) -> Listener {
        self.serve_at(0, carrier).await
    }

    /// The port may still be held by a listener that was just dropped.
    async fn serve_at(&self, port: u16, carrier: Arc<dyn ShardTransport>) -> Listener {
        let limits = self.limits;
        let shards = Arc::new(ShardServer::new(carrier, clock(), limits));
        let server = Server::new(limits, Arc::new(|_| true)).with(Service::Shards, shards);
        let server = Arc::new(server);
        loop {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            match Listener::bind(address, &self.data, clock(), server.clone()).await {
                Ok(listener) => return listener,
                Err(error) if port != 0 => assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse),
                Err(error) => panic!("{error}"),
            }
            clock().sleep(Duration::from_millis(1)).await;
        }
    }

    fn carrier(&self, port: u16, deadlines: Deadlines) -> RemoteTransport {
        carrier(self.transport, port, &self.gateway, DATA, deadlines)
    }
}

fn carrier(
    transport: Transport,
    port: u16,
    tls: &Tls,
    to: NodeId,
    deadlines: Deadlines,
) -> RemoteTransport {
    let address = NodeAddress { transport, host: "127.0.0.1".to_owned(), port };
    let link = net::link(address, to, Service::Shards, tls, clock()).expect("a link");
    RemoteTransport::new(link, clock(), deadlines)
}

/// For what never comes.
fn short() -> Deadlines {
    let short = Duration::from_millis(50);
    Deadlines { status: short, ask: short, transfer: short, commit: short, work: short }
}

fn store() -> Arc<dyn ShardTransport> {
    let disk = Arc::new(SimDisk::new(128 << 20, 1));
    let identity = Identity {
        v: DRIVE_VERSION,
        cluster: "00".repeat(16),
        drive: DRIVE,
        node: DATA,
        created_at_ms: 0,
    };
    Store::format(disk.clone(), Path::new("/d"), &identity).expect("formatted");
    let options =
        StoreOptions { high_watermark: 1.0, min_free_bytes: 0, ..StoreOptions::default() };
    let store = Store::open(disk, Runtime::simulated(1), Path::new("/d"), options);
    Arc::new(LocalTransport::new(HashMap::from([(DRIVE, store.expect("opened"))])))
}

fn header(sequence: u64, frames: u64) -> ShardHeader {
    let id = ShardId {
        blob: BlobId { session: SessionId::new(1), sequence },
        index: 0,
        copy: CopyId::new(sequence),
    };
    let payload_len = frames * FRAME_BYTES as u64;
    let (data_shards, parity_shards, blob_len) = (1, 0, payload_len);
    ShardHeader { id, data_shards, parity_shards, blob_len, payload_len, home: 7 }
}

fn frames(header: &ShardHeader, numbers: std::ops::Range<u64>) -> Vec<Frame> {
    let payload = Bytes::from(vec![7; FRAME_BYTES]);
    numbers.map(|number| Frame::seal(&header.id, number, payload.clone())).collect()
}

async fn conforms(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    net::conformance::run(&carrier, DRIVE, DriveId::new(6)).await;
}

async fn write_whole(
    carrier: &dyn ShardTransport,
    drive: DriveId,
    header: ShardHeader,
) -> Result<(), ShardError> {
    let mut writer = carrier.create(drive, header).await?;
    writer.write(frames(&header, 0..header.frames())).await?;
    writer.commit().await
}

/// More bytes than a message holds, both ways; every third shard is for a drive that the node lacks.
async fn small_shards_in_bundles_each_get_their_own_answer(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let carrier = &pair.carrier(listener.address().port(), Deadlines::default());
    let one = async |sequence| {
        let (header, lacking) = (header(sequence, 1), DriveId::new(6));
        if sequence % 3 == 0 {
            let refused = write_whole(carrier, lacking, header).await;
            return assert_eq!(refused, Err(ShardError::Away(lacking)));
        }
        assert_eq!(write_whole(carrier, DRIVE, header).await, Ok(()));
        assert_eq!(carrier.read(DRIVE, header.id, 0, 1).await, Ok(frames(&header, 0..1)));
        assert_eq!(carrier.delete(DRIVE, header.id).await, Ok(true));
        assert_eq!(
            carrier.read(DRIVE, header.id, 0, 1).await,
            Err(ShardError::NotFound(header.id))
        );
    };
    futures::future::join_all((1..=120).map(one)).await;
}

async fn routes_conform(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let remote = Arc::new(pair.carrier(listener.address().port(), Deadlines::default()));
    let routes = Routes::new(Arc::new(LocalTransport::new(HashMap::new())));
    assert_eq!(routes.status(DRIVE).await.state, DriveState::Away);
    let (drives, nodes) = (HashMap::from([(DRIVE, DATA)]), HashMap::new());
    routes.replace(RouteTable { drives, nodes });
    assert_eq!(routes.status(DRIVE).await.state, DriveState::Away);
    let mut table = (*routes.table()).clone();
    table.nodes.insert(DATA, remote);
    routes.replace(table);
    net::conformance::run(&routes, DRIVE, DriveId::new(6)).await;
}

async fn strangers_are_refused(way: Way) {
    let pair = Pair::new(way);
    let probe = Arc::new(Probe::new(Mode::Answers));
    let listener = pair.serve(probe.clone()).await;
    let port = listener.address().port();
    let (id, away) = (header(1, 1).id, Err(ShardError::Away(DRIVE)));

    let other = tls(&Authority::create("c1").expect("made"), GATEWAY);
    let stranger = carrier(pair.transport, port, &other, DATA, Deadlines::default());
    assert_eq!(stranger.delete(DRIVE, id).await, away, "a certificate of another authority");
    let misled = carrier(pair.transport, port, &pair.gateway, NodeId::new(3), Deadlines::default());
    assert_eq!(misled.delete(DRIVE, id).await, away, "the node is not the one that was asked for");
    assert_eq!(probe.calls(), 0);

    let known = pair.carrier(port, Deadlines::default());
    assert_eq!(known.delete(DRIVE, id).await, Ok(true));
    assert_eq!(probe.calls(), 1);
}

/// A client that trusts the cluster's authority and shows nothing of its own.
fn nobody(pair: &Pair, protocol: &[u8]) -> ClientConfig {
    let mut certificates = CertificateDer::pem_slice_iter(pair.pem.as_bytes());
    let authority = certificates.nth(1).expect("the authority's").expect("a certificate");
    let mut roots = RootCertStore::empty();
    roots.add(authority).expect("an authority");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13]).expect("known");
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    config
}

async fn who_shows_no_certificate_is_refused(way: Way) {
    let pair = Pair::new(way);
    let probe = Arc::new(Probe::new(Mode::Answers));
    let listener = pair.serve(probe.clone()).await;
    let name = format!("{DATA}.node.undercroft");
    match pair.transport {
        Transport::Grpc => {
            let tls = tokio_rustls::TlsConnector::from(Arc::new(nobody(&pair, b"h2")));
            let tcp = tokio::net::TcpStream::connect(listener.address()).await.expect("connected");
            let name = name.try_into().expect("a name");
            let mut stream = tls.connect(name, tcp).await.expect("the client's half of it");
            let suite = stream.get_ref().1.negotiated_cipher_suite().map(|it| it.suite());
            assert_eq!(suite, Some(CipherSuite::TLS13_AES_128_GCM_SHA256));
            let refused = stream.read(&mut [0; 64]).await.expect_err("an alert").to_string();
            assert!(refused.contains("CertificateRequired"), "{refused}");
        }
        Transport::Quic => {
            let tls =
                QuicClientConfig::try_from(nobody(&pair, b"undercroft.Shards")).expect("usable");
            let config = quinn::ClientConfig::new(Arc::new(tls));
            let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().expect("an address"));
            let connecting =
                endpoint.expect("a socket").connect_with(config, listener.address(), &name);
            let connection = connecting.expect("begun").await.expect("the client's half of it");
            let refused = connection.closed().await.to_string();
            assert!(refused.contains("certificate"), "{refused}");
        }
    }
    assert_eq!(probe.calls(), 0);
}

async fn every_method_fails(carrier: &dyn ShardTransport) {
    let away = ShardError::Away(DRIVE);
    for frames in [1, 2] {
        assert_eq!(write_whole(carrier, DRIVE, header(2, frames)).await, Err(away.clone()));
    }
    let header = header(1, 16);
    assert_eq!(carrier.create(DRIVE, header).await.err(), Some(away.clone()));
    assert_eq!(carrier.read(DRIVE, header.id, 0, 1).await, Err(away.clone()));
    assert_eq!(carrier.header(DRIVE, header.id).await, Err(away.clone()));
    assert_eq!(carrier.delete(DRIVE, header.id).await, Err(away.clone()));
    assert_eq!(carrier.list(DRIVE, None, 1).await, Err(away.clone()));
    assert_eq!(carrier.presence(DRIVE, vec![header.id]).await, Err(away.clone()));
    let budget = ScrubBudget { bytes: 1, shards: 1 };
    assert_eq!(carrier.scrub(DRIVE, None, budget).await, Err(away.clone()));
    assert_eq!(carrier.compact(DRIVE, 1).await, Err(away));
    assert_eq!(carrier.status(DRIVE).await.state, DriveState::Away);
}

async fn a_silent_node_is_away(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(Arc::new(Probe::new(Mode::Silent))).await;
    every_method_fails(&pair.carrier(listener.address().port(), short())).await;
    // These do not even shake hands.
    let tcp = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = tcp.local_addr().expect("an address").port();
    let _udp = std::net::UdpSocket::bind(("127.0.0.1", port));
    every_method_fails(&pair.carrier(port, short())).await;
}

async fn a_cut_connection_commits_nothing(way: Way) {
    let pair = Pair::new(way);
    let store = store();
    let listener = pair.serve(store.clone()).await;
    let port = listener.address().port();
    let carrier = pair.carrier(port, Deadlines::default());
    let header = header(1, 40);
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    writer.write(frames(&header, 0..20)).await.expect("accepted");
    drop(listener);
    let rest = writer.write(frames(&header, 20..40)).await;
    let committed = writer.commit().await;
    assert_eq!(committed, Err(ShardError::Away(DRIVE)), "{rest:?}");

    let _listener = pair.serve_at(port, store).await;
    assert_eq!(carrier.header(DRIVE, header.id).await, Err(ShardError::NotFound(header.id)));
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    writer.write(frames(&header, 0..40)).await.expect("accepted");
    writer.commit().await.expect("committed");
    assert_eq!(carrier.read(DRIVE, header.id, 0, 40).await, Ok(frames(&header, 0..40)));
}

/// Writes without frames until that fails.
async fn failure_of(mut writer: Box<dyn net::ShardWriter>) -> ShardError {
    loop {
        match writer.write(Vec::new()).await {
            Ok(()) => clock().sleep(Duration::from_millis(10)).await,
            Err(error) => return error,
        }
    }
}

async fn a_write_without_frames_finds_that_its_shard_is_gone(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let port = listener.address().port();
    let carrier = pair.carrier(port, Deadlines::default());
    let header = header(1, 40);
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    writer.write(frames(&header, 0..20)).await.expect("accepted");
    drop(listener);
    let _listener = pair.serve_at(port, Arc::new(Probe::new(Mode::Full))).await;
    assert_eq!(failure_of(writer).await, ShardError::Away(DRIVE), "its node has restarted");

    let carrier = pair.carrier(port, Deadlines::default());
    let writer = carrier.create(DRIVE, header).await.expect("begun");
    let full = ShardError::Full { drive: DRIVE, available: 9 };
    assert_eq!(failure_of(writer).await, full, "its drive has given it up");
}

async fn a_lost_reply_is_no_success(way: Way) {
    let pair = Pair::new(way);
    let probe = Arc::new(Probe::new(Mode::Durable));
    let listener = pair.serve(probe.clone()).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    let header = header(1, 1);
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    writer.write(frames(&header, 0..1)).await.expect("accepted");
    let (committed, ()) = tokio::join!(writer.commit(), async {
        probe.durable().await;
        drop(listener);
    });
    assert_eq!(committed, Err(ShardError::Away(DRIVE)));
}

async fn who_does_not_take_holds_back_who_gives(way: Way) {
    const GIVEN_MAX_FRAMES: u64 = 256;
    let pair = Pair::new(way);
    let probe = Arc::new(Probe::new(Mode::Stuck));
    let listener = pair.serve(probe.clone()).await;
    let transfer = Duration::from_millis(200);
    let deadlines = Deadlines { transfer, ask: Duration::from_secs(60), ..Deadlines::default() };
    let carrier = pair.carrier(listener.address().port(), deadlines);
    let header = header(1, 2 * GIVEN_MAX_FRAMES);
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    let mut given = 0;
    while writer.write(frames(&header, given..given + 1)).await.is_ok() {
        given += 1;
        assert!(given < GIVEN_MAX_FRAMES, "nobody takes it, so it is piled up somewhere");
    }
}

async fn a_dropped_call_is_dropped_there_too(way: Way) {
    let pair = Pair::new(way);
    let probe = Arc::new(Probe::new(Mode::Silent));
    let listener = pair.serve(probe.clone()).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    let scrub = carrier.scrub(DRIVE, None, ScrubBudget { bytes: 1, shards: 1 });
    tokio::select! {
        _ = scrub => panic!("it never answers"),
        () = probe.begun() => {}
    }
    probe.dropped().await;
}

/// Reads from several drives end with the fastest; the others are dropped with their frames on the way.
async fn dropped_reads_leave_the_connection_alone(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    let (shard, other) = (header(1, 8), header(2, 1));
    let mut writer = carrier.create(DRIVE, shard).await.expect("begun");
    writer.write(frames(&shard, 0..8)).await.expect("accepted");
    writer.commit().await.expect("committed");
    let mut writer = carrier.create(DRIVE, other).await.expect("begun");
    for patience in 0..3000 {
        let polls = async {
            for _ in 0..patience % 12 {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            read = carrier.read(DRIVE, shard.id, 0, 8) => assert!(read.is_ok(), "{read:?}"),
            () = polls => {}
        }
    }
    writer.write(frames(&other, 0..1)).await.expect("the same connection");
    writer.commit().await.expect("committed");
}

async fn a_refusal_on_the_way_arrives(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(Arc::new(Probe::new(Mode::Full))).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    let header = header(1, 100_000);
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    let mut written = Ok(());
    let mut given = 0;
    while written.is_ok() && given < header.frames() {
        written = writer.write(frames(&header, given..given + 16)).await;
        given += 16;
    }
    assert_eq!(written, Err(ShardError::Full { drive: DRIVE, available: 9 }));
    let mut writer = carrier.create(DRIVE, header).await.expect("begun");
    let written = writer.write(frames(&header, 0..1)).await;
    let committed = writer.commit().await;
    let full = Err(ShardError::Full { drive: DRIVE, available: 9 });
    assert!(committed == full || written == full, "{written:?} {committed:?}");
}

async fn a_small_shard_is_sent_before_its_creation_is_acknowledged(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(Arc::new(Probe::new(Mode::Silent))).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    let header = header(1, 15);
    let mut writer = carrier.create(DRIVE, header).await.expect("no answer is needed");
    writer.write(frames(&header, 0..15)).await.expect("no answer is needed");
}

async fn a_refused_creation_is_reported_while_the_caller_has_all_frames(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let carrier = pair.carrier(listener.address().port(), Deadlines::default());
    let misuse = Err(ShardError::Misuse(header(1, 0).id));
    let unsound = |frames| ShardHeader { data_shards: 0, ..header(1, frames) };
    assert_eq!(carrier.create(DRIVE, unsound(16)).await.map(drop), misuse);
    for count in [2, 15] {
        let header = unsound(count);
        assert_eq!(write_whole(&carrier, DRIVE, header).await, misuse);
        let mut writer = carrier.create(DRIVE, header).await.expect("sent");
        assert_eq!(writer.write(frames(&header, 0..1)).await, misuse);
    }
}

async fn a_hanging_drive_does_not_keep_the_senders_buffers(way: Way) {
    let mut pair = Pair::new(way);
    pair.limits.stalled = Duration::from_millis(500);
    let listener = pair.serve(Arc::new(Probe::new(Mode::Stuck))).await;
    let deadlines = Deadlines { transfer: Duration::from_millis(100), ..Deadlines::default() };
    let carrier = pair.carrier(listener.address().port(), deadlines);
    let (held, released) = tokio::sync::oneshot::channel();
    let payload = Bytes::from_owner(Buffer { memory: vec![7; FRAME_BYTES], _held: held });
    let mut writer = carrier.create(DRIVE, header(1, 256)).await.expect("begun");
    let written = writer.write(vec![Frame { payload, checksum: 0 }; 256]).await;
    assert_eq!(written, Err(ShardError::Away(DRIVE)));
    drop(writer);
    assert!(runtime::timeout(&*clock(), Duration::from_secs(20), released).await.is_some());
}

/// Closes a channel when it is freed.
struct Buffer {
    memory: Vec<u8>,
    _held: tokio::sync::oneshot::Sender<()>,
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory
    }
}

#[tokio::test]
async fn large_shards_in_a_row_share_one_direct_connection() {
    let pair = Pair::new(Way::Direct);
    let listener = pair.serve(store()).await;
    let line = Line::to(listener.address(), None);
    let carrier = pair.carrier(line.port, Deadlines::default());
    for sequence in 1..=20 {
        let header = header(sequence, 20);
        write_whole(&carrier, DRIVE, header).await.expect("committed");
        assert_eq!(carrier.read(DRIVE, header.id, 0, 20).await, Ok(frames(&header, 0..20)));
    }
    // One is that of gRPC. A call may begin before the end of the previous one has arrived, and then takes another.
    assert!((2..=4).contains(&line.connections()), "{} connections", line.connections());
}

/// The shards need longer than a silent connection lives, and several times their deadline.
async fn a_busy_narrow_line_carries_its_shards(way: Way) {
    let pair = Pair::new(way);
    let listener = pair.serve(store()).await;
    let line = Line::to(listener.address(), Some(1_000_000));
    let limit = Duration::from_secs(4);
    let deadlines = Deadlines { transfer: limit, commit: limit, ..Deadlines::default() };
    let carrier = &pair.carrier(line.port, deadlines);
    let headers: Vec<_> = (1..=10).map(|sequence| header(sequence, 14)).collect();
    let writes = headers.iter().map(|header| write_whole(carrier, DRIVE, *header));
    assert_eq!(futures::future::join_all(writes).await, vec![Ok(()); 10]);
    let reads = headers.iter().map(|header| carrier.read(DRIVE, header.id, 0, 14));
    for (read, header) in futures::future::join_all(reads).await.into_iter().zip(&headers) {
        assert!(read == Ok(frames(header, 0..14)), "{:?}", read.err());
    }
    // Five are those of gRPC. Each further one would take a part of the line from Raft and gossip.
    assert!(line.connections() <= 9, "{} connections", line.connections());
}

#[tokio::test]
async fn a_server_ends_a_handshake_that_stalls_before_or_after_its_first_message() {
    let pair = Pair::new(Way::Direct);
    let listener = pair.serve(Arc::new(Probe::new(Mode::Answers))).await;
    let config = Arc::new(nobody(&pair, b"h2"));
    let name = "node.invalid".try_into().expect("a name");
    let mut client = rustls::ClientConnection::new(config, name).expect("a client");
    let mut hello = Vec::new();
    client.write_tls(&mut hello).expect("its first message");
    let answer_to = async |sent: &[u8]| {
        let mut tcp = tokio::net::TcpStream::connect(listener.address()).await.expect("connected");
        tcp.write_all(sent).await.expect("sent");
        let mut answer = Vec::new();
        let ended = tcp.read_to_end(&mut answer);
        let ended = runtime::timeout(&*clock(), Duration::from_secs(60), ended).await;
        ended.expect("the server ends it").expect("in order")
    };
    let (before, after) = tokio::join!(answer_to(&[]), answer_to(&hello));
    assert_eq!(before, 0);
    assert!(after > 100, "{after} bytes are an alert, not the server's part of a handshake");
}

#[tokio::test]
async fn a_server_drops_the_shard_of_a_silent_caller() {
    let pair = Pair::new(Way::Direct);
    let probe = Arc::new(Probe::new(Mode::Silent));
    let listener = pair.serve(probe.clone()).await;
    let line = Line::to(listener.address(), None);
    let carrier = pair.carrier(line.port, Deadlines { ask: DAY, ..Deadlines::default() });
    let _ = tokio::join!(carrier.create(DRIVE, header(1, 64)), async {
        probe.begun().await;
        line.fall_silent();
    });
    assert!(runtime::timeout(&*clock(), Duration::from_secs(60), probe.dropped()).await.is_some());
}

#[tokio::test]
async fn silence_ends_a_call_on_a_direct_connection_before_its_deadline() {
    let pair = Pair::new(Way::Direct);
    let probe = Arc::new(Probe::new(Mode::Silent));
    let listener = pair.serve(probe.clone()).await;
    let line = Line::to(listener.address(), None);
    let deadlines = Deadlines { transfer: DAY, ask: DAY, ..Deadlines::default() };
    let carrier = pair.carrier(line.port, deadlines);
    let (read, ()) = tokio::join!(carrier.read(DRIVE, header(1, 20).id, 0, 20), async {
        probe.begun().await;
        line.fall_silent();
    });
    assert_eq!(read, Err(ShardError::Away(DRIVE)));
    assert_eq!(line.connections(), 2);
}

macro_rules! over {
    ($name:ident, $way:expr, [$($test:ident),* $(,)?]) => {
        mod $name {
            $(
                #[tokio::test]
                async fn $test() {
                    super::$test($way).await;
                }
            )*
        }
    };
}

macro_rules! over_each {
    ($tests:tt) => {
        over!(direct, super::Way::Direct, $tests);
        over!(grpc, super::Way::Grpc, $tests);
        over!(quic, super::Way::Quic, $tests);
    };
}

over!(narrow_direct, super::Way::Direct, [a_busy_narrow_line_carries_its_shards]);
over!(narrow_grpc, super::Way::Grpc, [a_busy_narrow_line_carries_its_shards]);

over_each!([
    conforms,
    routes_conform,
    small_shards_in_bundles_each_get_their_own_answer,
    strangers_are_refused,
    who_shows_no_certificate_is_refused,
    a_silent_node_is_away,
    a_cut_connection_commits_nothing,
    a_write_without_frames_finds_that_its_shard_is_gone,
    a_lost_reply_is_no_success,
    who_does_not_take_holds_back_who_gives,
    a_dropped_call_is_dropped_there_too,
    dropped_reads_leave_the_connection_alone,
    a_refusal_on_the_way_arrives,
    a_small_shard_is_sent_before_its_creation_is_acknowledged,
    a_refused_creation_is_reported_while_the_caller_has_all_frames,
    a_hanging_drive_does_not_keep_the_senders_buffers,
]);
