//! Loopback ports for servers that must know their port before they start, or keep it over a restart.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};

/// A port that is free for TCP and UDP. It is below 32768, so the system gives it to no connection and to no listener on port 0.
///
/// # Panics
/// When no port is free.
pub fn free_port() -> u16 {
    const FIRST: u32 = 10_000;
    const COUNT: u32 = 20_000;
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let port = |_| {
        let tried = TRIED.fetch_add(1, Ordering::Relaxed);
        let port = FIRST + (std::process::id().wrapping_mul(101).wrapping_add(tried)) % COUNT;
        u16::try_from(port).ok().filter(|port| {
            let address = (Ipv4Addr::LOCALHOST, *port);
            TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
        })
    };
    (0..COUNT).find_map(port).expect("a port is free")
}
