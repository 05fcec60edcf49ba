//! What every destination needs from the server to write a backup: the records, their holds and the keyring.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use host::cluster::on_thread;
use keys::Keyring;
use kv::lease::BatchIds;
use kv::transfer::{Sink, Summary, TransferError};
use kv::{Batch, Kv, KvError, Write, commit_known};
use object_records::Record as _;
use object_records::hold::{self, Hold, Orphans, Switch};
use runtime::Runtime;
use runtime::disk::Disk;
use tenancy::Keychain;
use types::{SessionId, UnixMillis};

use super::encrypted::{BackupDecryptor, BackupEncryptor, EncryptedHeader};
use super::name::{BackupForm, BackupName};
use crate::hold_clock::HoldClock;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// A hold ends so long after its last renewal, so that a lost machine or a removed file does not keep data for good.
const HOLD_TERM: Duration = Duration::from_secs(8 * 24 * 3600);
/// A write that takes longer ends the backup, whose snapshot keeps the metadata store from freeing space.
pub(super) const WRITE_LIMIT: Duration = Duration::from_secs(120);
const NO_KEYRING: &str = "this machine lacks the keyring, which encrypts the backup";

/// The handles of the server.
#[derive(Clone)]
pub(super) struct BackupWriter {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) batch_ids: BatchIds,
    pub(super) runtime: Runtime,
    pub(super) hold_clock: Arc<HoldClock>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) keychain: Keychain,
    pub(super) cluster: String,
}

/// An encrypted backup that went into a sink, and has yet to be read back.
pub(super) struct SentBackup {
    header: EncryptedHeader,
    plain_bytes: u64,
    keyring: Arc<Keyring>,
}

/// Compares the bytes that a destination returns with a [`SentBackup`].
pub(super) struct ReadBack<'a> {
    sent: &'a SentBackup,
    decryptor: BackupDecryptor<'a>,
    plain_bytes: u64,
}

struct EncryptingSink<'a> {
    encryptor: BackupEncryptor,
    inner: &'a mut dyn Sink,
}

/// The reason in the hold of the backup at this path or URL.
pub(super) fn hold_reason(location: &str) -> String {
    format!("scheduled backup {location}")
}

/// Runs a call that may hang on a thread that the server can abandon.
pub(super) async fn detached<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    on_thread("backup", call).await.map_err(|_| io::Error::other("the system gives no threads"))
}

impl BackupWriter {
    /// Names a backup that will have a hold.
    pub(super) fn held_name(
        &self,
        number: u32,
        now: UnixMillis,
        form: BackupForm,
    ) -> anyhow::Result<BackupName> {
        BackupName::new(&self.cluster, number, now, self.runtime.entropy.nonzero_u64(), form)
    }

    pub(super) async fn send_plain(
        &self,
        now: UnixMillis,
        sink: &mut dyn Sink,
    ) -> Result<Summary, TransferError> {
        kv::transfer::backup(&*self.kv, &self.cluster, now, sink, &mut |_| {}).await
    }

    /// Encrypts under the key in use. The records need that key too, so any keyring that can restore them opens the file.
    pub(super) async fn send_encrypted(
        &self,
        now: UnixMillis,
        sink: &mut dyn Sink,
    ) -> anyhow::Result<SentBackup> {
        let sealer = self.keychain.sealer().await?.context(NO_KEYRING)?;
        let keyring = self.keychain.keyring().context(NO_KEYRING)?;
        let entropy = self.runtime.entropy.clone();
        let encryptor = BackupEncryptor::new(&self.cluster, now, sealer.control_key(), entropy)?;
        let header = encryptor.header().clone();
        let mut encrypting = EncryptingSink { encryptor, inner: sink };
        let summary = match self.send_plain(now, &mut encrypting).await {
            Err(TransferError::Sink(error)) => return Err(error.into()),
            sent => sent?,
        };
        encrypting.inner.put(encrypting.encryptor.finish().into()).await?;
        Ok(SentBackup { header, plain_bytes: summary.len_bytes, keyring })
    }

