//! The part of a start that opens the keyring from shares, and waits while too few holders answer.
//!
//! Raft needs no keyring, so the machines first elect a leader and read who is a member. Only then does one give its share to
//! another. A locked machine starts no worker and writes neither a share nor a secret, so waiting changes nothing.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use futures::StreamExt as _;
use key_shares::{HeldShare, Holder, KeyBundle, ShareFile};
use keys::Keyring;
use kv::lease::BatchIds;
use kv::{Kv, KvError};
use membership::Records;
use membership::nodes::KeyCustody;
use runtime::disk::Disk;
use runtime::{Backoff, Runtime, off_the_runtime};
use tenancy::Keychain;
use tokio::sync::{mpsc, oneshot, watch};
use types::{BatchId, SessionId};

use crate::cluster::{Cluster, StartOutdated};
use crate::home::{KEYS, MachineFiles};
use crate::keyring::{self, FoundShares, KeyRequest, MachineShares, SharesRecord};
use crate::node::Node;
use crate::places::META_INSIDE;

/// The pause between two rounds doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long an operator's keyring waits for the metadata, which judges it.
const OFFER_PATIENCE: Duration = Duration::from_secs(15);

const ADVICE: &str = "Nothing was changed. Start or mount a missing holder, or run `undercroft key unlock FILE` with your \
     saved keyring";
const NO_METADATA: &str = "locked: the metadata does not answer, and no machine gives out its share before that. Nothing \
     was changed. Start the other machines, and mount missing drives";
const STALE: &str = "locked: the keyring that the shares open lacks keys that the metadata needs, as after the restore of an \
     old backup. Nothing was changed. Start the other machines, or run `undercroft key unlock FILE` with the keyring \
     that you saved at the backup's time";
const OLD_SECRETS: &str = "locked: this machine's own secrets are sealed by a key that the keyring has dropped since. \
     Nothing was changed. Run `undercroft key unlock FILE` with the keyring that you had saved when this machine last ran";

/// One start's way to the keyring.
pub struct Unlock {
    shares: Arc<MachineShares>,
    files: MachineFiles,
    node: Option<Arc<Node>>,
    disk: Arc<dyn Disk>,
    runtime: Runtime,
    reason: watch::Sender<Option<String>>,
    offer: mpsc::Sender<Offer>,
    offers: tokio::sync::Mutex<mpsc::Receiver<Offer>>,
}

/// An operator's saved keyring.
struct Offer {
    keyring: Keyring,
    verdict: oneshot::Sender<Result<(), UnlockError>>,
}

/// Why an operator's keyring has not unlocked the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnlockError {
    /// A key is missing or differs.
    #[error(
        "the copy does not open this machine: it is stale, damaged or of another cluster. Nothing was changed"
    )]
    WrongKeyring,
    /// The start has not got that far.
    #[error(
        "the machine waits for the metadata, which needs a majority of its replicas. Repeat this once they run"
    )]
    NoMetadata,
}

/// What one round has gathered.
#[derive(Default)]
struct Gathered {
    found: FoundShares,
    /// From the outside holder and from peers.
    further: Vec<HeldShare>,
    outside_fault: Option<String>,
    /// In plain on a disk.
    plain: Vec<Keyring>,
    /// From a peer or an operator.
    given: Vec<Keyring>,
}

/// The metadata, for reading alone.
struct Judge {
    cluster: String,
    records: Records,
    keychain: Keychain,
    dirs: Vec<PathBuf>,
}

impl Unlock {
    /// Looks at the shares on the disks, so that [`Self::reason`] can speak while the start waits for the metadata.
    pub async fn new(
        shares: Arc<MachineShares>,
        files: MachineFiles,
        node: Option<Arc<Node>>,
        disk: Arc<dyn Disk>,
        runtime: Runtime,
    ) -> Self {
        let (offer, offers) = mpsc::channel(1);
        let reason = watch::Sender::default();
        let unlock =
            Self { shares, files, node, disk, runtime, reason, offer, offers: offers.into() };
        if unlock.files.is_locked() {
            let gathered = unlock.gather(&unlock.dirs(Vec::new()), None).await;
            if gathered.bundles().is_empty() {
                unlock.reason.send_replace(Some(unlock.explain(&gathered)));
            }
        }
        unlock
    }

