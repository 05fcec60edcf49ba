//! Every limit and deadline of the carriers between machines, named once. Not here: limits of the vocabulary
//! itself (`types::limits`).

use std::time::Duration;

use types::limits::FRAME_BYTES;

/// Longest message of a call. Whoever is told of a longer one ends the call and reads none of it.
pub(crate) const MESSAGE_MAX_BYTES: usize = 4 << 20;
/// Frames in one message: long enough to cost little each, short enough that the disk works beside the wire.
pub(crate) const MESSAGE_FRAMES: usize = 16;
/// Frames that a server reads from a drive before it sends them.
pub(crate) const READ_FRAMES: u32 = 64;
/// Questions in one bundle.
pub(crate) const BUNDLE_QUESTIONS: usize = 64;
/// A bundle, or a message of its answers, takes no further part once it has this many bytes.
pub(crate) const BUNDLE_BYTES: usize = 1 << 20;
/// The longest time for which questions gather behind a bundle that is not answered yet.
pub(crate) const BUNDLE_WAIT: Duration = Duration::from_millis(2);
/// A node that has refused a bundle gets single calls for this long.
pub(crate) const UNBUNDLED_FOR: Duration = Duration::from_secs(60);
/// Headers, or copies asked for, in one message.
pub(crate) const PAGE_MAX: usize = 4096;
/// Shards in one slice of a scrub.
pub(crate) const SLICE_MAX: usize = 4096;

/// A shard or a read of this size is bulk: it travels apart from the short calls.
pub(crate) const BULK_MIN_BYTES: usize = 4 * FRAME_BYTES;
/// Connections of gRPC or QUIC for bulk to one node. Each encrypts on one core at a time, and has its own congestion window.
pub(crate) const BULK_CONNECTIONS: usize = 4;
/// A shorter piece of a message is copied next to its neighbours.
pub(crate) const PIECE_MIN_BYTES: usize = 32 << 10;

/// Most direct connections of a process in each direction. An idle one takes about 100 KiB at each end.
pub(crate) const DIRECT_CONNECTIONS_MAX: usize = 1024;
/// Most direct connections to one node. Further bulk shares the connections of gRPC.
pub(crate) const DIRECT_PER_PEER: usize = 128;
/// Calls that get a direct connection to a node however narrow the line is.
pub(crate) const DIRECT_MIN: usize = 2;
/// One more gets one for each so many bytes that the line has carried in a second.
pub(crate) const DIRECT_BYTES_PER_SECOND: u64 = 2_000_000;
/// Brief calls cause no further direct connection to a node that has this many.
pub(crate) const DIRECT_SPARE_MAX: usize = 8;
/// A caller closes a direct connection that has been idle for so long.
pub(crate) const DIRECT_IDLE_MAX: Duration = Duration::from_secs(60);
/// After the handshake of a direct connection has failed, no other begins for so long.
pub(crate) const DIRECT_PAUSE: Duration = Duration::from_secs(10);
/// The kernel ends a direct connection whose bytes or probes are not taken for so long. A receiver that waits for its drive
/// takes none either, so this is as long as the deadline of a transfer.
pub(crate) const DIRECT_UNANSWERED_MAX: Duration = Duration::from_secs(30);
/// The time in which a direct connection must finish a call that its caller has given up.
pub(crate) const WIND_UP_MAX: Duration = Duration::from_secs(1);
/// How often a server checks that the caller of a long call on a direct connection is still there.
pub(crate) const HANG_UP_LOOK_EVERY: Duration = Duration::from_millis(500);

