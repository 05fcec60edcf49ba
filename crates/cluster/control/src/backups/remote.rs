//! The folder of `--backup-to`.
//!
//! Not every S3 server has conditional writes, so machines take turns through their holds. A hold has its writer's
//! session until the backup was read back; the earliest such hold has the turn. Only order depends on this, not safety:
//! names never collide, and a machine deletes only backups that it listed before it wrote its own.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use http::Method;
use kv::{Cursor, KvError};
use object_records::Record as _;
use object_records::hold::{self, Hold};
use outbound::OutboundClient;
use types::{Revision, UnixMillis};

use super::bucket::{BackupBucket, BackupUrl, key_of_aws};
use super::name::{BackupForm, BackupName};
use super::schedule::{BackupFolder, BackupOrder, Written};
use super::state::{BucketKeyFinder, KnownBackup};
use super::upload::{self, BackupUpload};
use super::writer::{BackupWriter, SentBackup, detached, hold_reason};

/// A machine that is silent for this long loses its turn, though its session may live on.
const TURN_MAX: Duration = Duration::from_secs(2 * 3600);

/// One cluster's backups in a bucket.
pub(super) struct RemoteFolder<'a> {
    writer: &'a BackupWriter,
    bucket: BackupBucket,
    backups: Vec<BackupName>,
    /// The ids of the holds that were confirmed before the listing.
    confirmed: BTreeSet<u64>,
}

struct StoredHold {
    id: u64,
    hold: Hold,
    committed_at: Revision,
}

impl<'a> RemoteFolder<'a> {
    pub(super) async fn open(
        writer: &'a BackupWriter,
        url: &BackupUrl,
        finder: &BucketKeyFinder,
        outbound: &OutboundClient,
    ) -> anyhow::Result<Self> {
        let clock = writer.runtime.clock.clone();
        let key = match finder {
            BucketKeyFinder::File(read) => {
                let read = read.clone();
                detached(move || read()).await??
            }
            BucketKeyFinder::Aws => key_of_aws(outbound.without_guard(), clock.clone()).await?,
        };
        let bucket = BackupBucket::new(url.clone(), key, outbound.clone(), clock);
        // The holds come first, so the listing has the backup of each confirmed one.
        let holds = read_holds(writer).await?;
        let confirmed = holds.iter().filter(|it| it.hold.session.is_none());
        let confirmed = confirmed.map(|it| it.id).collect();
        let mut backups = bucket.list().await?;
        backups.retain(|name| name.cluster == writer.cluster && name.form == BackupForm::Encrypted);
        Ok(Self { writer, bucket, backups, confirmed })
    }

    fn key(&self, name: &BackupName) -> String {
        self.bucket.url.key_of(name.as_str())
    }

    /// Whether another machine has finished a backup since the listing, or began one before `own` did.
    async fn has_rival(&self, own: &BackupName) -> Result<bool, KvError> {
        let holds = read_holds(self.writer).await?;
        let sessions = self.writer.kv.sessions().await?;
        let own_session = (self.writer.batch_ids)().session;
        let own_revision = holds.iter().find(|it| it.id == own.id).map(|it| it.committed_at);
        let reason = hold_reason(&format!("{}/undercroft-", self.bucket.url));
        let now = self.writer.runtime.clock.now();
        let is_rival = |other: &StoredHold| {
            let Some(session) = other.hold.session else {
                return !self.confirmed.contains(&other.id);
            };
            let is_alive = sessions.iter().any(|it| it.id == session && it.ended.is_none());
            let age = Duration::from_millis(now.0.abs_diff(other.hold.created_at_ms.0));
            let is_earlier = own_revision.is_none_or(|own| other.committed_at < own);
            session != own_session && is_alive && age < TURN_MAX && is_earlier
        };
        Ok(holds.iter().filter(|it| it.hold.reason.starts_with(&reason)).any(is_rival))
    }