    /// Why the machine is locked, while it is. The text begins with "locked".
    pub fn reason(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }

    /// Unlocks the machine with an operator's saved `keyring`.
    ///
    /// # Errors
    /// [`UnlockError`].
    pub async fn offer(&self, keyring: Keyring) -> Result<(), UnlockError> {
        let (verdict, judged) = oneshot::channel();
        let offered = async {
            self.offer.send(Offer { keyring, verdict }).await.ok()?;
            judged.await.ok()
        };
        let judged = runtime::timeout(&*self.runtime.clock, OFFER_PATIENCE, offered).await;
        judged.flatten().unwrap_or(Err(UnlockError::NoMetadata))
    }

    /// Returns when this machine has the keyring, or has no shares to wait for. Waits without limit.
    ///
    /// # Errors
    /// When the machine was shut out, or has started on an old copy of its drives.
    #[runtime::boxed]
    pub async fn run<'a>(&'a self, cluster: &'a Cluster) -> anyhow::Result<()> {
        let judge = self.judge(cluster);
        if let Some(node) = &self.node {
            node.answer_keys(judge.records.clone(), self.shares.clone());
        }
        let clock = &self.runtime.clock;
        let mut offers = self.offers.lock().await;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut offer: Option<Offer> = None;
        let mut given = Vec::new();
        loop {
            given.extend(offer.iter().map(|offer| offer.keyring.clone()));
            let outcome = self.round(&judge, &given).await;
            let verdict = match &outcome {
                Ok(None) => Ok(()),
                Ok(Some(_)) => Err(UnlockError::WrongKeyring),
                Err(_) => Err(UnlockError::NoMetadata),
            };
            if let Some(offer) = offer.take() {
                // The operator may have stopped waiting.
                let _ = offer.verdict.send(verdict);
            }
            let reason = match outcome {
                Ok(None) => break,
                Ok(Some(reason)) => reason,
                Err(_) if cluster.started_on_old_copy() => bail!(StartOutdated::OldCopy),
                Err(KvError::Unavailable(_)) => {
                    self.note_outage().await;
                    NO_METADATA.to_owned()
                }
                Err(error) => return Err(error.into()),
            };
            self.refuse_if_shut_out(&judge).await?;
            self.reason
                .send_if_modified(|known| known.replace(reason.clone()).as_ref() != Some(&reason));
            offer = runtime::timeout(&**clock, backoff.next_pause(), offers.recv()).await.flatten();
        }
        self.reason.send_replace(None);
        Ok(())
    }

    fn judge(&self, cluster: &Cluster) -> Judge {
        let kv: Arc<dyn Kv> = cluster.kv.clone();
        let writer: BatchIds = Arc::new(|| BatchId { session: SessionId::new(0), sequence: 0 });
        let drives =
            cluster.layout.drives.iter().filter_map(|drive| cluster.places.get(drive.id).path);
        Judge {
            cluster: cluster.record.id.clone(),
            records: Records::new(kv.clone(), self.runtime.clone(), writer.clone()),
            keychain: Keychain::new(kv, self.runtime.clone(), writer),
            dirs: self.dirs(drives.collect()),
        }
    }

    /// The metadata directory, and that of each drive.
    fn dirs(&self, further_drives: Vec<PathBuf>) -> Vec<PathBuf> {
        let paths = self.files.paths();
        let drives =
            paths.drives.iter().chain(&further_drives).map(|drive| drive.join(META_INSIDE));
        BTreeSet::from_iter(drives.chain([paths.home.clone()])).into_iter().collect()
    }

    /// Returns why the machine stays locked.
    async fn round(&self, judge: &Judge, given: &[Keyring]) -> Result<Option<String>, KvError> {
        let mut gathered = self.gather(&judge.dirs, Some(&judge.cluster)).await;
        gathered.given = given.to_vec();
        self.shares.set_found(gathered.found.files.clone());
        let record = SharesRecord::read(judge.records.kv()).await?;
        let has_shares = !gathered.found.files.is_empty();
        let sealed_keys = self.node.as_ref().and_then(|node| node.sealed_keys());
        if !has_shares
            && !record.is_sealed
            && !self.files.were_sealed_by_shares()
            && sealed_keys.is_none()
        {
            return Ok(None);
        }
        if !judge.keychain.has_keyring().await? {
            return Ok(None);
        }
        // Only shares give the epochs, which a machine needs to keep its file current.
        let has_own_file = self.shares.custody() == KeyCustody::OwnFile;
        if (has_own_file || !gathered.bundles().is_empty())
            && self.finish(judge, &gathered, &record).await?
        {
            return Ok(None);
        }
        if let Some(node) = &self.node {
            if self.reason.borrow().is_some() {
                // Or a machine that has joined, or was banned, since this one last ran would be judged by the old list.
                node.follow_members(&judge.records).await?;
            }
            let requests = [KeyRequest::Shares, KeyRequest::Bundle];
            for request in requests.into_iter().filter(|it| has_shares || *it == KeyRequest::Bundle)
            {
                let mut replies = node.ask_for_keys(request);
                while let Some(reply) = replies.next().await {
                    gathered.further.extend(reply.shares);
                    gathered.given.extend(reply.bundle.map(|bundle| bundle.keyring));
                    if self.finish(judge, &gathered, &record).await? {
                        return Ok(None);
                    }
                }
            }
        }
        let is_open = self.finish(judge, &gathered, &record).await?;
        if is_open {
            return Ok(None);
        }
        let has_keyring = judge.wanted(&gathered.keyrings()).await?.is_some();
        Ok(Some(match (has_keyring, gathered.bundles().is_empty()) {
            (true, _) => OLD_SECRETS.to_owned(),
            (false, false) => STALE.to_owned(),
            (false, true) => self.explain(&gathered),
        }))
    }

    /// Reads the disks again each time: a drive may have been mounted meanwhile.
    async fn gather(&self, dirs: &[PathBuf], cluster: Option<&str>) -> Gathered {
        let mut found = off_the_runtime(|| FoundShares::read(&*self.disk, dirs));
        found.files.retain(|file| cluster.is_none_or(|cluster| file.cluster == cluster));
        let copies: Vec<_> = dirs.iter().map(|dir| dir.join(keyring::COPY)).collect();
        let file = self.files.paths().keyring.clone().unwrap_or_default();
        let mut gathered =
            Gathered { plain: keyring::usable(&file, &copies), found, ..Gathered::default() };
        // Two drives spare a call to Vault.
        if gathered.bundles().is_empty() {
            match self.shares.outside_shares_in(&gathered.found.files).await {
                Ok(shares) => gathered.further = shares,
                Err(why) => gathered.outside_fault = Some(why),
            }
        }
        gathered
    }

    /// Unlocks the machine if `gathered` is enough, and returns whether it was.
    async fn finish(
        &self,
        judge: &Judge,
        gathered: &Gathered,
        record: &SharesRecord,
    ) -> Result<bool, KvError> {
        let bundles = gathered.bundles();
        let keyrings = gathered.keyrings();
        let Some(wanted) = judge.wanted(&keyrings).await? else { return Ok(false) };
        // After the restore of an old backup, the shares have keys that later backups need.
        let keyring =
            bundles.iter().fold(wanted.clone(), |all, own| all.with_keys_of(&own.keyring));
        let was_sealed = self.files.were_sealed_by_shares();
        if !keyrings.iter().any(|keyring| self.files.unlock(keyring))
            || !judge.keychain.adopt(keyring.clone()).await?
        {
            return Ok(false);
        }
        let Some(sealer) = judge.keychain.sealer().await? else { return Ok(false) };
        self.take_sealed_keys(&keyring);
        let is_restored = self.shares.highest_epoch() > record.number;
        // A machine that still has the keyring in plain keeps it current until it has its share.
        let is_new_here = (record.is_sealed || is_restored) && gathered.plain.is_empty();
        let is_sealed = (was_sealed || is_new_here) && self.shares.custody() != KeyCustody::OwnFile;
        self.shares.retire_epochs(record);
        let epochs = bundles.into_iter().flat_map(|bundle| bundle.epochs).collect();
        self.shares
            .unlock(KeyBundle { keyring, epochs }, is_sealed.then(|| sealer.control_key().clone()));
        for fault in gathered.faults() {
            tracing::warn!("{fault}");
        }
        if is_sealed {
            tracing::info!("the keyring is unlocked");
        }
        Ok(true)
    }

    /// Opens the access keys that this machine got when it joined.
    fn take_sealed_keys(&self, keyring: &Keyring) {
        let sealed = self.node.as_ref().and_then(|node| node.sealed_keys());
        let text = sealed.and_then(|sealed| MachineShares::open_as_joiner(keyring, &sealed));
        if let Some(text) = text.filter(|_| self.files.get(KEYS).is_none()) {
            self.files.put_later(KEYS, &text);
        }
    }

    async fn note_outage(&self) {
        if let Some(node) = &self.node {
            node.catch_up_with_peers().await;
        }
    }

    /// With an outside database a banned machine reads the records, and would otherwise wait without end.
    async fn refuse_if_shut_out(&self, judge: &Judge) -> anyhow::Result<()> {
        let Some(id) = self.node.as_ref().and_then(|node| node.id()) else { return Ok(()) };
        match membership::nodes::get(&judge.records, id).await {
            Ok(own) if !own.state.is_trusted() => {
                bail!("this machine was shut out of the cluster: it is {}", own.state.name())
            }
            _ => Ok(()),
        }
    }

    fn explain(&self, gathered: &Gathered) -> String {
        let files = &gathered.found.files;
        let urls = self.node.as_ref().map(|node| node.machines()).unwrap_or_default();
        let name = |holder: &Holder| match holder {
            Holder::Machine(id) if urls.contains_key(id) => format!("{holder} ({})", urls[id]),
            _ => holder.to_string(),
        };
        let list = |holders: &BTreeSet<Holder>| Vec::from_iter(holders.iter().map(name)).join(", ");
        let newest = files.iter().flat_map(ShareFile::epochs).max_by_key(|epoch| epoch.number);
        let state = match newest {
            Some(epoch) => {
                let shares = files.iter().flat_map(ShareFile::shares).chain(&gathered.further);
                let present =
                    shares.filter(|share| epoch.has(share)).map(|share| share.holder).collect();
                let missing = &BTreeSet::from_iter(epoch.holders.keys().copied()) - &present;
                format!(
                    "the keyring needs the shares of two holders. Present: {}. Missing: {}",
                    list(&present),
                    list(&missing)
                )
            }
            None => {
                let own = self.node.as_ref().and_then(|node| node.id());
                let peers =
                    urls.keys().filter(|id| Some(**id) != own).map(|id| Holder::Machine(*id));
                match list(&peers.collect()) {
                    peers if peers.is_empty() => {
                        "no disk of this machine has a usable share of the keyring".to_owned()
                    }
                    peers => format!(
                        "this machine has no share of the keyring, and none of these is unlocked: {peers}"
                    ),
                }
            }
        };
        let faults: String = gathered.faults().iter().map(|fault| format!("; {fault}")).collect();
        format!("locked: {state}{faults}. {ADVICE}")
    }
}

impl Gathered {
    fn bundles(&self) -> Vec<KeyBundle> {
        key_shares::open(&self.found.files, &self.further).bundles
    }

    fn keyrings(&self) -> Vec<Keyring> {
        let opened = self.bundles().into_iter().map(|bundle| bundle.keyring);
        opened.chain(self.plain.clone()).chain(self.given.clone()).collect()
    }

    fn faults(&self) -> Vec<String> {
        let damaged = key_shares::open(&self.found.files, &self.further).damaged.into_iter();
        let damaged = damaged.map(|holder| format!("the share of {holder} is damaged"));
        let outside =
            self.outside_fault.iter().map(|why| format!("the outside holder fails: {why}"));
        self.found.faults.iter().cloned().chain(damaged).chain(outside).collect()
    }
}

impl Judge {
    /// The first of `keyrings` that opens the cluster's data.
    async fn wanted<'a>(&self, keyrings: &'a [Keyring]) -> Result<Option<&'a Keyring>, KvError> {
        for keyring in keyrings {
            if self.keychain.wants(keyring).await? {
                return Ok(Some(keyring));
            }
        }
        Ok(None)
    }
}
