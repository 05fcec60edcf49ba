//! The messages that a manager receives at a socket of the test.

use runtime::RealClock;

use super::*;

struct TestManager {
    socket: UnixDatagram,
    notifier: ServiceNotifier,
    _dir: tempfile::TempDir,
}

impl TestManager {
    fn new(variables: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("bound");
        socket.set_nonblocking(true).expect("set");
        let notifier = ServiceNotifier::new(|name| match name {
            "NOTIFY_SOCKET" => Some(path.clone().into()),
            _ => variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into()),
        });
        Self { socket, notifier, _dir: dir }
    }

    fn received(&self) -> String {
        let (mut text, mut buffer) = (String::new(), [0; 256]);
        while let Ok(len) = self.socket.recv(&mut buffer) {
            text += &String::from_utf8_lossy(&buffer[..len]);
        }
        text
    }

    fn round(&self, has_advanced: bool) -> String {
        self.notifier.0.as_ref().expect("a manager").round(|| has_advanced);
        self.received()
    }
}

#[test]
fn the_service_is_ready_when_all_its_servers_are() {
    let manager = TestManager::new(&[]);
    manager.notifier.expect_servers(2);
    manager.notifier.status("Serving\nMAINPID=1");
    manager.notifier.ready();
    assert!(!manager.received().contains("READY"));
    manager.notifier.ready();
    assert_eq!(manager.received(), "READY=1\nSTATUS=Serving MAINPID=1\n");
    manager.notifier.stopping();
    assert_eq!(manager.received(), "STOPPING=1\nSTATUS=Stopping\n");
}

#[test]
fn only_a_start_that_advances_gets_more_time() {
    let manager = TestManager::new(&[]);
    assert_eq!(manager.round(true), "STATUS=Starting\nEXTEND_TIMEOUT_USEC=90000000\n");
    assert_eq!(manager.round(false), "");
    manager.notifier.ready();
    assert_eq!(manager.round(true), "READY=1\nSTATUS=Starting\n");
}

#[test]
fn readiness_survives_a_full_socket() {
    let manager = TestManager::new(&[]);
    while manager.notifier.0.as_ref().expect("a manager").send("FILL=1\n") {}
    manager.notifier.ready();
    assert!(!manager.received().contains("READY"));
    assert!(manager.round(false).starts_with("READY=1\n"));
}

#[test]
fn the_watchdog_of_another_process_gets_no_pings() {
    let own = std::process::id().to_string();
    for (process, pings) in [(own.as_str(), true), ("0", false)] {
        let manager = TestManager::new(&[("WATCHDOG_USEC", "1000"), ("WATCHDOG_PID", process)]);
        assert_eq!(manager.round(false).contains("WATCHDOG=1"), pings);
    }
}

#[test]
fn pings_stop_while_the_runtime_is_frozen() {
    let (manager, clock) =
        (TestManager::new(&[("WATCHDOG_USEC", "40000")]), Arc::new(RealClock::new()));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.spawn(manager.notifier.clone().keep_alive(clock.clone()));
    for _ in 0..2 {
        let is_pinged = runtime.block_on(async {
            for _ in 0..6000 {
                clock.sleep(PAUSE_MIN).await;
                if manager.received().contains("WATCHDOG=1") {
                    return true;
                }
            }
            false
        });
        assert!(is_pinged);
        runtime.block_on(async {
            manager.received();
            #[allow(clippy::disallowed_methods, reason = "this freezes the runtime")]
            std::thread::sleep(10 * PAUSE_MIN);
            assert_eq!(manager.received(), "");
        });
    }
}
