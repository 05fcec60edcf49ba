//! Operations on the shares of the keyring, and their part in health.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::keyring::{HolderShortage, KeyringRotation, ShareHoldings, SharesError, SharesProgress};
use key_shares::{Holder, SHARES_NEEDED};
use membership::nodes::KeyCustody;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, Revision};

use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};

/// How long a switch waits for the machines to follow it.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(500);

const EXPOSED: &str = "a stolen drive opens the tables, the access keys and the objects that it holds, because it has the \
    keyring in plain";
const FRAGILE: &str = "too few holders are left for the keyring's shares, so a further loss and a restart would lock the \
    cluster until `undercroft key unlock FILE`: add a machine or drive, give each machine --unlock-file, or run \
    `undercroft key shares off`";
const CHANGING: &str = "the keyring's new shares have not reached all holders, so the former shares still open it: \
    `undercroft key shares status` names those that lack theirs";

/// Shows who holds the shares of the keyring, and what a theft would open.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetShares;

/// Replaces the keyring on the drives by shares, of which two open it. Needs a verified copy of the keyring.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EnableShares;

/// Puts the keyring on the drives in plain again, and erases the shares.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DisableShares;

/// The state of the shares.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SharesStatus {
    /// How far they are.
    pub state: SharesState,
    /// The smallest theft that opens the keyring, if each drive is a disk of its own.
    pub opened_by: SmallestTheft,
    /// Set if a smaller theft may open it, such as that of a disk with two shares. It says what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Why shares cannot begin now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// The number of the newest epoch. Each change of the holders begins one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// The holders of that epoch.
    pub holders: Vec<HolderInfo>,
}

/// How far the shares are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SharesState {
    /// There are none, and none are wanted.
    Off,
    /// They are wanted, and begin once the obstacle is gone.
    Waiting,
    /// New shares are on their way to the holders, or the former ones are being erased.
    Changing,
    /// All holders have received their shares, and no others are needed.
    On,
}

/// The smallest theft that opens the keyring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SmallestTheft {
    /// A drive has the keyring in plain.
    OneDrive,
    /// A whole machine, or two of its drives, or a drive and its outside holder.
    OneMachine,
    /// Two machines, or a drive of each.
    TwoMachines,
    /// The file of `--keyring`.
    KeyringFile,
}

/// A holder of a share.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct HolderInfo {
    /// `machine/ID`, `drive/ID` or `outside/ID`.
    #[schemars(with = "String")]
    pub holder: Holder,
    /// Whether it has answered just now, and has its share.
    pub has_share: bool,
}

/// An operation on the shares failed.
#[derive(Debug, thiserror::Error)]
pub enum SharesRequestError {
    /// The switch was not set.
    #[error("{0}. Nothing was changed")]
    Refused(SharesError),
    /// The records cannot be read.
    #[error(transparent)]
    Unread(#[from] SharesError),
}

impl OperationError for SharesRequestError {
    fn kind(&self) -> ErrorKind {
        let (Self::Refused(error) | Self::Unread(error)) = self;
        error.kind()
    }
}

impl SharesRequestError {
    fn of_switch(error: SharesError) -> Self {
        if error.kind() == ErrorKind::Invalid { Self::Refused(error) } else { error.into() }
    }
}

impl Operation for GetShares {
    const NAME: &'static str = "key_shares";
    type Reply = SharesStatus;
    type Error = SharesRequestError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(status(control).await?)
    }
}

impl Operation for EnableShares {
    const NAME: &'static str = "enable_key_shares";
    type Reply = SharesStatus;
    type Error = SharesRequestError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        control.keyring.turn_shares_on().await.map_err(SharesRequestError::of_switch)?;
        progress("the holders write their shares");
        Ok(await_change(control).await?)
    }
}

