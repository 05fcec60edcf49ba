//! Connects the machine's files to the drives and the keyring of each moment.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keys::{KeyId, Purpose};
use kv::Kv;
use net::LocalTransport;
use objects::Engine;
use runtime::disk::Disk;
use runtime::{Clock, Progress, Worker};
use tenancy::formats::is_format_3;

use super::{Cluster, Found, Places, look_at};
use crate::home::{self, CopyKey, CopyOwner, DriveSet, KeyringSource, MachineFiles, Sealing};
use crate::keyring::KeyringFiles;
use crate::metadata::Marker;
use crate::places::{META_INSIDE, SINGLE};

/// How often the worker looks for a change of drives or keys.
const LOOK: Duration = Duration::from_millis(250);
/// How often it verifies the copies without such a change.
const VERIFY: Duration = Duration::from_secs(5);

/// The metadata directory of `serve`. A drive stands in for a `named` one whose disk is dead or not mounted.
pub fn metadata_directory(
    disk: &Arc<dyn Disk>,
    data: &[PathBuf],
    named: Option<PathBuf>,
) -> PathBuf {
    let is_away = |meta: &Path| match data.iter().find(|drive| meta.starts_with(drive)) {
        _ if disk.exists(&meta.join(SINGLE)).unwrap_or(false) => false,
        Some(drive) => !matches!(look_at(disk, drive), Found::Drive(_)),
        None => matches!(look_at(disk, meta), Found::Unreadable(_)),
    };
    let usable = named.filter(|meta| !(is_away(meta) && home::has_copies(&**disk, data)));
    usable.or_else(|| home::choose_among(disk, data)).unwrap_or_else(|| META_INSIDE.into())
}

/// The worker that keeps the copies current.
pub struct CopyKeeper {
    files: MachineFiles,
    sources: Arc<CopySources>,
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    seen: Option<(DriveSet, Option<(KeyId, KeyringSource)>)>,
    verify_at: Duration,
}

struct CopySources {
    carrier: Arc<LocalTransport>,
    places: Arc<Places>,
    engine: Engine,
    keyring: Arc<KeyringFiles>,
    may_seal: bool,
    is_format_3: AtomicBool,
}

impl Cluster {
    /// Copies the machine's files to the drives, and returns the worker that goes on with it.
    ///
    /// # Errors
    /// When the metadata does not answer, or no place takes a new secret.
    #[runtime::boxed]
    pub async fn keep_copies(
        &self,
        engine: Engine,
        keyring: Arc<KeyringFiles>,
    ) -> anyhow::Result<CopyKeeper> {
        let (files, runtime) = (self.maker.files().clone(), self.maker.runtime().clone());
        let (may_seal, is_format_3) =
            (files.paths().may_seal(), is_format_3(&*self.kv).await?.into());
        let (carrier, places) = (self.carrier.clone(), self.places.clone());
        let sources =
            Arc::new(CopySources { carrier, places, engine, keyring, may_seal, is_format_3 });
        let owner = CopyOwner { cluster: self.record.id.clone(), node: self.node };
        let (kv, clock, source) = (self.kv.clone(), runtime.clock.clone(), sources.clone());
        let marker = Marker::new(&self.record.id, self.store.engine()).text();
        runtime::off_the_runtime(|| files.attach(owner, &marker, runtime, move || source.look()))?;
        Ok(CopyKeeper { files, sources, kv, clock, seen: None, verify_at: Duration::ZERO })
    }
}

impl CopySources {
    fn look(&self) -> (DriveSet, Sealing) {
        let (layout, holders) = (self.engine.layout(), self.keyring.holders());
        let open = self.carrier.drives().into_iter();
        let is_format_3 = self.is_format_3.load(Ordering::Relaxed);
        let drives = DriveSet {
            may_roll_back: !is_format_3,
            open: open.filter_map(|id| Some((id, self.places.get(id).path?))).collect(),
            members: layout.drives.iter().map(|drive| drive.id).collect(),
            is_keyring_kept: holders.is_off_the_drives
                || holders.drives.iter().any(|id| layout.drive(*id).is_some())
                || self.keyring.has_shares_within(&layout),
        };
        if let Some(key) = self.keyring.shares().sealing_key() {
            return (drives, Sealing::Under(CopyKey { key, source: KeyringSource::Shares }));
        }
        // A keyring is durable before the keychain has it.
        let sealing = match (self.may_seal && is_format_3, self.keyring.keychain().keyring()) {
            (false, _) => Sealing::Plain,
            (true, Some(keyring)) => {
                let key = keyring.newest(Purpose::Control).clone();
                Sealing::Under(CopyKey { key, source: KeyringSource::OwnFile })
            }
            (true, None) => Sealing::Waiting,
        };
        (drives, sealing)
    }
}

#[async_trait::async_trait]
impl Worker for CopyKeeper {
    fn name(&self) -> &'static str {
        "machine-files"
    }

    fn about(&self) -> &'static str {
        "Keeps a copy of this machine's identity, keys and certificates on each drive, and wipes removed drives."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let (is_final, is_due) =
            (&self.sources.is_format_3, self.clock.monotonic() >= self.verify_at);
        if is_due && !is_final.load(Ordering::Relaxed) {
            let format = runtime::timeout(&*self.clock, VERIFY, is_format_3(&*self.kv)).await;
            is_final.store(matches!(format, Some(Ok(true))), Ordering::Relaxed);
        }
        let now = Some(match self.sources.look() {
            (drives, Sealing::Under(key)) => (drives, Some(key.id())),
            (drives, Sealing::Plain | Sealing::Waiting) => (drives, None),
        });
        if is_due || now != self.seen {
            self.files.refresh().await.map_err(|error| format!("{error:#}"))?;
            (self.seen, self.verify_at) = (now, self.clock.monotonic() + VERIFY);
        }
        Ok(Progress::Idle(LOOK))
    }

    fn round_asked(&mut self) {
        self.verify_at = Duration::ZERO;
    }
}
