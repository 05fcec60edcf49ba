//! Keeps a control socket in each directory of the machine, so that commands reach the server after any disk has died.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host::cluster::on_thread;
use tokio::sync::{mpsc, watch};

use crate::handles::Control;
use crate::transport::socket::{ControlSocket, SocketServer};

/// How often a socket is checked, and new directories are looked for.
const LOOK: Duration = Duration::from_secs(1);
/// How long a start waits for its sockets.
const PATIENCE: Duration = Duration::from_secs(10);

/// The control sockets of a server.
#[derive(Clone)]
pub struct ControlSockets {
    server: SocketServer,
    directories: Arc<dyn Fn() -> Vec<PathBuf> + Send + Sync>,
    stopped: watch::Receiver<bool>,
}

impl ControlSockets {
    /// Listens in the `directories` of each moment, until `stopped` turns true. This process must own them.
    pub async fn start(
        control: Arc<Control>,
        directories: impl Fn() -> Vec<PathBuf> + Send + Sync + 'static,
        stopped: watch::Receiver<bool>,
    ) {
        let (clock, directories) = (control.runtime.clock.clone(), Arc::new(directories));
        let sockets =
            Self { server: SocketServer::new(control, stopped.clone()), directories, stopped };
        let (starting, mut started) = mpsc::channel(1);
        sockets.spawn(sockets.clone().follow(Some(starting)));
        runtime::timeout(&*clock, PATIENCE, started.recv()).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        crate::transport::socket::spawn_until(self.stopped.clone(), task);
    }

    /// The last clone of `starting` is dropped when each of the first directories was tried.
    async fn follow(self, mut starting: Option<mpsc::Sender<()>>) {
        let mut known = BTreeSet::new();
        loop {
            for dir in (self.directories)() {
                if known.insert(dir.clone()) {
                    self.spawn(self.clone().keep(dir, starting.clone()));
                }
            }
            starting = None;
            self.pause().await;
        }
    }

    async fn keep(self, dir: PathBuf, mut starting: Option<mpsc::Sender<()>>) {
        let mut has_warned = false;
        loop {
            let opened = self.open(&dir).await;
            drop(starting.take());
            match opened {
                Some(Ok(socket)) => tokio::select! {
                    () = self.server.accept(&socket) => {}
                    () = self.until_lost(&dir, &socket) => {}
                },
                Some(Err(error)) if !has_warned => {
                    tracing::warn!(%error, "no control socket in {}", dir.display());
                    has_warned = true;
                }
                _ => {}
            }
            self.pause().await;
        }
    }

    async fn open(&self, dir: &PathBuf) -> Option<std::io::Result<ControlSocket>> {
        if !(self.directories)().contains(dir) {
            return None;
        }
        let (dir, disk) = (dir.clone(), self.server.control.store.disk.clone());
        let runtime = tokio::runtime::Handle::current();
        let opened = on_thread("control-socket", move || {
            let _entered = runtime.enter();
            ControlSocket::open(&dir, disk)
        });
        opened.await.ok()
    }

    /// A bound socket keeps its file system busy, so it ends when its drive leaves.
    async fn until_lost(&self, dir: &PathBuf, socket: &ControlSocket) {
        let pool = runtime::BlockingPool::new(self.server.control.runtime.clock.clone(), 1);
        while (self.directories)().contains(dir) {
            let file = socket.file();
            if pool.run(move || file.is_in_place()).await == Ok(false) {
                // The directory may be an empty mount point: wait until the list of directories knows.
                let _ = self.server.control.drives.files().refresh().await;
                return;
            }
            self.pause().await;
        }
    }

    async fn pause(&self) {
        self.server.control.runtime.clock.sleep(LOOK).await;
    }
}
