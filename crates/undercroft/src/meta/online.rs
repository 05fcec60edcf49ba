//! The control socket of a running server: `control.sock` in the metadata directory, for its owner alone. A line of
//! JSON asks, lines of JSON answer: progress, then what was done or why not.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use host::cluster::on_thread;
use host::metadata::MetadataUrl;
use host::metadata::Whereabouts;
use kv::Kv;
use kv::transfer::{Progress, Switch, backup_file};
use objects::{Audit, Engine, Tally};
use runtime::Runtime;
use runtime::disk::Disk;
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use types::SessionId;

use super::moving::{Moving, Private};
use super::{holds, status};
use crate::check::Running;
use crate::operator::Desk;

/// Its name in the metadata directory.
const SOCKET: &str = "control.sock";
/// Longest line that is read of somebody who asks.
const ASK_MAX_BYTES: u64 = 16 << 20;
/// Requests that are carried out at once.
const AT_ONCE: usize = 8;
/// How often it is said how far something is.
const PROGRESS: Duration = Duration::from_secs(1);

/// What can be asked of a running server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub(super) enum Ask {
    /// How everything is.
    Status,
    /// Writes a backup.
    Backup {
        /// Into this file; absolute.
        file: String,
        /// How long shards are kept for it.
        retain_s: u64,
    },
    /// Checks every record.
    Verify,
    /// Lists holds.
    Holds,
    /// Removes one.
    RemoveHold {
        /// Its id, in hexadecimal.
        id: String,
    },
    /// Moves the records to a store of somebody else's.
    Move {
        /// Where they are: a URL, or nothing for the store's own directories.
        from: Option<Private>,
        /// Where to.
        to: Private,
    },
    /// Keeps what no record names, until that was reconciled.
    KeepOrphans {
        /// For people.
        reason: String,
    },
    /// Shows what no record names, or has it collected.
    Reconcile {
        /// The sessions that were shown and agreed to.
        settle: Option<Value>,
    },
    /// About nodes, drives and tokens.
    Fleet(api_admin::Ask),
}

/// A line of an answer.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Progress(String),
    Done(Value),
    Error(String),
}

/// Asks the server whose metadata directory this is; `None` when none is running there.
///
/// # Errors
/// What the server says, or that it ended in the middle.
pub(super) async fn ask(
    meta: &Path,
    ask: &Ask,
    on_progress: &mut (dyn FnMut(&str) + Send),
) -> anyhow::Result<Option<Value>> {
    let path = meta.join(SOCKET);
    let stream = match connect(meta).await {
        Ok(stream) => stream,
        Err(error)
            if [ErrorKind::NotFound, ErrorKind::ConnectionRefused].contains(&error.kind()) =>
        {
            return Ok(None);
        }
        Err(error) => {
            let path = path.display();
            return Err(error).with_context(|| format!("the server at {path} cannot be asked"));
        }
    };
    let (input, mut output) = stream.into_split();
    let line = serde_json::to_string(ask)? + "\n";
    output.write_all(line.as_bytes()).await.context("the server does not listen")?;
    let mut lines = BufReader::new(input).lines();
    while let Some(line) = lines.next_line().await.context("the server does not answer")? {
        match serde_json::from_str(&line).context("the server is of another version")? {
            Line::Progress(text) => on_progress(&text),
            Line::Done(done) => return Ok(Some(done)),
            Line::Error(error) => bail!(error),
        }
    }
    bail!("the server ended before it was done; look at its log, and ask again")
}

/// The socket in this directory, by a path that is short enough: sockets have some hundred bytes for theirs. The directory
/// must stay open as long as the path is in use.
fn short_path(meta: &Path) -> std::io::Result<(OwnedFd, PathBuf)> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let dir = rustix::fs::open(meta, flags, Mode::empty())?;
    let path = format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd());
    Ok((dir, PathBuf::from(path)))
}

fn bind(meta: &Path) -> std::io::Result<UnixListener> {
    match UnixListener::bind(meta.join(SOCKET)) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            let (_open, path) = short_path(meta)?;
            UnixListener::bind(path)
        }
        bound => bound,
    }
}

async fn connect(meta: &Path) -> std::io::Result<UnixStream> {
    match UnixStream::connect(meta.join(SOCKET)).await {
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            let (_open, path) = short_path(meta)?;
            UnixStream::connect(path).await
        }
        connected => connected,
    }
}