impl Operation for DisableShares {
    const NAME: &'static str = "disable_key_shares";
    type Reply = SharesStatus;
    type Error = SharesRequestError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        control.keyring.turn_shares_off().await.map_err(SharesRequestError::of_switch)?;
        progress("the machines write the keyring");
        Ok(await_change(control).await?)
    }
}

/// The status once no change is under way, or after [`PATIENCE`].
async fn await_change(control: &Control) -> Result<SharesStatus, SharesError> {
    let clock = &control.runtime.clock;
    let deadline = clock.monotonic() + PATIENCE;
    loop {
        let status = status(control).await?;
        if status.state != SharesState::Changing || clock.monotonic() >= deadline {
            return Ok(status);
        }
        clock.sleep(POLL).await;
    }
}

async fn status(control: &Control) -> Result<SharesStatus, SharesError> {
    let progress = control.keyring.shares_progress().await?;
    let SharesProgress { record, is_wanted, plan, obstacle, .. } = &progress;
    let machines = control.keyring.all_holdings().await;
    let epoch = record.target.as_ref().map(|target| &target.epoch);
    let lacking = epoch.map(|epoch| machines.lacking(epoch)).unwrap_or_default();
    let holders = epoch.into_iter().flat_map(|epoch| epoch.holders.keys());
    let holders =
        holders.map(|holder| HolderInfo { holder: *holder, has_share: !lacking.contains(holder) });
    let has_plain = machines.0.iter().any(|machine| machine.has_plain);
    let is_only_target = |id| Some(id) == epoch.map(|epoch| &epoch.id);
    let has_older = machines.0.iter().any(|machine| !machine.epochs.keys().all(is_only_target));
    let is_sealed_somewhere = machines.0.iter().any(|machine| machine.is_sealed);
    let is_beginning = !record.is_sealed || has_plain;
    let is_blocked = is_beginning || plan.holders.len() < SHARES_NEEDED;
    let obstacle = obstacle.as_ref().filter(|_| is_blocked && !progress.is_complete());
    let state = match is_wanted {
        false if has_older || is_sealed_somewhere => SharesState::Changing,
        false => SharesState::Off,
        true if obstacle.is_some() => SharesState::Waiting,
        true if progress.awaits_erasure() => SharesState::Changing,
        true if progress.is_complete() && !has_older && !has_plain => SharesState::On,
        true => SharesState::Changing,
    };
    // Also in the former epochs, which count until they are erased.
    let held =
        machines.0.iter().flat_map(|machine| machine.epochs.values()).flat_map(BTreeMap::keys);
    let mut all_holders = held.chain(epoch.into_iter().flat_map(|epoch| epoch.holders.keys()));
    let is_by_machines = epoch.is_some() && all_holders.all(|it| matches!(it, Holder::Machine(_)));
    let opened_by = match plan.shortage {
        Some(HolderShortage::OwnFiles) => SmallestTheft::KeyringFile,
        _ if is_beginning || progress.unerased().next().is_some() => SmallestTheft::OneDrive,
        _ if is_by_machines && !plan.has_own_files => SmallestTheft::TwoMachines,
        _ => SmallestTheft::OneMachine,
    };
    let warning = unerased_warning(&progress)
        .or_else(|| exposed_key_warning(&progress))
        .or_else(|| machines.0.iter().find_map(|it| it.leftover.as_deref()).map(leftover_warning))
        .or_else(|| machines.0.iter().find_map(shared_disk_warning));
    Ok(SharesStatus {
        state,
        opened_by,
        warning,
        obstacle: obstacle.map(ToString::to_string),
        epoch: epoch.map(|epoch| epoch.number),
        holders: holders.collect(),
    })
}

fn unerased_warning(progress: &SharesProgress) -> Option<String> {
    let places: Vec<_> = progress.unerased().map(Holder::to_string).collect();
    (!places.is_empty()).then(|| {
        format!(
            "the keyring may still lie in plain on {}. Each erases it when it is online; if one is gone, run \
             `undercroft key rotate --all`",
            places.join(", ")
        )
    })
}

