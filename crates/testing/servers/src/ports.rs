//! Loopback ports for servers that must know their port before they start, or keep it over a restart.
//!
//! Such a port looks free until its server listens. So a test program claims whole blocks of ports.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use crate::ClaimedNumber;

const FIRST_PORT: u16 = 10_000;
const PORTS_PER_BLOCK: u16 = 100;
const BLOCKS: u16 = 200;

/// The ports that belong to one process.
struct Claims {
    blocks: Vec<ClaimedNumber>,
    unused: Range<u16>,
}

impl Claims {
    const NONE: Self = Self { blocks: Vec::new(), unused: 0..0 };

    fn free_port(&mut self) -> u16 {
        loop {
            if let Some(port) = self.unused.find(|port| is_free(*port)) {
                return port;
            }
            self.claim_block();
        }
    }

    fn claim_block(&mut self) {
        let block = ClaimedNumber::below(BLOCKS, "ports");
        let first = FIRST_PORT + block.number() * PORTS_PER_BLOCK;
        self.unused = first..first + PORTS_PER_BLOCK;
        self.blocks.push(block);
    }
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port);
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}

/// A port that is free for TCP and UDP, and that no other test gets. It is below 32768, so the system gives it to no
/// connection and to no listener on port 0.
///
/// # Panics
/// When no port is free.
pub fn free_port() -> u16 {
    static CLAIMS: Mutex<Claims> = Mutex::new(Claims::NONE);
    CLAIMS.lock().unwrap_or_else(PoisonError::into_inner).free_port()
}