/// What a caller may be ahead of the server in one call: a message, and what is on its way meanwhile. No budget counts
/// these bytes, and a commit waits until the drive has written them, so only a slow line gets more.
pub(crate) const REQUEST_WINDOW_BYTES: u32 = 2 << 20;
/// Over gRPC that window grows with the round trip, so that one call can carry this many bytes a second.
pub(crate) const CALL_BYTES_PER_SECOND: u32 = 16 << 20;
/// What a server may be ahead of the caller, who has made room for the answer: a large read takes one round trip. Also
/// the largest window of a request.
pub(crate) const RESPONSE_WINDOW_BYTES: u32 = 8 << 20;
/// Longest frame of HTTP/2: four frames of a shard and the head of their message. Measured: with the usual 16 KiB each
/// costs a system call.
pub(crate) const HTTP2_FRAME_BYTES: u32 = 260 << 10;
/// Longest frame of a request on a narrow line. Calls take turns frame by frame, so a new one waits for a frame of each.
pub(crate) const NARROW_FRAME_BYTES: usize = 16 << 10;
/// A line that has carried fewer bytes in a second is narrow.
pub(crate) const NARROW_BYTES_PER_SECOND: u64 = 4_000_000;
/// A transfer that moves fewer bytes within its deadline hangs. Pings stay below this.
pub(crate) const PROGRESS_MIN_BYTES: u64 = 4 << 10;
/// Encrypted bytes that may wait for a TCP socket: a frame of HTTP/2 leaves in one system call.
pub(crate) const TLS_SEND_BYTES: usize = HTTP2_FRAME_BYTES as usize + 1024;
/// Bytes that one system call reads from a TCP socket. rustls alone reads 4 to 18 KiB.
pub(crate) const TLS_RECEIVE_BYTES: usize = 64 << 10;
/// The window for all calls of a connection: as much as there can be, so that each is bounded by itself and one that
/// nobody reads holds up no other.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;

/// A connection is made, with its handshake, within this time or not at all.
pub(crate) const CONNECT_MAX: Duration = Duration::from_secs(3);
/// A server waits longer, because a caller's handshake ends first, and its last packets may need several attempts.
pub(crate) const ACCEPT_MAX: Duration = Duration::from_secs(15);
/// A ping goes out on every connection that often.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// A connection that shows no life for so long is dead.
pub(crate) const SILENT_MAX: Duration = Duration::from_secs(5);
/// That time begins so many seconds later at most, while other connections keep the line to that node busy.
pub(crate) const STARVED_MAX_SECONDS: u32 = 20;
/// Over TCP that time grows by this many round trips, which the repetition of lost segments may take.
pub(crate) const KEEP_ALIVE_ROUND_TRIPS: u32 = 8;
/// Windows and timeouts follow the round trip up to this one.
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Whether a peer still belongs to the cluster is asked that often, even if it begins no call.
pub(crate) const ADMISSION_EVERY: Duration = Duration::from_secs(2);

/// Handshakes under way for each transport; further connections wait before anything is read of them.
pub(crate) const HANDSHAKES_MAX: usize = 512;
/// Hosts that may ask to join at the same time. Others are turned away.
pub(crate) const JOINERS_MAX: usize = 16;
/// All that such a host says must be said and answered in this time.
pub(crate) const JOIN_MAX: Duration = Duration::from_secs(30);
/// Longest message of such a host; it may be one message ahead.
pub(crate) const JOIN_MESSAGE_MAX_BYTES: usize = 64 << 10;

