//! Begins an epoch whenever the holders change, and settles it when all of them have it. Also the operator's switch.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use key_shares::{Epoch, EpochSecrets, Holder, SHARES_NEEDED};
use keys::KeyId;
use kv::KvError;
use membership::nodes::{self, KeyCustody, Node, NodeState};
use membership::version::{self, WITH_NODE_KEYS};
use placement::{DriveRole, Layout};
use runtime::{Progress, Worker};
use types::{DriveId, ErrorKind, NodeId};

use super::holders::MachineFacts;
use super::record::{TargetEpoch, UnerasedPlaces};
use super::{HolderPlan, HolderShortage, SavedCopy, ShareHoldings, SharesRecord};
use crate::keyring::KeyringRotation;
use crate::records::{RecordError, read_layout};

const LOOK: Duration = Duration::from_secs(2);
/// The pause while holders write their shares.
const SPREADING_LOOK: Duration = Duration::from_secs(1);

/// Why shares have not begun, or were not switched.
#[derive(Debug, thiserror::Error)]
pub enum SharesError {
    /// Release 0.4 cannot open them.
    #[error("shares need `undercroft upgrade finalize`")]
    NotFinalized,
    /// They would be a way to lose everything.
    #[error(
        "shares begin only after `undercroft key save FILE` has verified a current copy of the keyring"
    )]
    Unsaved,
    /// The cluster is too small.
    #[error(transparent)]
    Shortage(#[from] HolderShortage),
    /// Its drives are folders of one disk.
    #[error("`undercroft dev` keeps its keyring in plain")]
    Dev,
    /// The layout cannot be read.
    #[error(transparent)]
    Layout(#[from] RecordError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<kv::Contended> for SharesError {
    fn from(error: kv::Contended) -> Self {
        Self::Store(error.into())
    }
}

impl SharesError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFinalized | Self::Unsaved | Self::Shortage(_) | Self::Dev => {
                ErrorKind::Invalid
            }
            Self::Layout(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }

    fn is_failure(&self) -> bool {
        matches!(self, Self::Layout(_) | Self::Store(_))
    }
}

/// The state of the shares, as the records show it.
#[derive(Debug)]
pub struct SharesProgress {
    /// The record.
    pub record: SharesRecord,
    /// Whether shares are wanted: by the operator, or by default in a cluster that began with them.
    pub is_wanted: bool,
    /// The holders that the cluster should have.
    pub plan: HolderPlan,
    /// Why they could not begin now.
    pub obstacle: Option<SharesError>,
    /// The members that have not replaced their key since a drive with it has left.
    pub with_exposed_keys: Vec<NodeId>,
    /// The drives and machines that have the keyring in plain while there are no shares.
    places: BTreeSet<Holder>,
    key_in_use: Option<KeyId>,
}

/// What the records say of the machines and drives.
struct ClusterFacts {
    layout: Layout,
    nodes: Vec<Node>,
    key_in_use: Option<KeyId>,
}

impl SharesProgress {
    /// The target, if it has the holders of the plan.
    pub fn current_epoch(&self) -> Option<&Epoch> {
        let target = self.record.target.as_ref()?;
        (target.basis == self.plan.basis).then_some(&target.epoch)
    }

    /// The places that may still have the keyring in plain although shares hold it.
    pub fn unerased(&self) -> impl Iterator<Item = &Holder> {
        let unerased = self.record.unerased.iter().filter(|it| it.key == self.key_in_use);
        unerased.flat_map(|it| &it.places)
    }

    /// Whether one of those still belongs to the cluster, and so erases it when it returns.
    pub fn awaits_erasure(&self) -> bool {
        self.unerased().any(|place| self.places.contains(place))
    }

    /// Whether the holders have the shares of the plan, and need no older ones.
    pub fn is_complete(&self) -> bool {
        self.record.is_settled && self.current_epoch().is_some()
    }
}

/// The shares of several machines.
#[derive(Debug)]
pub struct AllHoldings(pub Vec<ShareHoldings>);

