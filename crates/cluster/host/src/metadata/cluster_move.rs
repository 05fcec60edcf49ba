//! Moves the metadata of several machines, which all write to it, to another store.
//!
//! One machine copies. The others open the new store at [`MoveStep::Prepare`], and hold their writes from [`MoveStep::Hold`] on.
//! The move takes effect with one commit in the old store, `/moved`, under a writer session of its own. So no machine depends
//! on the copying one: it ends that session, reads the record, and knows the outcome for good. It does that at
//! [`MoveStep::End`], when it has held its writes for too long, and at each start.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kv::transfer::{Claim, Fence, Switch};
use kv::{Batch, Kv, KvError, control};
use runtime::Runtime;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, mpsc, oneshot};
use types::{BatchId, SessionId};

use super::outside::{self, Outside};
use super::restore_note::SharedStore;
use super::{Engine, Location, Marker, MetadataUrl, SessionOwner, Whereabouts, moved};
use crate::home::HomeWitness;
use crate::records::{commit_alone, mark_moved};

/// The end of the label of a move's session.
pub(super) const PURPOSE: &str = "moves the metadata";
/// A machine holds its writes for this long, unless the move ends. The copying machine gives up sooner.
const HOLD_MAX: Duration = Duration::from_secs(45);
const LOOK: Duration = Duration::from_secs(2);

/// The record `/moved-from`, which both stores have after a move.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterMove {
    v: u32,
    pub(crate) from: SharedStore,
    pub(crate) to: SharedStore,
}

impl ClusterMove {
    /// `None` if one of them is a single store, which machines cannot share.
    pub fn new(from: &Engine, to: &Engine) -> Option<Self> {
        Some(Self {
            v: control::FORMAT_VERSION,
            from: SharedStore::of(from)?,
            to: SharedStore::of(to)?,
        })
    }

    pub(crate) async fn read(kv: &dyn Kv) -> Result<Option<Self>, KvError> {
        Ok(control::read(kv, &control::MOVED_FROM.key(&[])?).await?.map(|(record, _)| record))
    }

    /// The new store as `meta copy` names it.
    pub(crate) fn target(&self) -> &str {
        match &self.to {
            SharedStore::Url(url) => url,
            SharedStore::History(_) => "local",
        }
    }

    fn note(&self) -> Result<Batch, KvError> {
        let mut batch = Batch::default();
        batch.put(control::MOVED_FROM.key(&[])?, control::encode(self)?);
        Ok(batch)
    }

    /// Makes the move of a stopped cluster take effect, so that its other machines can follow.
    ///
    /// # Errors
    /// Those of the stores.
    #[runtime::boxed]
    pub async fn commit_at_rest(
        &self,
        source: Arc<dyn Kv>,
        target: Arc<dyn Kv>,
        runtime: &Runtime,
    ) -> anyhow::Result<()> {
        commit_alone(source, runtime.clone(), self.departure()?).await?;
        commit_alone(target, runtime.clone(), self.note()?).await?;
        Ok(())
    }

    /// The batch that makes the move take effect in the old store.
    fn departure(&self) -> Result<Batch, KvError> {
        let mut batch = self.note()?;
        mark_moved(&mut batch, self.target())?;
        Ok(batch)
    }
}

/// At the start of a node: gives up any move that is under way, and refuses `kv` if one has left it.
pub(crate) async fn refuse_if_left(
    kv: &dyn Kv,
    engine: &Engine,
    is_node: bool,
) -> anyhow::Result<()> {
    if !is_node {
        return Ok(());
    }
    for session in
        kv.sessions().await?.iter().filter(|it| it.ended.is_none() && it.label.ends_with(PURPOSE))
    {
        kv.end_session(session.id).await?;
    }
    // A replica that was forced back into use has another history.
    let is_own = |left: &ClusterMove| {
        matches!(engine, Engine::Outside(_)) || SharedStore::of(engine).as_ref() == Some(&left.from)
    };
    let Some(left) = departed(kv).await?.filter(is_own) else { return Ok(()) };
    anyhow::bail!(
        "the cluster's metadata was moved to {}, and this machine has missed that. Nothing was changed. Run the same \
         `undercroft meta copy` here, and then start it with the new setting",
        left.target()
    )
}

/// The move that has left `kv`.
pub(crate) async fn departed(kv: &dyn Kv) -> Result<Option<ClusterMove>, KvError> {
    match kv.get(&control::MOVED.key(&[])?).await? {
        Some(_) => ClusterMove::read(kv).await,
        None => Ok(None),
    }
}