/// Tells how far something is.
#[derive(Clone)]
struct Teller(mpsc::UnboundedSender<Line>);

impl Teller {
    /// For an operation on records; speaks up now and then.
    fn progress(
        &self,
        what: &'static str,
        runtime: &Runtime,
    ) -> impl FnMut(Progress) + Send + use<> {
        let (teller, clock) = (self.0.clone(), runtime.clock.clone());
        let mut said = clock.monotonic();
        move |progress: Progress| {
            if clock.monotonic() >= said + PROGRESS {
                said = clock.monotonic();
                let Progress { records, bytes } = progress;
                // Whoever asked may have gone.
                let _ = teller
                    .send(Line::Progress(format!("{what}: {records} records, {bytes} bytes")));
            }
        }
    }
}

/// Says now and then how far an operation on records is.
pub(super) fn telling<'a>(
    what: &'static str,
    runtime: &Runtime,
    say: &'a mut (dyn FnMut(&str) + Send),
) -> impl FnMut(Progress) + Send + use<'a> {
    let clock = runtime.clock.clone();
    let mut said = clock.monotonic();
    move |progress: Progress| {
        if clock.monotonic() >= said + PROGRESS {
            said = clock.monotonic();
            say(&format!("{what}: {} records, {} bytes", progress.records, progress.bytes));
        }
    }
}

/// What a running server does when it is asked.
pub(crate) struct Operations {
    /// The objects.
    pub(crate) engine: Engine,
    /// The records.
    pub(crate) kv: Arc<dyn Kv>,
    /// The same, so that the store behind them can be exchanged.
    pub(crate) front: Arc<Switch>,
    /// Where it is said to be.
    pub(crate) whereabouts: Whereabouts,
    /// The cluster's id.
    pub(crate) cluster: String,
    /// Its nodes and drives.
    pub(crate) desk: Arc<Desk>,
    /// The metadata directory.
    pub(crate) meta: PathBuf,
    /// Directories of local metadata stores, whether they are there or not.
    pub(crate) local: Vec<PathBuf>,
    /// The disk that backups are written to.
    pub(crate) disk: Arc<dyn Disk>,
    /// Clock and entropy.
    pub(crate) runtime: Runtime,
}

impl Operations {
    async fn carry_out(&self, ask: Ask, teller: &Teller) -> anyhow::Result<Value> {
        match ask {
            Ask::Status => {
                let place = self.whereabouts.now().path;
                status::of(&*self.kv, &place, &self.cluster, true).await
            }
            Ask::Backup { file, retain_s } => self.backup(Path::new(&file), retain_s, teller).await,
            Ask::Verify => self.verify().await,
            Ask::Holds => holds::of(&*self.kv, self.runtime.clock.now()).await,
            Ask::RemoveHold { id } => holds::remove(&self.kv, &id, &self.runtime).await,
            Ask::Move { from, to } => self.move_records(from, &to, teller).await,
            Ask::KeepOrphans { reason } => {
                let revision = holds::keep_orphans(&self.kv, &reason, &self.runtime).await?;
                Ok(json!({ "orphan_collection": "off", "revision": revision.0 }))
            }
            Ask::Reconcile { settle } => self.reconcile(settle).await,
            Ask::Fleet(ask) => self.desk.answer(ask).await,
        }
    }

    async fn backup(&self, file: &Path, retain_s: u64, teller: &Teller) -> anyhow::Result<Value> {
        if let Err(error) = self.engine.drop_ended_holds().await {
            tracing::warn!(%error, "holds that have ended stay listed");
        }
        let now = self.runtime.clock.now();
        let reason = format!("backup {}", file.display());
        let hold = match retain_s {
            0 => None,
            // Whatever time it takes; at its end the hold gets the time that was asked for.
            _ => Some(
                self.engine
                    .put_hold(&reason, holds::until_at_most(&self.runtime, retain_s))
                    .await
                    .context("no hold, no backup")?,
            ),
        };
        let mut progress = teller.progress("backup", &self.runtime);
        let made =
            backup_file(&*self.kv, &self.cluster, now, self.disk.clone(), file, &mut progress)
                .await;
        let summary = match (made, hold) {
            (Ok(summary), _) => summary,
            (Err(error), hold) => {
                if let Some(hold) = hold {
                    // It ends by itself anyway.
                    let _ = self.engine.remove_hold(hold).await;
                }
                return Err(error).context("no backup was made, and no file of that name");
            }
        };
        if let Some(hold) = hold {
            let until = holds::until(&self.runtime, retain_s);
            let stands = self.engine.end_hold_at(hold, until).await;
            if !stands.context(holds::STANDS_ON)? {
                bail!(
                    "the hold was removed meanwhile: shards that the backup names may have been collected"
                );
            }
        }
        Ok(backed_up(&summary, hold, retain_s))
    }

