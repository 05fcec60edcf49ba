//! The *line* to a peer: all TCP connections with that node together, of any service and in both directions.
//!
//! One connection says little when they compete for a narrow line: TCP may starve it for many seconds. So the sum of their
//! traffic decides whether the peer lives, and how many direct connections the line can carry.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;
use types::NodeId;

use crate::limits::{
    DIRECT_BYTES_PER_SECOND, DIRECT_MIN, DIRECT_PER_PEER, NARROW_BYTES_PER_SECOND, SILENT_MAX,
};
use crate::silence::{LOOK_EVERY, shows_life};
use crate::socket::{SocketMeter, Traffic};

/// A line is busy if it carries this many bytes between two looks. Pings and gossip stay far below.
const BUSY_MIN_BYTES: u64 = 32 << 10;

/// The lines of a node. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct PeerLines(Arc<Mutex<HashMap<NodeId, PeerLine>>>);

impl PeerLines {
    pub(crate) fn to(&self, peer: NodeId) -> PeerLine {
        self.0.lock().entry(peer).or_default().clone()
    }
}

/// Clones are the same line.
#[derive(Clone, Default)]
pub(crate) struct PeerLine(Arc<Mutex<LineState>>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SocketKind {
    /// It has pings, and ends by its own silence of this length.
    Grpc { silence_max: Duration },
    /// It has no pings, and ends by the silence of the whole line.
    Direct,
}

#[derive(Default)]
struct LineState {
    sockets: Vec<WatchedSocket>,
    is_watched: bool,
    /// The bytes between the last two looks.
    moved_bytes: u64,
    /// The same at its recent peak.
    width_bytes: u64,
    silence: Duration,
}

struct WatchedSocket {
    meter: SocketMeter,
    kind: SocketKind,
    last: Traffic,
}

impl PeerLine {
    /// Counts a socket until it is closed.
    pub(crate) fn add(&self, meter: SocketMeter, kind: SocketKind, clock: &Arc<dyn Clock>) {
        let mut state = self.0.lock();
        state.sockets.push(WatchedSocket { meter, kind, last: Traffic::default() });
        if !std::mem::replace(&mut state.is_watched, true) {
            tokio::spawn(self.clone().watch(clock.clone()));
        }
    }

    /// Whether it has just carried enough bytes to starve a connection.
    pub(crate) fn is_busy(&self) -> bool {
        self.0.lock().moved_bytes >= BUSY_MIN_BYTES
    }

    /// True also while its width is unknown.
    pub(crate) fn is_narrow(&self) -> bool {
        self.0.lock().width_bytes < NARROW_BYTES_PER_SECOND
    }

    /// The most calls that should have a direct connection at once. Each is a flow of TCP, and many flows on a narrow line
    /// lose most of their packets. A wide line shows its width within a second, whichever connections carry the bytes.
    pub(crate) fn direct_calls_max(&self) -> usize {
        let carried = self.0.lock().width_bytes / DIRECT_BYTES_PER_SECOND;
        DIRECT_PER_PEER.min(DIRECT_MIN + carried as usize)
    }

    async fn watch(self, clock: Arc<dyn Clock>) {
        let mut is_watched = true;
        while is_watched {
            clock.sleep(LOOK_EVERY).await;
            let mut state = self.0.lock();
            state.look();
            is_watched = !state.sockets.is_empty();
            state.is_watched = is_watched;
        }
    }
}

impl LineState {
    fn look(&mut self) {
        let mut moved_bytes = 0;
        let mut is_alive = false;
        self.sockets.retain_mut(|socket| {
            let Some(now) = socket.meter.traffic() else { return false };
            let before = std::mem::replace(&mut socket.last, now);
            moved_bytes += now.moved_bytes().saturating_sub(before.moved_bytes());
            is_alive |= shows_life(before, now);
            true
        });
        self.count(moved_bytes);
        self.silence = if is_alive { Duration::ZERO } else { self.silence + LOOK_EVERY };
        if self.silence + LOOK_EVERY > self.silence_max() {
            let direct = self.sockets.iter().filter(|socket| socket.kind == SocketKind::Direct);
            direct.for_each(|socket| socket.meter.cut());
        }
    }

    /// A quiet line keeps its width, and a busy one forgets an older peak within some seconds.
    fn count(&mut self, moved_bytes: u64) {
        self.moved_bytes = moved_bytes;
        if moved_bytes >= BUSY_MIN_BYTES {
            self.width_bytes = moved_bytes.max(self.width_bytes - self.width_bytes / 8);
        }
    }

    fn silence_max(&self) -> Duration {
        let limits = self.sockets.iter().map(|socket| match socket.kind {
            SocketKind::Grpc { silence_max } => silence_max,
            SocketKind::Direct => SILENT_MAX,
        });
        limits.max().unwrap_or(SILENT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn direct_calls_follow_the_bytes_that_the_line_has_carried() {
        let line = PeerLine::default();
        let after = |looks: usize, bytes: u64| {
            (0..looks).for_each(|_| line.0.lock().count(bytes));
            line.direct_calls_max()
        };
        assert_eq!(after(0, 0), DIRECT_MIN);
        assert_eq!(after(5, 1_000_000), DIRECT_MIN);
        assert!(line.is_busy());
        assert_eq!(after(1, 1_000_000_000), DIRECT_PER_PEER);
        assert_eq!(after(1000, 2000), DIRECT_PER_PEER, "pings say nothing about its width");
        assert!(!line.is_busy());
        assert_eq!(after(60, 1_000_000), DIRECT_MIN);
    }
}
