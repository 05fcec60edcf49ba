//! Direct connections: TLS over TCP without HTTP/2, for one call at a time.
//!
//! The task of a call encrypts and decrypts its own bytes, and each frame of a shard arrives in the buffer in which it is used.
//! TCP is the only flow control. A connection whose call has ended in order serves the next one; any other is closed.
//!
//! They complement a gRPC link, and use its port. A caller asks for one by the ALPN name `SERVICE/direct`. Version 0.4, and a
//! node that has too many, refuses that handshake, and the call then goes over gRPC. They carry no pings: both sides close
//! them when the whole line to that node falls silent (`peer_line.rs`), and TCP's keep-alive finds a single dead one.
//!
//! ```text
//! piece   kind (1), length (4, big-endian), bytes
//! kind    0 a part of a message · 1 its last part · 2 the end of this side's messages
//!         3 the server takes no call; one byte says why
//! ```

mod call;
mod caller;
mod framing;
mod server;

use std::io;

use rustix::net::sockopt;
use tokio::net::TcpStream;

use crate::limits::{DIRECT_CONNECTIONS_MAX, DIRECT_UNANSWERED_MAX, KEEP_ALIVE, SILENT_MAX};

pub(crate) use caller::DirectPool;
pub(crate) use server::serve;

const PROTOCOL_SUFFIX: &str = "/direct";
/// Each direction takes at most one of this many parts of the process's file descriptors.
const DESCRIPTOR_PARTS: u64 = 16;

/// The ALPN name of the direct connections to `service`.
fn protocol_of(service: &str) -> Vec<u8> {
    [service, PROTOCOL_SUFFIX].concat().into()
}

/// The service whose direct connections have this ALPN name.
pub(crate) fn service_of(protocol: &[u8]) -> Option<crate::Service> {
    crate::Service::named(std::str::from_utf8(protocol).ok()?.strip_suffix(PROTOCOL_SUFFIX)?)
}

/// The number of direct connections that this process can afford in each direction.
pub(crate) fn affordable_connections() -> usize {
    let descriptors = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let share = descriptors.and_then(|all| usize::try_from(all / DESCRIPTOR_PARTS).ok());
    share.unwrap_or(usize::MAX).min(DIRECT_CONNECTIONS_MAX)
}

/// Makes the kernel end a connection whose peer's machine no longer answers.
fn probe_when_idle(tcp: &TcpStream) -> io::Result<()> {
    sockopt::set_tcp_keepidle(tcp, SILENT_MAX)?;
    sockopt::set_tcp_keepintvl(tcp, KEEP_ALIVE)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(tcp, DIRECT_UNANSWERED_MAX.as_millis() as u32)?;
    Ok(sockopt::set_socket_keepalive(tcp, true)?)
}