    /// Returns whether this machine had the turn. The hold of `name` stands.
    async fn write_in_turn(&self, name: &BackupName, now: UnixMillis) -> anyhow::Result<bool> {
        if self.has_rival(name).await? {
            return Ok(false);
        }
        if self.writer.is_reconciled().await? {
            upload::abort_leftovers(&self.bucket, &self.writer.cluster).await;
        }
        let stored_bytes = self.writer.kv.status().await?.disk_bytes;
        let mut upload = BackupUpload::new(&self.bucket, self.key(name), stored_bytes);
        let stored = async {
            let sent = self.writer.send_encrypted(now, &mut upload).await?;
            upload.complete().await?;
            self.verify(name, &sent).await.context("the backup cannot be read back")
        };
        let stored = stored.await;
        if let Err(error) = stored {
            // A restore would choose this object, although nothing has shown that it is whole.
            upload.undo().await;
            return Err(error);
        }
        self.writer.confirm_hold(name).await?;
        Ok(true)
    }

    async fn verify(&self, name: &BackupName, sent: &SentBackup) -> anyhow::Result<()> {
        let mut reader = self.bucket.open(&self.key(name)).await?;
        let mut read_back = sent.read_back();
        while let Some(piece) = reader.next_piece().await? {
            read_back.take(&piece)?;
        }
        read_back.finish()
    }
}

#[async_trait::async_trait]
impl BackupFolder for RemoteFolder<'_> {
    fn backups(&self) -> &[BackupName] {
        &self.backups
    }

    fn location(&self, name: &BackupName) -> String {
        format!("{}/{name}", self.bucket.url)
    }

    /// Only a confirmed hold shows that the backup was read back.
    async fn made_at(&self, name: &BackupName) -> Option<UnixMillis> {
        self.confirmed.contains(&name.id).then_some(name.made_at)
    }

    /// An unfinished upload may be another machine's, so it goes only in this machine's turn.
    async fn remove_leftovers(&self) -> anyhow::Result<()> {
        Ok(())
    }

    async fn write(&self, order: BackupOrder) -> anyhow::Result<Written> {
        let name = self.writer.held_name(order.number, order.now, BackupForm::Encrypted)?;
        // This first look spares a waiting machine two commits a round.
        if self.has_rival(&name).await? {
            return Ok(Written::ByAnother);
        }
        let location = self.location(&name);
        let session = (self.writer.batch_ids)().session;
        self.writer.put_hold(&name, &location, Some(session)).await?;
        let written = self.write_in_turn(&name, order.now).await;
        if matches!(written, Ok(true)) {
            return Ok(Written::Backup(KnownBackup { name, location, made_at: order.now }));
        }
        // A hold that stays here ends with this process.
        let _ = self.writer.release_hold(&name).await;
        written.map(|_| Written::ByAnother)
    }

    /// The object goes first, so that no backup lacks its hold. After a crash in between, the hold ends with its term.
    async fn delete(&self, name: &BackupName) -> anyhow::Result<()> {
        let key = self.key(name);
        let request = || self.bucket.client.object(Method::DELETE, &key).send();
        match self.bucket.retried(request).await {
            Err(error) if error.code() != "NoSuchKey" => {
                Err(error).with_context(|| format!("cannot delete {}", self.location(name)))
            }
            _ => Ok(self.writer.release_hold(name).await?),
        }
    }
}

/// Leaves out unreadable holds, which health reports.
async fn read_holds(writer: &BackupWriter) -> Result<Vec<StoredHold>, KvError> {
    let mut holds = Vec::new();
    let mut entries = Cursor::live(&*writer.kv, hold::range());
    while let Some(entry) = entries.next().await? {
        if let Some(id) = hold::parse_key(entry.key.as_bytes())
            && let Ok(hold) = Hold::decode(&entry.value)
        {
            holds.push(StoredHold { id, hold, committed_at: entry.revision });
        }
    }
    Ok(holds)
}