impl AllHoldings {
    /// The holders of `epoch` that are not known to have their shares. A machine must have it on all its open drives.
    pub fn lacking(&self, epoch: &Epoch) -> BTreeSet<Holder> {
        let mut lacking: BTreeSet<Holder> = epoch.holders.keys().copied().collect();
        for machine in &self.0 {
            for holder in machine.epochs.get(&epoch.id).into_iter().flat_map(BTreeMap::keys) {
                if machine.is_complete || !matches!(holder, Holder::Machine(_)) {
                    lacking.remove(holder);
                }
            }
        }
        lacking
    }
}

/// The worker `key-shares`, which one machine runs at a time.
pub(in crate::keyring) struct ShareLeader {
    pub(in crate::keyring) keyring: Arc<KeyringRotation>,
    /// The store's revision at the last look that found nothing to do.
    pub(in crate::keyring) idle_at: Option<types::Revision>,
}

#[async_trait::async_trait]
impl Worker for ShareLeader {
    fn name(&self) -> &'static str {
        "key-shares"
    }

    fn about(&self) -> &'static str {
        "Gives the holders new shares of the keyring after each change of machines or drives, and retires the old ones."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.look().await.map_err(|error| format!("{error:#}"))
    }
}

impl ShareLeader {
    async fn look(&mut self) -> anyhow::Result<Progress> {
        let revision = self.keyring.kv.settled(kv::Slices::CONTROL).await?;
        // The disks of a single server change without a record.
        if self.idle_at == Some(revision) && !self.keyring.others.is_alone() {
            return Ok(Progress::Idle(LOOK));
        }
        let is_idle = self.keyring.lead_shares().await?;
        self.idle_at = is_idle.then_some(revision);
        Ok(Progress::Idle(if is_idle { LOOK } else { SPREADING_LOOK }))
    }
}

impl KeyringRotation {
    /// Reads the state of the shares.
    ///
    /// # Errors
    /// When the records cannot be read.
    #[runtime::boxed]
    pub async fn shares_progress(&self) -> Result<SharesProgress, SharesError> {
        let kv = &*self.kv;
        let (record, began_with) =
            tokio::try_join!(SharesRecord::read(kv), version::began_with(kv))?;
        let is_default = began_with >= Some(WITH_NODE_KEYS) && !record.is_stored();
        let facts = ClusterFacts {
            layout: read_layout(kv).await?.map_or_else(Layout::empty, |(layout, _)| layout),
            nodes: nodes::list(&self.records).await?,
            key_in_use: self.keychain.needed_keys().await?.first().copied(),
        };
        let plan = self.holder_plan(&facts);
        let obstacle = match self.check_beginning(&plan).await {
            Err(error) if error.is_failure() => return Err(error),
            checked => checked.err(),
        };
        Ok(SharesProgress {
            is_wanted: record.is_on || is_default,
            record,
            plan,
            obstacle,
            with_exposed_keys: facts.with_exposed_keys(),
            places: facts.places(),
            key_in_use: facts.key_in_use,
        })
    }

    /// Asks for shares. The worker `key-shares` then makes them.
    ///
    /// # Errors
    /// [`SharesError`]. Nothing was changed then.
    #[runtime::boxed]
    pub async fn turn_shares_on(&self) -> Result<(), SharesError> {
        kv::transact(&self.runtime, || async {
            let SharesProgress { mut record, obstacle, .. } = self.shares_progress().await?;
            if let Some(obstacle) = obstacle.filter(|_| !record.is_sealed) {
                return Err(obstacle);
            }
            record.is_on = true;
            Ok(record.commit(&self.records).await?.then_some(()))
        })
        .await
    }

    /// Lets the machines write the keyring in plain again, and keeps shares from beginning by default.
    ///
    /// # Errors
    /// [`SharesError`].
    #[runtime::boxed]
    pub async fn turn_shares_off(&self) -> Result<(), SharesError> {
        kv::transact(&self.runtime, || async {
            let mut record = SharesRecord::read(&*self.kv).await?;
            if !record.is_stored() && version::used(&*self.kv).await? < WITH_NODE_KEYS {
                return Ok(Some(()));
            }
            record.number = record.number.max(self.files.shares().highest_epoch());
            record.is_on = false;
            Ok(record.without_epochs().commit(&self.records).await?.then_some(()))
        })
        .await
    }