/// A node speaks to all others that often. Whoever has not answered by then is not waited for.
pub(crate) const GOSSIP_EVERY: Duration = Duration::from_millis(750);
/// Whom nobody has heard for so long is dead: with [`GOSSIP_EVERY`], a lost node is noticed in 5 s.
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(4200);
/// A node counts as reached for this long after it has answered a call: four rounds, so that one late answer is no cut.
pub(crate) const REACHED_FOR: Duration = GOSSIP_EVERY.saturating_mul(4);
/// Of nodes that were heard longer ago nothing is told: such news would still be on its way when they are held for dead.
pub(crate) const HEARSAY_AGE_MAX: Duration = Duration::from_secs(2);
/// Nodes that one message tells of, besides its speaker.
pub(crate) const HEARSAY_MAX: usize = 8;
/// Nodes beyond which none is remembered that has not spoken here itself.
pub(crate) const GOSSIP_NODES_MAX: usize = 1024;
/// A dead node that the cluster does not count on is forgotten after that.
pub(crate) const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
/// Things that a node says of itself.
pub(crate) const FACTS_MAX: usize = 32;
/// Their names and values together.
pub(crate) const FACTS_MAX_BYTES: usize = 1024;
/// Shortest message of gossip: more than an Ethernet frame. Health takes an answer as proof of a line, and one with a wrong
/// MTU carries small messages but no shard.
pub(crate) const GOSSIP_MESSAGE_MIN_BYTES: usize = 1600;
/// Longest message of gossip. Of a longer one nothing is read.
pub(crate) const GOSSIP_MESSAGE_MAX_BYTES: usize = 16 << 10;

/// Longest UDP payload that is tried for; where the network bears less, less is found out. Measured: it takes a third of
/// the processor time of 1452 bytes, and beyond 6.5 KiB segmentation offload no longer fits well.
pub(crate) const DATAGRAM_MAX_BYTES: u16 = 6400;
/// Buffers of a UDP socket, as far as the system lets: what does not fit is lost and sent again.
pub(crate) const SOCKET_BUFFER_BYTES: usize = 16 << 20;

const _: () = assert!(MESSAGE_FRAMES * (FRAME_BYTES + 32) < MESSAGE_MAX_BYTES);
const _: () = assert!(READ_FRAMES as usize * (FRAME_BYTES + 32) < RESPONSE_WINDOW_BYTES as usize);
const _: () = assert!(3 * BUNDLE_BYTES < MESSAGE_MAX_BYTES);
const _: () = assert!(PAGE_MAX * 96 < MESSAGE_MAX_BYTES);
const _: () =
    assert!((1 + HEARSAY_MAX) * (FACTS_MAX_BYTES + 10 * FACTS_MAX + 64) < GOSSIP_MESSAGE_MAX_BYTES);

/// How long a call may take. When it takes longer, its drive is [`ShardError::Away`](crate::ShardError::Away). A large
/// transfer gets the time again if it has made progress meanwhile.
#[derive(Clone, Copy, Debug)]
pub struct Deadlines {
    /// For a drive's figures: writes wait for those of all drives.
    pub status: Duration,
    /// For what touches few bytes: beginning a shard, its header, a deletion, a page.
    pub ask: Duration,
    /// For frames to be read, or to be accepted.
    pub transfer: Duration,
    /// For a whole shard to become durable.
    pub commit: Duration,
    /// For a slice of a scrub and a piece of compaction.
    pub work: Duration,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self {
            status: Duration::from_secs(2),
            ask: Duration::from_secs(10),
            transfer: Duration::from_secs(30),
            commit: Duration::from_secs(60),
            work: Duration::from_secs(120),
        }
    }
}

/// What one process does for other nodes at once. Whoever comes beyond that waits, until its own deadline.
#[derive(Clone, Copy, Debug)]
pub struct ServeLimits {
    /// Calls of one peer for one service. A shard that is being written is a call for as long as its client's body takes.
    pub calls_per_peer: u32,
    /// Direct connections of all peers. Further ones are refused, and their calls come over gRPC.
    pub direct_connections: usize,
    /// Bytes that are on their way between drives and peers.
    pub bytes_under_way: usize,
    /// A call ends when its peer neither begins it nor takes what it is sent, or its drive accepts no frames, for so long.
    pub stalled: Duration,
}

impl Default for ServeLimits {
    fn default() -> Self {
        Self {
            calls_per_peer: 4096,
            direct_connections: crate::direct::affordable_connections(),
            bytes_under_way: 128 << 20,
            stalled: Duration::from_secs(30),
        }
    }
}