fn leftover_warning(path: &Path) -> String {
    format!(
        "{} may hold keys in plain, which a stolen drive would reveal: move it off the drive, or delete it",
        path.display()
    )
}

fn exposed_key_warning(progress: &SharesProgress) -> Option<String> {
    let id = progress.with_exposed_keys.first()?;
    Some(format!(
        "a removed drive has the key of machine {id}, with which its finder gets the keyring. That machine replaces its key \
         when it runs; if it is gone, remove it, and after a theft run `undercroft node stolen {id} --save FILE`"
    ))
}

fn shared_disk_warning(machine: &ShareHoldings) -> Option<String> {
    let disk = machine.shared_disk.as_ref()?;
    Some(format!(
        "the disk {disk} has two shares, so its theft opens the keyring: give each drive, and --unlock-file, a disk of its own"
    ))
}

/// Says in health what a stolen drive opens, and what is wrong with this machine's shares.
pub struct SharesCheck {
    kv: Arc<dyn kv::Kv>,
    keyring: Arc<KeyringRotation>,
    /// The state takes several reads, so it serves until a control record changes.
    known: Mutex<Option<(Revision, Arc<SharesProgress>)>>,
}

impl SharesCheck {
    /// For this server.
    pub fn new(control: &Control) -> Self {
        Self { kv: control.kv.clone(), keyring: control.keyring.clone(), known: Mutex::default() }
    }

    async fn progress(&self) -> Option<Arc<SharesProgress>> {
        let revision = self.kv.settled(kv::Slices::CONTROL).await.ok()?;
        if let Some((_, known)) = self.known.lock().as_ref().filter(|(at, _)| *at == revision) {
            return Some(known.clone());
        }
        let progress = Arc::new(self.keyring.shares_progress().await.ok()?);
        *self.known.lock() = Some((revision, progress.clone()));
        Some(progress)
    }
}

#[async_trait::async_trait]
impl HealthCheck for SharesCheck {
    async fn findings(&self) -> Option<Findings> {
        let progress = self.progress().await?;
        let files = &self.keyring.files;
        let is_sealed = files.shares().is_sealed();
        let mut found = Findings::default();
        found
            .gauges
            .push(("undercroft_keyring_in_plain", u64::from(!is_sealed && !files.is_own())));
        found.notes.extend(exposed_key_warning(&progress));
        found.notes.extend(unerased_warning(&progress));
        if files.shares().custody() == KeyCustody::OwnFile {
            return Some(found);
        }
        match &progress.obstacle {
            _ if is_sealed => {}
            Some(SharesError::Dev) => {}
            Some(obstacle) => found.notes.push(format!("{EXPOSED}: {obstacle}")),
            None if progress.is_wanted => {
                found.notes.push(format!("{EXPOSED}: shares replace it once all holders run"))
            }
            None => found.notes.push(format!("{EXPOSED}: run `undercroft key shares on`")),
        }
        if is_sealed && progress.plan.shortage == Some(HolderShortage::TooFew) {
            found.problems.push(FRAGILE.to_owned());
        } else if is_sealed && progress.is_wanted && !progress.is_complete() {
            found.notes.push(CHANGING.to_owned());
        }
        found.notes.extend(shared_disk_warning(&files.share_holdings()));
        let failures = files.share_failures().into_iter();
        found.problems.extend(failures.map(|why| {
            format!("{why}. Check the space and the permissions there; the server retries")
        }));
        found.problems.extend(files.shares().outside_fault().map(|why| {
            format!(
                "the outside holder of a share fails, so a restart may lock this machine: {why}"
            )
        }));
        found.notes.extend(files.replaced_shares().iter().map(|file| {
            format!("the share in {} was damaged, and was replaced from the others", file.display())
        }));
        found.notes.extend(files.leftovers().iter().map(|path| leftover_warning(path)));
        Some(found)
    }
}