    /// The shares of this machine, and of the others that answer.
    #[runtime::boxed]
    pub async fn all_holdings(&self) -> AllHoldings {
        let others = self.others.holdings().await.into_values();
        AllHoldings(others.chain([self.files.share_holdings()]).collect())
    }

    /// One step. Returns whether nothing is left to do until a record changes.
    pub(super) async fn lead_shares(&self) -> anyhow::Result<bool> {
        if self.keychain.keyring().is_none() {
            return Ok(false);
        }
        let progress = self.shares_progress().await?;
        let record = &progress.record;
        if self.files.shares().highest_epoch() > record.number {
            // The worker `keyring` corrects the record.
            return Ok(false);
        }
        if !progress.is_wanted {
            return Ok(true);
        }
        if let Some(epoch) = progress.current_epoch()
            && self.has_epoch(epoch).await
        {
            if !record.is_settled {
                self.settle(&progress, epoch).await?;
            } else if progress.awaits_erasure() {
                self.record_erasures(&progress).await?;
            }
            return Ok(record.is_settled && !progress.awaits_erasure());
        }
        // Once the keyring is sealed, a small cluster keeps its shares: only an operator may put it back in plain.
        let is_beginning = !record.is_sealed || self.files.share_holdings().has_plain;
        let may_split = match is_beginning {
            true => progress.obstacle.is_none(),
            false => progress.plan.holders.len() >= SHARES_NEEDED,
        };
        if may_split {
            self.begin_epoch(&progress).await?;
            return Ok(false);
        }
        let is_pointless = progress.plan.holders.is_empty() || !record.is_sealed;
        if is_pointless && (record.target.is_some() || record.is_sealed) {
            record.without_epochs().commit(&self.records).await?;
        }
        Ok(true)
    }

    /// If no running machine knows the epoch, its maker has crashed, or a restore has brought it back.
    async fn has_epoch(&self, epoch: &Epoch) -> bool {
        let _turn = self.turn.lock().await;
        self.fetch_epoch(epoch).await
    }

    /// Records how far `epoch` has spread.
    async fn settle(&self, progress: &SharesProgress, epoch: &Epoch) -> Result<(), KvError> {
        let mut record = progress.record.clone();
        // The first epoch erases the keyring in plain, so the saved copy must still be current then.
        if !record.is_sealed && progress.obstacle.is_some() {
            return Ok(());
        }
        let lacking = self.all_holdings().await.lacking(epoch);
        let is_enough = epoch.holders.len() - lacking.len() >= SHARES_NEEDED;
        if lacking.is_empty() {
            if !record.is_sealed {
                record.unerased = Some(UnerasedPlaces {
                    places: progress.places.clone(),
                    key: progress.key_in_use,
                });
            }
            record.is_settled = true;
            record.is_sealed = true;
            if record.commit(&self.records).await? {
                tracing::info!(epoch = epoch.number, "all holders have their new shares");
            }
        } else if is_enough
            && lacking.is_subset(&progress.plan.disabled)
            && record.opened_from < epoch.number
        {
            // A rotation goes on without disabled machines, and its keys must not lie under an epoch that a thief knows.
            record.opened_from = epoch.number;
            record.commit(&self.records).await?;
        }
        Ok(())
    }

    /// Silence is no erasure: a drive or a machine may be away.
    async fn record_erasures(&self, progress: &SharesProgress) -> Result<(), KvError> {
        let machines = self.all_holdings().await.0;
        let mut record = progress.record.clone();
        if let Some(unerased) = &mut record.unerased {
            unerased.places.retain(|place| machines.iter().all(|it| !it.erased.contains(place)));
        }
        record.unerased.take_if(|unerased| unerased.places.is_empty());
        if record != progress.record {
            record.commit(&self.records).await?;
        }
        Ok(())
    }

