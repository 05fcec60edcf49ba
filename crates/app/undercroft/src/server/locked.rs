//! Opens the keyring from shares before a start goes on, and tells operators while that waits.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bucket_keys::KeyService;
use commands::places::absolute;
use control::transport::locked;
use host::home::MachineFiles;
use host::keyring::{MachineShares, UnlockFile};
use host::places::{META_INSIDE, Mode};
use host::unlock::Unlock;
use runtime::Runtime;
use runtime::disk::Disk;
use systemd::ServiceNotifier;
use vault::VaultTransit;

use crate::config::ServerConfig;
use crate::listeners::EarlyListeners;
use crate::running;

/// Every start of a machine among others is locked for a moment. That is worth neither a warning nor a socket.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// This machine's part in the shares, with the outside holder of its settings.
pub(super) fn machine_shares(
    config: &ServerConfig,
    files: &MachineFiles,
    vault: Option<&Arc<VaultTransit>>,
    disk: &Arc<dyn Disk>,
    runtime: &Runtime,
) -> anyhow::Result<Arc<MachineShares>> {
    let outside: Option<Arc<dyn KeyService>> = match (
        &config.kms.unlock_file,
        config.kms.unlock_vault,
    ) {
        (None, false) => None,
        (Some(_), true) => bail!("set only one of `unlock-file` and `unlock-vault`"),
        (Some(file), false) => {
            ensure!(
                !files.paths().is_on_a_drive(file),
                "--unlock-file {} lies on a drive, whose thief would have both shares: put it on another disk",
                file.display()
            );
            Some(Arc::new(UnlockFile::new(absolute(file)?, disk.clone(), runtime.clone())))
        }
        (None, true) => Some(vault.context("`unlock-vault` needs `vault-address`")?.clone()),
    };
    ensure!(
        outside.is_none() || !config.has_own_keyring,
        "--keyring keeps the whole keyring in a file, so this machine holds no share: drop `unlock-file` and `unlock-vault`, \
         or --keyring"
    );
    Ok(MachineShares::new(config.has_own_keyring, outside, runtime.clone()))
}

/// The ways in which an operator learns of a lock.
pub(super) struct LockReport<'a> {
    pub(super) config: &'a ServerConfig,
    pub(super) unlock: &'a Arc<Unlock>,
    pub(super) files: &'a MachineFiles,
    pub(super) early: &'a EarlyListeners,
    pub(super) service: &'a ServiceNotifier,
    pub(super) disk: &'a Arc<dyn Disk>,
    pub(super) runtime: &'a Runtime,
}

impl LockReport<'_> {
    /// Runs the `start`, which ends with the unlock, and reports the lock meanwhile.
    pub(super) async fn during<T>(
        &self,
        start: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let tls = self.early.tls().filter(|_| self.files.is_locked());
        if let Some(tls) = tls {
            tls.use_stand_in()?;
        }
        let started = tokio::select! {
            started = start => started?,
            never = self.report() => never,
        };
        self.early.admin().inspect(|admin| admin.report_lock(None));
        if let Some(tls) = tls {
            tls.load_own().await?;
        }
        Ok(started)
    }

    async fn report(&self) -> ! {
        let mut reason = self.unlock.reason();
        // The sender lives as long as `self.unlock`.
        let _ = runtime::until(&mut reason, Option::is_some).await;
        self.runtime.clock.sleep(QUIET_TIME).await;
        let registered = self.early.admin().and_then(|admin| {
            running::register_locked(
                self.config,
                self.files,
                admin.address(),
                self.early.tls().is_some(),
            )
        });
        let mut dirs = self.directories();
        dirs.extend(registered.as_ref().map(|entry| entry.socket_dir()));
        let sockets =
            locked::serve(self.unlock.clone(), dirs, self.disk.clone(), &*self.runtime.clock);
        let texts = async {
            loop {
                let text = reason.borrow_and_update().clone();
                if let Some(text) = &text {
                    tracing::warn!("{text}");
                    self.service.status(text);
                }
                self.early.admin().inspect(|admin| admin.report_lock(text));
                let _ = reason.changed().await;
            }
        };
        tokio::select! {
            never = sockets => never,
            never = texts => never,
        }
    }

    fn directories(&self) -> Vec<PathBuf> {
        let paths = self.files.paths();
        let has_drives = matches!(self.config.mode, Mode::Serve { .. });
        let drives =
            paths.drives.iter().filter(|_| has_drives).map(|drive| drive.join(META_INSIDE));
        let others = drives.filter(|dir| *dir != paths.home);
        [paths.home.clone()].into_iter().chain(others).collect()
    }
}
