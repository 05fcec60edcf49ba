//! What it costs to carry shards: processor time and speed of each transport, over loopback, without a disk.
//!
//! `cargo measure carrier-cost [GiB] [shards at once]`

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::{
    Authority, Compacted, Deadlines, DriveState, DriveStatus, Frame, Listener, LocalTransport,
    NodeAddress, Presence, RemoteTransport, RouteTable, Routes, ScrubBudget, ScrubSlice,
    ServeLimits, Server, Service, ShardError, ShardHeader, ShardId, ShardServer, ShardTransport,
    ShardWriter, Transport,
};
use runtime::{Clock, RealClock};
use types::limits::FRAME_BYTES;
use types::{BlobId, CopyId, DriveId, NodeId, RefillId, SessionId};

/// As in the product: what large buffers cost depends on it.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const DRIVE: DriveId = DriveId::new(1);
const NODE: NodeId = NodeId::new(2);
/// Frames in one write and one read: 1 MiB.
const STEP: u64 = 16;

#[tokio::main]
async fn main() {
    let mut arguments = std::env::args().skip(1).map(|text| text.parse::<u64>());
    let gib = arguments.next().and_then(Result::ok).unwrap_or(4);
    let at_once = arguments.next().and_then(Result::ok).unwrap_or(2).max(1);
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let nothing: Arc<dyn ShardTransport> = Arc::new(Nothing { frames: sample() });

    let authority = Authority::create("cost").expect("made");
    let day = Duration::from_secs(86_400);
    let tls = authority.issue(NODE, day, clock.now()).expect("issued");
    let tls = tls.tls(clock.clone()).expect("usable");
    let limits = ServeLimits::default();
    let shards = Arc::new(ShardServer::new(nothing.clone(), clock.clone(), limits));
    let server = Server::new(limits, Arc::new(|_| true)).with(Service::Shards, shards);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listener = Listener::bind(address, &tls, clock.clone(), Arc::new(server)).await;
    let listener = listener.expect("listening");
    let remote = |transport| {
        let (host, port) = ("127.0.0.1".to_owned(), listener.address().port());
        let address = NodeAddress { transport, host, port };
        let link = net::link(address, NODE, Service::Shards, &tls, clock.clone()).expect("a link");
        Arc::new(RemoteTransport::new(link, clock.clone(), Deadlines::default()))
    };
    // As a gateway reaches a drive of its own.
    let local = Routes::new(Arc::new(LocalTransport::new(HashMap::new())));
    let (drives, nodes) = (HashMap::from([(DRIVE, NODE)]), HashMap::from([(NODE, nothing)]));
    local.replace(RouteTable { drives, nodes });

    println!("{gib} GiB each way, {at_once} shards at once");
    println!("| carrier | write CPU-s/GB | write GB/s | read CPU-s/GB | read GB/s |");
    println!("|---|---|---|---|---|");
    let carriers: [(&str, Arc<dyn ShardTransport>); 3] = [
        ("local", Arc::new(local)),
        ("gRPC", remote(Transport::Grpc)),
        ("QUIC", remote(Transport::Quic)),
    ];
    for (name, carrier) in carriers {
        // Connects, and lets a transport find its pace.
        move_bytes(&carrier, 64, at_once, write).await;
        let written = measure(&*clock, gib, move_bytes(&carrier, gib << 10, at_once, write)).await;
        move_bytes(&carrier, 64, at_once, read).await;
        let read = measure(&*clock, gib, move_bytes(&carrier, gib << 10, at_once, read)).await;
        println!("| {name} | {written} | {read} |");
    }
}

async fn measure(clock: &dyn Clock, gib: u64, work: impl Future<Output = ()>) -> String {
    let (cpu, began) = (cpu_seconds(), clock.monotonic());
    work.await;
    let took = clock.monotonic().saturating_sub(began).as_secs_f64();
    let gb = (gib << 30) as f64 / 1e9;
    format!("{:.3} | {:.2}", (cpu_seconds() - cpu) / gb, gb / took)
}

/// Of the whole process, so of both ends. In ticks of 10 ms, as Linux has counted them for ever.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let (_, fields) = stat.rsplit_once(')').expect("a name in brackets");
    let ticks = fields.split_whitespace().skip(11).take(2).filter_map(|f| f.parse::<f64>().ok());
    ticks.sum::<f64>() / 100.0
}