    async fn move_records(
        &self,
        from: Option<Private>,
        to: &Private,
        teller: &Teller,
    ) -> anyhow::Result<Value> {
        if self.desk.fleet.is_some() {
            bail!("the metadata of several machines cannot be moved while they run");
        }
        let parse = |url: &Private| MetadataUrl::parse(&url.0);
        let (from, to) = (from.as_ref().map(parse).transpose()?, parse(to)?);
        let (front, cluster) = (&self.front, self.cluster.as_str());
        let (meta, disk, runtime) = (self.meta.as_path(), &*self.disk, &self.runtime);
        let sender = teller.0.clone();
        let say = move |text| {
            // Whoever asked may have gone.
            let _ = sender.send(Line::Progress(text));
        };
        let (local, whereabouts) = (self.local.as_slice(), &self.whereabouts);
        let moving = Moving { front, whereabouts, cluster, meta, local, disk, runtime };
        moving.run(from.as_ref(), &to, say).await
    }

    /// On a thread of its own: a check of records does not move from thread to thread.
    async fn verify(&self) -> anyhow::Result<Value> {
        let running = Running {
            engine: self.engine.clone(),
            kv: self.kv.clone(),
            keychain: self.desk.custodian.keychain.clone(),
            runtime: self.runtime.clone(),
            metadata: self.meta.display().to_string(),
        };
        let handle = Handle::current();
        let checked = on_thread("meta-verify", move || handle.block_on(running.check()));
        checked.await.context("the system gives no threads")?
    }

    async fn reconcile(&self, settle: Option<Value>) -> anyhow::Result<Value> {
        let Some(sessions) = settle else {
            let (engine, runtime) = (self.engine.clone(), Handle::current());
            let audit =
                on_thread("meta-audit", move || runtime.block_on(engine.audit(&mut |_| {})));
            let audit = audit.await.context("the system gives no threads")?;
            let audit = audit.context("what is there is not known; nothing was changed")?;
            return Ok(strays(&audit));
        };
        let sessions: BTreeSet<SessionId> =
            sessions.as_array().into_iter().flatten().filter_map(session).collect();
        let settled = self.engine.settle_strays_of(&sessions).await;
        settled.context("not all of it was settled; reconcile again")?;
        Ok(json!({ "settled": sessions.len() }))
    }
}

fn session(value: &Value) -> Option<SessionId> {
    u64::from_str_radix(value.as_str()?, 16).ok().map(SessionId::new)
}

/// What a backup came to.
pub(super) fn backed_up(
    summary: &kv::transfer::Summary,
    hold: Option<u64>,
    retain_s: u64,
) -> Value {
    json!({
        "cluster": summary.header.cluster,
        "revision": summary.header.revision.0,
        "records": summary.digest.count,
        "sessions": summary.sessions,
        "bytes": summary.len_bytes,
        "hash": format!("{:016x}", summary.digest.hash),
        "hold": hold.map(|id| format!("{id:016x}")),
        "retain_s": retain_s,
    })
}

/// What no record names, in words and numbers.
fn strays(audit: &Audit) -> Value {
    let strays = &audit.strays;
    let tally = |tally: &Tally| json!({ "shards": tally.shards, "bytes": tally.bytes });
    let line = |tally: &Tally, what: &str| {
        format!("  {} shards, {} bytes: {what}\n", tally.shards, tally.bytes)
    };
    let mut text =
        format!("As of revision {}, on the drives and named by no record:\n", audit.revision.0);
    text += &line(&strays.in_flight, "of requests that are under way; they are left alone");
    text +=
        &line(&strays.collectable, "of writers that have ended; collection takes them once it may");
    let writers = strays.unknown_sessions.len();
    let unknown = format!(
        "of {writers} writers that nobody knows, which wrote after the backup was made; they are kept until you agree"
    );
    text += &line(&strays.unknown, &unknown);
    text += "Objects written after the backup are among them: once collected, nothing brings them back.\n";
    if !audit.away.is_empty() {
        text += &format!(
            "{} drives could not be asked; reconcile again when they are back.\n",
            audit.away.len()
        );
    }
    json!({
        "revision": audit.revision.0,
        "in_flight": tally(&strays.in_flight),
        "collectable": tally(&strays.collectable),
        "unknown": tally(&strays.unknown),
        "sessions": strays.unknown_sessions.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "drives_away": audit.away.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "text": text,
    })
}

