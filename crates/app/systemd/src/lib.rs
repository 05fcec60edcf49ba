//! Reports the state of a server to systemd (`Type=notify`): readiness, status, the progress of a long start, and watchdog pings.
//!
//! Messages are datagrams to the socket in `NOTIFY_SOCKET`; without that variable nothing happens. No call blocks.
//!
//! Not here: the unit file, and the journal (crate `logging`).

mod progress;
#[cfg(test)]
mod tests;

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use progress::StartProgress;
use runtime::Clock;

/// The bounds of the pause between two rounds of [`ServiceNotifier::keep_alive`].
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The time that a start gets after its last progress.
const START_EXTENSION: Duration = Duration::from_secs(90);

/// A handle of the connection to the service manager. The default one has no manager.
#[derive(Clone, Default)]
pub struct ServiceNotifier(Option<Arc<ManagerLink>>);

struct ManagerLink {
    socket: UnixDatagram,
    address: SocketAddr,
    watchdog: Option<Duration>,
    state: Mutex<ServiceState>,
}

struct ServiceState {
    /// Servers of this process that do not serve yet.
    starting: usize,
    is_stopping: bool,
    status: String,
    /// Whether the manager has this state. Its socket may be full for a moment, and `READY` must not get lost.
    is_sent: bool,
}

impl ServiceNotifier {
    /// Finds the manager in the environment, which `variable` reads. An unusable socket costs a warning.
    pub fn new(variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let Some(name) = variable("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        let number = |name| variable(name)?.to_str()?.parse::<u64>().ok();
        let is_ours = number("WATCHDOG_PID").is_none_or(|id| id == u64::from(std::process::id()));
        let watchdog_us = number("WATCHDOG_USEC").filter(|us| is_ours && *us > 0);
        let link = ManagerLink::open(&name, watchdog_us.map(Duration::from_micros));
        let warn = |error: &io::Error| tracing::warn!(%error, "NOTIFY_SOCKET is not usable");
        Self(link.inspect_err(warn).ok().map(Arc::new))
    }

    /// Makes readiness wait for `count` calls of [`Self::ready`] instead of one.
    pub fn expect_servers(&self, count: usize) {
        self.update(|state| state.starting = count);
    }

    /// Reports that one server takes requests. The service is ready when all do.
    pub fn ready(&self) {
        self.update(|state| state.starting = state.starting.saturating_sub(1));
    }

    /// Sets the line that `systemctl status` shows.
    pub fn status(&self, text: &str) {
        self.update(|state| state.status = text.replace('\n', " "));
    }

    /// Reports that the process is about to exit. A process that is about to `exec` itself must not call this: the manager would kill it.
    pub fn stopping(&self) {
        self.update(|state| (state.is_stopping, state.status) = (true, "Stopping".to_owned()));
    }

    /// Pings the watchdog, and extends the timeout of a start that makes progress. Runs as a task of the server's async runtime and touches no
    /// disk, so a frozen runtime stops the pings and a hanging disk does not.
    pub async fn keep_alive(self, clock: Arc<dyn Clock>) {
        let Some(link) = self.0 else { return };
        let pause =
            link.watchdog.map_or(PAUSE_MAX, |limit| (limit / 4).clamp(PAUSE_MIN, PAUSE_MAX));
        let mut start = StartProgress::default();
        loop {
            link.round(|| start.has_advanced(progress::transferred_bytes(), pause));
            clock.sleep(pause).await;
        }
    }

    fn update(&self, change: impl FnOnce(&mut ServiceState)) {
        if let Some(link) = &self.0 {
            let mut state = link.state.lock();
            change(&mut state);
            state.is_sent = link.send(&state.message());
        }
    }
}

impl ManagerLink {
    fn open(name: &OsStr, watchdog: Option<Duration>) -> io::Result<Self> {
        let address = match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            _ => return Err(io::Error::other("expected an absolute path or @NAME")),
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        let status = "Starting".to_owned();
        let state = ServiceState { starting: 1, is_stopping: false, status, is_sent: false };
        Ok(Self { socket, address, watchdog, state: Mutex::new(state) })
    }

    fn round(&self, has_advanced: impl FnOnce() -> bool) {
        let mut state = self.state.lock();
        state.is_sent = state.is_sent || self.send(&state.message());
        if self.watchdog.is_some() {
            self.send("WATCHDOG=1\n");
        }
        if state.starting > 0 && !state.is_stopping && has_advanced() {
            self.send(&format!("EXTEND_TIMEOUT_USEC={}\n", START_EXTENSION.as_micros()));
        }
    }

    fn send(&self, message: &str) -> bool {
        let sent = self.socket.send_to_addr(message.as_bytes(), &self.address);
        sent.inspect_err(|error| tracing::debug!(%error, "systemd takes no message")).is_ok()
    }
}

impl ServiceState {
    fn message(&self) -> String {
        let phase = match self {
            Self { is_stopping: true, .. } => "STOPPING=1\n",
            Self { starting: 0, .. } => "READY=1\n",
            _ => "",
        };
        format!("{phase}STATUS={}\n", self.status)
    }
}