    /// Whether backups may be deleted. After a restore the operator may need any of them until `meta reconcile`.
    pub(super) async fn is_reconciled(&self) -> Result<bool, KvError> {
        let Some(found) = self.kv.get(&hold::switch_key()).await? else { return Ok(true) };
        Ok(Switch::decode(&found.value).is_ok_and(|switch| switch.orphans == Orphans::On))
    }

    /// A hold with a `session` ends with this process, unless [`Self::confirm_hold`] follows.
    pub(super) async fn put_hold(
        &self,
        name: &BackupName,
        location: &str,
        session: Option<SessionId>,
    ) -> Result<(), KvError> {
        let hold = Hold {
            v: 1,
            revision: self.kv.revision().await?,
            reason: hold_reason(location),
            created_at_ms: self.runtime.clock.now(),
            until_ms: self.hold_clock.after(HOLD_TERM).await,
            session,
        };
        let mut batch = Batch::default();
        batch.put(hold::key(name.id), hold.encode());
        self.commit(batch).await
    }

    /// Lets a hold outlive this process.
    pub(super) async fn confirm_hold(&self, name: &BackupName) -> Result<(), KvError> {
        self.change_hold(name, |hold| Some(Hold { session: None, ..hold })).await
    }

    /// Extends a hold once a day. It never shortens one.
    pub(super) async fn renew_hold(&self, name: &BackupName) -> Result<(), KvError> {
        let due_below = self.hold_clock.after(HOLD_TERM - DAY).await;
        let until_ms = self.hold_clock.after(HOLD_TERM).await;
        let renewed = |hold: Hold| (hold.until_ms < due_below).then_some(Hold { until_ms, ..hold });
        self.change_hold(name, renewed).await
    }

    /// Never brings back a hold that an operator removed.
    async fn change_hold(
        &self,
        name: &BackupName,
        change: impl FnOnce(Hold) -> Option<Hold>,
    ) -> Result<(), KvError> {
        let key = hold::key(name.id);
        let Some(found) = self.kv.get(&key).await? else { return Ok(()) };
        let Some(hold) = Hold::decode(&found.value).ok().and_then(change) else { return Ok(()) };
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), Some(found.revision)).put(key, hold.encode());
        self.commit(batch).await
    }

    pub(super) async fn release_hold(&self, name: &BackupName) -> Result<(), KvError> {
        let mut batch = Batch::default();
        batch.write(Write::Delete(hold::key(name.id)));
        self.commit(batch).await
    }

    pub(super) async fn commit(&self, batch: Batch) -> Result<(), KvError> {
        commit_known(&*self.kv, (self.batch_ids)(), batch).await.map(drop)
    }

    pub(super) fn after(&self, time: Duration) -> UnixMillis {
        UnixMillis(self.runtime.clock.now().0.saturating_add(time.as_millis() as u64))
    }
}

impl SentBackup {
    pub(super) fn read_back(&self) -> ReadBack<'_> {
        let decryptor = BackupDecryptor::new(Some(&self.keyring));
        ReadBack { sent: self, decryptor, plain_bytes: 0 }
    }
}

impl ReadBack<'_> {
    pub(super) fn take(&mut self, piece: &[u8]) -> anyhow::Result<()> {
        self.plain_bytes += self.decryptor.decrypt(piece)?.len() as u64;
        Ok(())
    }

    /// The header has the file's own key, so whole chunks under the same header are those that were sent.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        let header = self.decryptor.finish()?;
        let is_same = header == self.sent.header && self.plain_bytes == self.sent.plain_bytes;
        anyhow::ensure!(is_same, "it is another backup");
        Ok(())
    }
}

#[async_trait::async_trait]
impl Sink for EncryptingSink<'_> {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        self.inner.put(self.encryptor.encrypt(&bytes).into()).await
    }
}