    async fn begin_epoch(&self, progress: &SharesProgress) -> anyhow::Result<()> {
        let mut record = progress.record.clone();
        record.number += 1;
        let secrets =
            EpochSecrets::new(record.number, &progress.plan.holders, &*self.runtime.entropy)?;
        let basis = progress.plan.basis.clone();
        record.target = Some(TargetEpoch { epoch: secrets.epoch().clone(), basis });
        record.is_on = true;
        record.is_settled = false;
        let _turn = self.turn.lock().await;
        if record.commit(&self.records).await? {
            self.files.shares().state.lock().learn([secrets]);
            let holders = progress.plan.holders.len();
            tracing::info!(epoch = record.number, holders, "the keyring gets new shares");
            self.files.spread().await;
        }
        Ok(())
    }

    async fn check_beginning(&self, plan: &HolderPlan) -> Result<(), SharesError> {
        if self.files.share_places().is_none() {
            return Err(SharesError::Dev);
        }
        if version::used(&*self.kv).await? < WITH_NODE_KEYS {
            return Err(SharesError::NotFinalized);
        }
        plan.shortage.map_or(Ok(()), Err)?;
        match SavedCopy::is_current(&*self.kv, &self.keychain).await? {
            Some(true) => Ok(()),
            Some(false) | None => Err(SharesError::Unsaved),
        }
    }

    fn holder_plan(&self, facts: &ClusterFacts) -> HolderPlan {
        let ClusterFacts { layout, nodes, key_in_use } = facts;
        let mut machines: BTreeMap<NodeId, MachineFacts> = BTreeMap::new();
        for drive in layout.drives.iter().filter(|drive| drive.state != DriveRole::Out) {
            let node = nodes.iter().find(|node| node.id == drive.node);
            let is_disabled = node.is_some_and(|node| node.state == NodeState::Disabled);
            let custody = match node {
                Some(node) if node.state.is_trusted() => node.keys.custody,
                None if nodes.is_empty() => self.files.shares().custody(),
                Some(_) | None => continue,
            };
            let new = || MachineFacts { drives: BTreeSet::new(), custody, is_disabled };
            machines.entry(drive.node).or_insert_with(new).drives.insert(drive.id);
        }
        // A machine replaces its key when a disk has left it. A server without peers has no key, but knows its disks.
        let mut history = String::new();
        for node in nodes {
            let is_holder =
                machines.get(&node.id).is_some_and(|it| it.custody != KeyCustody::OwnFile);
            if let Some(key) = node.keys.key.filter(|_| is_holder) {
                let _ = write!(history, "key {key}, ");
            } else if node.state == NodeState::Banned {
                let _ = write!(history, "ban {}, ", node.id);
            }
        }
        for (drive, made_at) in self.files.remade_drives().into_iter().filter(|_| nodes.is_empty())
        {
            let _ = write!(history, "disk {drive} {made_at}, ");
        }
        // A thief who has had the former keyring in memory has had the epoch, too.
        if let Some(key) = key_in_use {
            let _ = write!(history, "keyring {key}");
        }
        HolderPlan::new(machines, &history)
    }
}

impl ClusterFacts {
    fn with_exposed_keys(&self) -> Vec<NodeId> {
        let has_left = |id: &DriveId| self.layout.drive(*id).is_none();
        let members = self.nodes.iter().filter(|node| node.state.is_trusted());
        members.filter(|node| node.keys.drives.iter().any(has_left)).map(|node| node.id).collect()
    }

    /// A machine with `--keyring` has no copy on its drives, and an ephemeral gateway has none at all.
    fn places(&self) -> BTreeSet<Holder> {
        let has_copy = |node: &&Node| {
            node.state.is_trusted()
                && node.keys.custody != KeyCustody::OwnFile
                && !node.facts.is_ephemeral
        };
        let machines: BTreeSet<NodeId> =
            self.nodes.iter().filter(has_copy).map(|node| node.id).collect();
        let drives = self.layout.drives.iter().filter(|drive| drive.state != DriveRole::Out);
        let drives = drives.filter(|drive| self.nodes.is_empty() || machines.contains(&drive.node));
        let drives = drives.map(|drive| Holder::Drive(drive.id));
        drives.chain(machines.iter().copied().map(Holder::Machine)).collect()
    }
}