/// The socket, gone when this is dropped.
pub(crate) struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl ControlSocket {
    /// Begins to listen in the metadata directory. Whoever calls this holds the store's locks: what a former process
    /// left of its socket is nobody's.
    ///
    /// # Errors
    /// When that is not possible.
    pub(crate) fn open(meta: &Path, disk: Arc<dyn Disk>) -> std::io::Result<Self> {
        let path = meta.join(SOCKET);
        disk.create_dir_all(meta)?;
        match disk.remove(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = bind(meta)?;
        rustix::fs::chmod(&path, Mode::RUSR | Mode::WUSR)?;
        Ok(Self { listener, path, disk })
    }

    /// Answers until `ended` resolves.
    pub(crate) async fn serve(
        self,
        operations: Arc<Operations>,
        ended: impl Future<Output = ()> + Send,
    ) {
        let (permits, mut tasks) = (Arc::new(Semaphore::new(AT_ONCE)), tokio::task::JoinSet::new());
        tokio::pin!(ended);
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = &mut ended => break,
            };
            while tasks.try_join_next().is_some() {}
            let (stream, _) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "the control socket takes no connection");
                    operations.runtime.clock.sleep(PROGRESS).await;
                    continue;
                }
            };
            let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
            let operations = operations.clone();
            tasks.spawn(async move {
                let _permit = permit;
                if let Err(error) = answer(stream, &operations).await {
                    tracing::debug!(%error, "whoever asked over the control socket has gone");
                }
            });
        }
        tasks.shutdown().await;
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // The next start removes it otherwise.
        let _ = runtime::off_the_runtime(|| self.disk.remove(&self.path));
    }
}

async fn answer(stream: UnixStream, operations: &Operations) -> std::io::Result<()> {
    let (input, mut output) = stream.into_split();
    let mut line = String::new();
    BufReader::new(input.take(ASK_MAX_BYTES)).read_line(&mut line).await?;
    let (sender, mut lines) = mpsc::unbounded_channel();
    let teller = Teller(sender);
    let work = async {
        let done = match serde_json::from_str::<Ask>(&line) {
            Ok(ask) => {
                tracing::info!(?ask, "asked over the control socket");
                let done = operations.carry_out(ask, &teller).await;
                // Whoever asked may have gone.
                match &done {
                    Ok(_) => tracing::info!("what was asked over the control socket is done"),
                    Err(error) => {
                        tracing::warn!("what was asked over the control socket failed: {error:#}")
                    }
                }
                done
            }
            Err(error) => Err(anyhow::anyhow!("this server does not understand that: {error}")),
        };
        let line = done.map_or_else(|error| Line::Error(format!("{error:#}")), Line::Done);
        // It is received below, to the end.
        let _ = teller.0.send(line);
        drop(teller);
    };
    let told = async {
        while let Some(line) = lines.recv().await {
            let text = serde_json::to_string(&line).unwrap_or_default() + "\n";
            output.write_all(text.as_bytes()).await?;
        }
        std::io::Result::Ok(())
    };
    let ((), told) = tokio::join!(work, told);
    told
}

#[cfg(test)]
mod tests {
    use runtime::disk::RealDisk;

    use super::*;

    #[tokio::test]
    async fn the_socket_works_however_long_its_path_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        for meta in [dir.path().join("meta"), dir.path().join("long/".repeat(60)).join("meta")] {
            let absent = connect(&meta).await.expect_err("nobody listens").kind();
            assert_eq!(absent, ErrorKind::NotFound);
            let socket = ControlSocket::open(&meta, disk.clone()).expect("listens");
            let (asked, taken) = tokio::join!(connect(&meta), socket.listener.accept());
            asked.expect("connects");
            taken.expect("takes it");
            drop(socket);
            assert_eq!(connect(&meta).await.expect_err("has gone").kind(), ErrorKind::NotFound);
        }
    }
}