async fn move_bytes<F: Future<Output = ()> + Send + 'static>(
    carrier: &Arc<dyn ShardTransport>,
    mib: u64,
    at_once: u64,
    shard: fn(Arc<dyn ShardTransport>, u64) -> F,
) {
    let share = mib / at_once;
    let tasks: Vec<_> = (0..at_once).map(|_| tokio::spawn(shard(carrier.clone(), share))).collect();
    for task in tasks {
        task.await.expect("moved");
    }
}

async fn write(carrier: Arc<dyn ShardTransport>, mib: u64) {
    let frames = sample();
    let mut writer = carrier.create(DRIVE, header(mib)).await.expect("begun");
    for _ in 0..mib {
        writer.write(frames.clone()).await.expect("accepted");
    }
    writer.commit().await.expect("committed");
}

async fn read(carrier: Arc<dyn ShardTransport>, mib: u64) {
    let id = header(mib).id;
    for step in 0..mib {
        let frames = carrier.read(DRIVE, id, step * STEP, STEP as u32).await.expect("read");
        assert_eq!(frames.len() as u64, STEP);
    }
}

fn header(mib: u64) -> ShardHeader {
    let blob = BlobId { session: SessionId::new(1), sequence: 1 };
    let id = ShardId { blob, index: 0, copy: CopyId::new(1) };
    let (data_shards, parity_shards, payload_len) = (1, 0, mib << 20);
    ShardHeader { id, data_shards, parity_shards, blob_len: payload_len, payload_len, home: 0 }
}

fn sample() -> Vec<Frame> {
    let payload = Bytes::from(vec![7; FRAME_BYTES]);
    (0..STEP).map(|checksum| Frame { payload: payload.clone(), checksum }).collect()
}

/// Takes everything, keeps nothing, and reads the same frames for ever.
struct Nothing {
    frames: Vec<Frame>,
}

#[async_trait::async_trait]
impl ShardTransport for Nothing {
    async fn create(&self, _: DriveId, _: ShardHeader) -> Result<Box<dyn ShardWriter>, ShardError> {
        Ok(Box::new(Sink))
    }

    async fn read(
        &self,
        _: DriveId,
        _: ShardId,
        _: u64,
        count: u32,
    ) -> Result<Vec<Frame>, ShardError> {
        Ok(self.frames.iter().cycle().take(count as usize).cloned().collect())
    }

    async fn header(&self, _: DriveId, id: ShardId) -> Result<ShardHeader, ShardError> {
        Err(ShardError::NotFound(id))
    }

    async fn delete(&self, _: DriveId, _: ShardId) -> Result<bool, ShardError> {
        Ok(false)
    }

    async fn list(
        &self,
        _: DriveId,
        _: Option<ShardId>,
        _: usize,
    ) -> Result<Vec<ShardHeader>, ShardError> {
        Ok(Vec::new())
    }

    async fn presence(&self, _: DriveId, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        Ok(vec![Presence::Absent; ids.len()])
    }

    async fn scrub(
        &self,
        _: DriveId,
        _: Option<ShardId>,
        _: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError> {
        Ok(ScrubSlice::default())
    }

    async fn compact(&self, _: DriveId, _: u64) -> Result<Compacted, ShardError> {
        Ok(Compacted::default())
    }

    async fn status(&self, _: DriveId) -> DriveStatus {
        let (capacity_bytes, available_bytes, used_bytes) = (1, 1, 0);
        let (state, shards, quarantine_bytes) = (DriveState::Up, 0, 0);
        DriveStatus {
            state,
            capacity_bytes,
            available_bytes,
            file_system: None,
            room_bytes: 1,
            missing_bytes: 0,
            used_bytes,
            shards,
            quarantine_bytes,
            refill: None,
        }
    }

    async fn refilled(&self, _: DriveId, _: RefillId) -> Result<(), ShardError> {
        Ok(())
    }
}

struct Sink;

#[async_trait::async_trait]
impl ShardWriter for Sink {
    async fn write(&mut self, _: Vec<Frame>) -> Result<(), ShardError> {
        Ok(())
    }

    async fn commit(self: Box<Self>) -> Result<(), ShardError> {
        Ok(())
    }
}