/// What the copying machine asks of the others.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveStep {
    /// Open the store at this URL, which may hold a password.
    Prepare(SessionId, String),
    /// Let writes wait.
    Hold(SessionId),
    /// Find out the outcome, and go on in the store that counts.
    End(SessionId),
}

impl std::fmt::Debug for MoveStep {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("MoveStep")
    }
}

type Order = (MoveStep, oneshot::Sender<Result<(), String>>);

/// This machine's part in moves.
pub struct MoveFollower {
    /// The cluster's id.
    pub cluster: String,
    /// The store in use.
    pub switch: Arc<Switch>,
    /// The location that reports show.
    pub whereabouts: Whereabouts,
    /// The metadata directory.
    pub dir: PathBuf,
    /// Every directory of this machine that may hold a replica.
    pub local_dirs: Vec<PathBuf>,
    /// Their disk.
    pub disk: Arc<dyn Disk>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The move that it follows; `None` at first.
    pub following: Mutex<Option<(SessionId, mpsc::Sender<Order>)>>,
}

impl MoveFollower {
    /// Opens the session of a new move in `source`.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn begin(
        &self,
        source: &Arc<dyn Kv>,
        owner: SessionOwner,
    ) -> Result<SessionId, KvError> {
        let session = SessionId::new(self.runtime.entropy.nonzero_u64());
        let now = self.runtime.clock.now();
        let opened = source.open_session(session, &owner.label(PURPOSE), now).await;
        if opened.is_err() {
            // The store may have opened it without an answer.
            give_up(source, session, &self.runtime).await;
        }
        opened.map(|()| session)
    }

    /// Commits the move, unless a machine has given it up. Returns whether it has taken effect.
    ///
    /// # Errors
    /// When the store does not answer: the outcome is unknown then.
    #[runtime::boxed]
    pub async fn commit(
        &self,
        source: &dyn Kv,
        session: SessionId,
        record: &ClusterMove,
    ) -> Result<bool, KvError> {
        if let Err(error) =
            kv::commit_known(source, BatchId { session, sequence: 1 }, record.departure()?).await
        {
            tracing::warn!(%error, "the move of the metadata was not confirmed");
        }
        Ok(outcome(source, session).await?.is_some())
    }

    /// Notes that `target` counts from now on. What fails here leaves a machine whose next start says what to do.
    #[runtime::boxed]
    pub async fn arrive(
        &self,
        target: &Outside,
        url: &str,
        session: SessionId,
        record: &ClusterMove,
    ) {
        let marked = runtime::off_the_runtime(|| {
            let marker = Marker::new(&self.cluster, Engine::Outside(url.to_owned()));
            let witness = HomeWitness::of_marked(&self.dir);
            let marked = marker.write_in_place(&*self.disk, &self.dir, &witness);
            // The move has taken effect, so the replicas are old even if the home is away.
            moved::tell(&*self.disk, &self.local_dirs, &self.cluster, url)
                .iter()
                .for_each(|why| tracing::warn!("{why}"));
            marked
        });
        let noted = async {
            commit_alone(target.kv(), self.runtime.clone(), record.note()?).await?;
            // It was copied while it was open.
            target.kv().end_session(session).await?;
            anyhow::Ok(())
        };
        if let Err(error) = noted.await.and(marked) {
            tracing::error!(
                "the metadata has moved to {url}, and that could not be noted: {error:#}"
            );
        }
        self.whereabouts.moved(Location::outside(url));
        target.keep_up();
        tracing::warn!(
            "the metadata has moved to {url}: give this machine --metadata with that URL before its next start"
        );
    }

    /// Does what the copying machine asks.
    pub(crate) async fn step(self: &Arc<Self>, step: MoveStep) -> Result<(), String> {
        let session = match &step {
            MoveStep::Prepare(session, url) => {
                return self.prepare(*session, url).await.map_err(|error| format!("{error:#}"));
            }
            MoveStep::Hold(session) | MoveStep::End(session) => *session,
        };
        let (following, (reply, answer)) =
            (self.following.lock().await.clone(), oneshot::channel());
        if let Some((_, orders)) = following.filter(|(id, _)| *id == session) {
            // A follower that has ended drops the reply.
            let _ = orders.send((step, reply)).await;
            if let Ok(answer) = answer.await {
                return answer;
            }
        }
        Err("it has left this move".to_owned())
    }

    async fn prepare(self: &Arc<Self>, session: SessionId, url: &str) -> anyhow::Result<()> {
        let (url, claim) = (MetadataUrl::parse(url)?, self.switch.claim()?);
        let target = outside::open(&url, Some(&self.cluster), self.runtime.clone()).await?;
        let (sender, orders) = mpsc::channel(1);
        *self.following.lock().await = Some((session, sender));
        tokio::spawn(self.clone().follow(session, claim, (target, url), orders));
        Ok(())
    }

    async fn follow(
        self: Arc<Self>,
        session: SessionId,
        claim: Claim,
        (target, url): (Outside, MetadataUrl),
        mut orders: mpsc::Receiver<Order>,
    ) {
        let (source, clock) = (claim.store().clone(), &*self.runtime.clock);
        let mut held: Option<(Fence, Duration)> = None;
        let reply = loop {
            match runtime::timeout(clock, LOOK, orders.recv()).await {
                Some(Some((MoveStep::Hold(_), reply))) => {
                    let fenced = claim
                        .fence()
                        .await
                        .map(|fence| held = Some((fence, clock.monotonic() + HOLD_MAX)));
                    drop(reply.send(fenced.map_err(|error| error.to_string())));
                }
                Some(order) => break order.map(|(_, reply)| reply),
                None if held.as_ref().is_some_and(|(_, end)| clock.monotonic() > *end) => {
                    break None;
                }
                None => {
                    if source.sessions().await.is_ok_and(|all| {
                        all.iter().any(|it| it.id == session && it.ended.is_some())
                    }) {
                        break None;
                    }
                }
            }
        };
        // Without its hold the move cannot have taken effect.
        if let Some((fence, _)) = held {
            let moved = loop {
                match outcome(&*source, session)
                    .await
                    .context("writes wait until the outcome of the metadata's move is known")
                {
                    Ok(moved) => break moved,
                    Err(error) => tracing::warn!("{error:#}"),
                }
                clock.sleep(LOOK).await;
            };
            if let Some(record) = moved {
                self.arrive(&target, url.shown(), session, &record).await;
                fence.exchange(target.kv());
            }
        }
        drop(claim);
        reply.into_iter().for_each(|reply| drop(reply.send(Ok(()))));
    }
}

