//! The messages of the real process to a service manager, whose socket the test makes.
#![allow(clippy::disallowed_methods, reason = "a test has files and time of its own")]

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use conformance::{Launch, Place, Scratch, Server, get};

const LIMIT: Duration = Duration::from_secs(120);

struct TestManager(UnixDatagram);

impl TestManager {
    fn start(scratch: &Scratch, launch: Launch) -> (Self, Server) {
        let name = scratch.path().file_name().expect("a name").display().to_string();
        let address = SocketAddr::from_abstract_name(&name).expect("an address");
        let socket = UnixDatagram::bind_addr(&address).expect("bound");
        socket.set_read_timeout(Some(LIMIT)).expect("set");
        let server = launch.env("NOTIFY_SOCKET", &format!("@{name}")).start();
        (Self(socket), server.unwrap_or_else(|refused| panic!("{}", refused.said)))
    }

    /// Returns the next message that has `text`.
    fn await_message(&self, text: &str) -> String {
        let (begin, mut buffer) = (Instant::now(), [0; 1024]);
        loop {
            assert!(begin.elapsed() < LIMIT, "no {text}");
            let len = self.0.recv(&mut buffer).expect("a message");
            let message = String::from_utf8_lossy(&buffer[..len]);
            if message.contains(text) {
                return message.into_owned();
            }
        }
    }
}

#[test]
fn a_server_reports_its_phases_and_pings_while_its_disks_hang() {
    let scratch = Scratch::new();
    let (launch, disk) = Launch::dev(&scratch).arg("--nodes=1").on_disks_that_may_hang(&scratch);
    // The socket holds ten messages: faster pings could fill it, and crowd out the last message.
    let (manager, mut server) =
        TestManager::start(&scratch, launch.env("WATCHDOG_USEC", "2000000"));
    assert_eq!(manager.await_message("READY=1"), "READY=1\nSTATUS=Serving\n");
    disk.hang("data");
    get(server.admin(), "/health").expect("an answer");
    manager.0.set_nonblocking(true).expect("set");
    while manager.0.recv(&mut [0; 1024]).is_ok() {}
    manager.0.set_nonblocking(false).expect("set");
    (0..10).for_each(|_| drop(manager.await_message("WATCHDOG=1")));
    disk.wake();
    server.sigterm();
    manager.await_message("STOPPING=1");
    assert!(server.wait(LIMIT).is_some_and(|status| status.success()), "{}", server.log());
}

#[test]
fn a_process_with_several_machines_is_ready_when_the_last_one_is() {
    let scratch = Scratch::new();
    let node = |id: u32| {
        let url = Place::Here.url();
        let port = url.rsplit(':').next().expect("a port");
        format!("[[nodes]]\nid = {id}\nhost = \"127.0.0.1\"\nport = {port}\npath = \"node-{id}\"\n")
    };
    std::fs::write(scratch.path().join("cluster.toml"), node(1) + &node(2)).expect("written");
    let (manager, _server) =
        TestManager::start(&scratch, Launch::of_file(&scratch, "cluster.toml"));
    manager.await_message("READY=1");
    assert!(scratch.path().join("node-2/meta/control.sock").exists());
}
