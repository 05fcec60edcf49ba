//! The outside holder: an unlock file or Vault encrypts one share, which then lies on the machine's drives.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bucket_keys::{KeyService, ServiceCiphertext, ServiceError};
use key_shares::{HeldShare, Holder, HolderSecret, OutsideShare, ShareFile};
use runtime::Runtime;
use runtime::disk::Disk;
use types::NodeId;
use zeroize::Zeroizing;

use super::MachineShares;
use crate::detached::on_thread;
use crate::home::check_private;
use crate::small_file::read_text;

const DEADLINE: Duration = Duration::from_secs(5);
/// Begins [`OutsideShare::key`] for an unlock file; its path follows.
const FILE_PREFIX: &str = "file:";

/// The file of `--unlock-file`. It is read for each use, and never written.
pub struct UnlockFile {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    runtime: Runtime,
}

impl UnlockFile {
    /// The file at the absolute `path`.
    pub fn new(path: PathBuf, disk: Arc<dyn Disk>, runtime: Runtime) -> Self {
        Self { path, disk, runtime }
    }

    async fn secret(&self) -> Result<HolderSecret, ServiceError> {
        let path = self.path.clone();
        let disk = self.disk.clone();
        let read = on_thread("unlock-file", move || read_secret(&*disk, &path)).await;
        let read = read.map_err(anyhow::Error::from).flatten();
        read.map_err(|error| ServiceError(format!("{error:#}")))
    }
}

#[async_trait::async_trait]
impl KeyService for UnlockFile {
    fn wraps_new_keys(&self) -> bool {
        true
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<ServiceCiphertext, ServiceError> {
        let ciphertext = self.secret().await?.encrypt(plaintext, &*self.runtime.entropy);
        Ok(ServiceCiphertext { key: format!("{FILE_PREFIX}{}", self.path.display()), ciphertext })
    }

    async fn decrypt(
        &self,
        wrapped: &ServiceCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, ServiceError> {
        let other =
            || ServiceError(format!("{} has another secret than before", self.path.display()));
        self.secret().await?.decrypt(&wrapped.ciphertext).ok_or_else(other)
    }
}

/// Blocks.
fn read_secret(disk: &dyn Disk, path: &Path) -> anyhow::Result<HolderSecret> {
    check_private(path)?;
    let text = read_text(disk, path)?.with_context(|| format!("{} is missing", path.display()))?;
    HolderSecret::parse(&text).with_context(|| format!("{} is no unlock file", path.display()))
}

/// The unlock file that has encrypted `share`; `None` for Vault.
pub(super) fn file_of(share: &OutsideShare) -> Option<&Path> {
    share.key.strip_prefix(FILE_PREFIX).map(Path::new)
}

/// Decrypts `share` with the unlock file that has encrypted it, if that is still there. Blocks.
pub(super) fn open_with_file(disk: &dyn Disk, share: &OutsideShare) -> Option<HeldShare> {
    let secret = read_secret(disk, file_of(share)?).ok()?;
    Some(HeldShare::new(share.epoch, share.holder, &secret.decrypt(&share.ciphertext)?))
}

impl MachineShares {
    /// The shares in `files` that the outside holder decrypts, or why it decrypts none.
    pub(crate) async fn outside_shares_in(
        &self,
        files: &[ShareFile],
    ) -> Result<Vec<HeldShare>, String> {
        let mut encrypted: Vec<&OutsideShare> = Vec::new();
        for share in files.iter().flat_map(ShareFile::outside_shares) {
            if !encrypted.contains(&share) {
                encrypted.push(share);
            }
        }
        let mut opened = Vec::new();
        let mut fault = None;
        for share in encrypted {
            match self.decrypt(share).await {
                Ok(share) => opened.push(share),
                Err(why) => fault = Some(why),
            }
        }
        fault.filter(|_| opened.is_empty()).map_or(Ok(opened), Err)
    }

    /// Whether an epoch has a share for the outside holder of `node` that this process has not seen decrypted.
    pub(super) fn lacks_outside_share(&self, node: NodeId) -> bool {
        let state = self.state.lock();
        let mut wanted = state.epochs.iter().filter_map(|it| it.share_of(Holder::Outside(node)));
        wanted.any(|share| state.outside_shares.iter().all(|known| known.epoch != share.epoch))
    }

    /// Tests that the outside holder of `node` decrypts its shares, and has it encrypt those that it does not.
    pub(super) async fn renew_outside_shares(&self, node: NodeId) {
        let (wanted, known): (Vec<_>, Vec<_>) = {
            let state = self.state.lock();
            let wanted = state.epochs.iter().filter_map(|it| it.share_of(Holder::Outside(node)));
            let found = state.found.iter().flat_map(ShareFile::outside_shares);
            (wanted.collect(), state.outside_shares.iter().chain(found).cloned().collect())
        };
        let mut tested = Vec::new();
        let mut fault = None;
        for share in wanted {
            let known = known.iter().find(|known| known.epoch == share.epoch);
            match self.tested_ciphertext(&share, known).await {
                Ok(encrypted) => tested.push(encrypted),
                Err(why) => fault = Some(why),
            }
        }
        let mut state = self.state.lock();
        if let Some(why) = fault.as_ref().filter(|_| state.outside_fault.is_none()) {
            tracing::warn!("the outside holder of a share fails: {why}");
        }
        state.outside_shares = tested;
        state.outside_fault = fault;
    }

    async fn tested_ciphertext(
        &self,
        share: &HeldShare,
        known: Option<&OutsideShare>,
    ) -> Result<OutsideShare, String> {
        if let Some(known) = known
            && self.decrypt(known).await.is_ok_and(|opened| opened == *share)
        {
            return Ok(known.clone());
        }
        let ServiceCiphertext { key, ciphertext } =
            self.call(self.holder()?.encrypt(share.expose())).await?;
        let encrypted = OutsideShare { epoch: share.epoch, holder: share.holder, key, ciphertext };
        // A token that may only encrypt would otherwise count as a holder.
        match self.decrypt(&encrypted).await? == *share {
            true => Ok(encrypted),
            false => Err("it decrypts a share to other bytes".to_owned()),
        }
    }

    async fn decrypt(&self, share: &OutsideShare) -> Result<HeldShare, String> {
        let wrapped =
            ServiceCiphertext { key: share.key.clone(), ciphertext: share.ciphertext.clone() };
        let bytes = self.call(self.holder()?.decrypt(&wrapped)).await?;
        Ok(HeldShare::new(share.epoch, share.holder, &bytes))
    }

    fn holder(&self) -> Result<&dyn KeyService, String> {
        let unset = || "the server was started without --unlock-file and --unlock-vault".to_owned();
        self.outside.as_deref().ok_or_else(unset)
    }

    async fn call<T>(
        &self,
        request: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, String> {
        let reply = runtime::timeout(&*self.runtime.clock, DEADLINE, request).await;
        let reply =
            reply.ok_or_else(|| format!("it did not answer within {} s", DEADLINE.as_secs()))?;
        reply.map_err(|ServiceError(why)| why)
    }
}