/// Ends the session of a move that has failed. If the store does not answer, this goes on in the background, because an open
/// session that reports no reads stops all collection.
#[runtime::boxed]
pub async fn give_up(source: &Arc<dyn Kv>, session: SessionId, runtime: &Runtime) {
    if end_if_opened(&**source, session).await.is_ok() {
        return;
    }
    let source = Arc::downgrade(source);
    let clock = runtime.clock.clone();
    tokio::spawn(async move {
        loop {
            clock.sleep(LOOK).await;
            let Some(source) = source.upgrade() else { return };
            if end_if_opened(&*source, session).await.is_ok() {
                return;
            }
        }
    });
}

async fn end_if_opened(source: &dyn Kv, session: SessionId) -> Result<(), KvError> {
    if source.sessions().await?.iter().any(|it| it.id == session) {
        source.end_session(session).await?;
    }
    Ok(())
}

/// Ends a move for good. Returns it if it has taken effect.
async fn outcome(source: &dyn Kv, session: SessionId) -> Result<Option<ClusterMove>, KvError> {
    let ended = source.end_session(session).await?;
    let opened = source
        .sessions()
        .await?
        .into_iter()
        .find(|it| it.id == session)
        .map_or(ended, |it| it.oldest_read);
    let found = control::read(source, &control::MOVED_FROM.key(&[])?).await?;
    Ok(found
        .filter(|(_, revision)| opened < *revision && *revision < ended)
        .map(|(record, _)| record))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use kv::interpose::{Call, Interposed, Interposer};
    use types::UnixMillis;

    use super::*;

    struct Outage(AtomicBool);

    #[async_trait::async_trait]
    impl Interposer for Outage {
        async fn before(&self, _: Call<'_>) -> Result<(), KvError> {
            if self.0.load(Ordering::SeqCst) {
                return Err(KvError::Unavailable("no leader".to_owned()));
            }
            Ok(())
        }
    }

    #[tokio::test]
    async fn the_session_of_a_move_that_failed_in_an_outage_ends_after_it() {
        let memory = kv::memory::Memory::new();
        let session = SessionId::new(1);
        memory.open_session(session, PURPOSE, UnixMillis(0)).await.expect("opens");
        let is_open = async || memory.sessions().await.expect("answers")[0].ended.is_none();
        let outage = Arc::new(Outage(AtomicBool::new(true)));
        let source: Arc<dyn Kv> = Interposed::new(memory.clone(), outage.clone());

        let runtime = Runtime::real();
        give_up(&source, session, &runtime).await;
        assert!(is_open().await);
        outage.0.store(false, Ordering::SeqCst);
        let ends = async {
            while is_open().await {
                runtime.clock.sleep(LOOK / 20).await;
            }
        };
        runtime::timeout(&*runtime.clock, 30 * LOOK, ends).await.expect("the session ends");
    }
}
