//! Numbers that one test at a time may use, such as that of a block of ports or of a subnet.
//!
//! Tests run in many processes. A claim binds a name that the kernel gives to one socket at a time, and releases when
//! the process ends.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// A number that no other claim of its kind on this machine has, until this one is dropped.
#[derive(Debug)]
pub struct ClaimedNumber {
    number: u16,
    _name: UnixDatagram,
}

impl ClaimedNumber {
    /// Claims a free number below `count`.
    ///
    /// # Panics
    /// When all are taken.
    pub fn below(count: u16, kind: &str) -> Self {
        // Processes that run one after the other begin with different numbers, because a port or an interface may linger.
        let start = (std::process::id() % u32::from(count)) as u16;
        for number in (start..count).chain(0..start) {
            let name = SocketAddr::from_abstract_name(format!("undercroft-test-{kind}-{number}"));
            if let Ok(bound) = name.and_then(|name| UnixDatagram::bind_addr(&name)) {
                return Self { number, _name: bound };
            }
        }
        panic!("tests have claimed all {kind}");
    }

    /// The claimed number.
    pub fn number(&self) -> u16 {
        self.number
    }
}
