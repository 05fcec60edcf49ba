//! The control records that the binary owns: `/cluster` and `/layout`, JSON.

use std::sync::Arc;

use anyhow::Context as _;
use erasure::Geometry;
use kv::control::{self, ControlKind};
use kv::lease::BatchIds;
use kv::{Attempt, Batch, InvalidKey, Key, Kv, KvError, Outcome};
use membership::version;
use placement::{Layout, LayoutError};
use runtime::Runtime;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use types::{AccountId, BatchId, ErrorKind, Revision, SessionId, UnixMillis};

use crate::metadata::SessionOwner;

/// The version of `/cluster` once the cluster uses format 2 or later. Programs of format 1 do not read `/version` when they
/// run without peers, but they refuse this.
const CLUSTER_V2: u32 = 2;

/// A control record could not be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The store failed during the named step.
    #[error("{0}")]
    Store(&'static str, #[source] KvError),
    /// A record is damaged, or cannot be encoded.
    #[error(transparent)]
    Codec(KvError),
    /// A newer release wrote the record at this path in this version.
    #[error("record {0} has version {1}, which this program is too old for")]
    Newer(String, u32),
    /// A newer release has finalized an upgrade.
    #[error(
        "the cluster uses version {used} of its formats and messages, and this program speaks {speaks}: use a newer one"
    )]
    NewerFormat {
        /// The version that the cluster uses.
        used: u32,
        /// The newest version that this program supports.
        speaks: u32,
    },
    /// The cluster's record does not decode.
    #[error("the cluster's record is damaged")]
    DamagedCluster(#[source] serde_json::Error),
    /// The layout does not decode.
    #[error("the layout's record is damaged")]
    DamagedLayout(#[source] serde_json::Error),
    /// The store lacks the cluster's record.
    #[error("the cluster's record is gone")]
    Missing,
    /// The requested layout is not valid.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// Another process changed the same records.
    #[error("another process changed the control records meanwhile: try again")]
    Contended,
    /// Another process ended this writer session.
    #[error("another process ended the control session")]
    Fenced,
    /// The store cannot confirm or rule out the commit.
    #[error("it is not known whether the control records were written; try again")]
    OutcomeUnknown,
    /// The program built a malformed key.
    #[error("a control key is malformed")]
    Key(#[from] InvalidKey),
}

impl From<kv::Contended> for RecordError {
    fn from(_: kv::Contended) -> Self {
        Self::Contended
    }
}

impl RecordError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(_, error) | Self::Codec(error) => error.kind(),
            Self::DamagedCluster(_) | Self::DamagedLayout(_) | Self::Missing => ErrorKind::Corrupt,
            Self::Layout(error) => error.kind(),
            Self::Newer(..) | Self::NewerFormat { .. } => ErrorKind::NotImplemented,
            Self::Contended | Self::Fenced => ErrorKind::Unavailable,
            Self::OutcomeUnknown => ErrorKind::Unknown,
            Self::Key(_) => ErrorKind::Internal,
        }
    }

    fn during(step: &'static str) -> impl FnOnce(KvError) -> Self {
        move |error| Self::Store(step, error)
    }
}

/// What is recorded about a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// Version of this record: 1, or 2 with the same fields once the cluster has left format 1.
    pub v: u32,
    /// A random 128-bit number in hex; every drive repeats it.
    pub id: String,
    /// When it was made.
    pub created_at_ms: UnixMillis,
    /// The account of keys that name none.
    pub root_account: AccountId,
    /// Every default geometry that the cluster has had. Older releases judge health by it.
    pub(crate) geometries: Vec<String>,
    /// Set if its machines keep backups on their drives by default. Releases before 0.4 neither set nor keep it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backs_up_on_drives: bool,
    /// See [`crate::keyring::record_root_keys`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sealed_root_keys: Option<String>,
    /// The node URLs of `--join`, from the founding until the cluster is ready for the first time. Release 0.4 drops
    /// the field, which ends the wait.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) forming: Vec<String>,
}

/// That the records of a store are elsewhere now: in a store of somebody else's that was left, for it has no directory
/// in which that could be written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Moved {
    /// Version of this record's format: 1.
    v: u32,
    /// A URL without its password, or `local`.
    to: String,
}

/// Reads and writes the control records, under a writer session that is opened when it is first needed.
pub(crate) struct Control {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    /// Of its session.
    label: String,
    session: Option<SessionId>,
    sequence: u64,
    /// The session of a running server. With it, no other is opened.
    writer: Option<BatchIds>,
    record_revision: Option<Revision>,
    layout_revision: Option<Revision>,
}

/// What is recorded about the drives of a cluster.
pub struct Published {
    /// The cluster's record.
    pub record: ClusterRecord,
    /// All drives.
    pub layout: Layout,
    /// How new blobs are cut.
    pub geometry: Geometry,
}

impl Control {
    /// Over `kv`, under sessions of `owner`.
    pub(crate) fn new(kv: Arc<dyn Kv>, runtime: Runtime, owner: SessionOwner) -> Self {
        Self {
            kv,
            runtime,
            label: owner.control_label(),
            session: None,
            sequence: 0,
            writer: None,
            record_revision: None,
            layout_revision: None,
        }
    }

    /// The cluster's record, if there is one.
    ///
    /// # Errors
    /// When it cannot be read or understood.
    pub(crate) async fn record(&mut self) -> Result<Option<ClusterRecord>, RecordError> {
        let Some((record, revision)) = read_record(&*self.kv).await? else { return Ok(None) };
        self.record_revision = Some(revision);
        Ok(Some(record))
    }

    /// The layout, if there is one.
    ///
    /// # Errors
    /// When it cannot be read or understood.
    pub(crate) async fn layout(&mut self) -> Result<Option<Layout>, RecordError> {
        let Some((layout, revision)) = read_layout(&*self.kv).await? else { return Ok(None) };
        self.layout_revision = Some(revision);
        Ok(Some(layout))
    }

    /// Where the records of this store were moved to, if they were.
    ///
    /// # Errors
    /// When that cannot be read or understood.
    pub(crate) async fn moved(&self) -> Result<Option<String>, RecordError> {
        let found =
            read::<Moved>(&*self.kv, control::MOVED, "reading where the records are").await?;
        Ok(found.map(|(moved, _)| moved.to))
    }

    /// Makes the record of a new cluster with this id, and in the same batch the record that it `uses` this format. Both
    /// are durable before any drive bears the cluster's id.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(crate) async fn create_record(
        &mut self,
        id: String,
        uses: u32,
    ) -> anyhow::Result<ClusterRecord> {
        let entropy = self.runtime.entropy.clone();
        // Twelve digits, the first not 0, so that spreadsheets keep them all.
        let account = 100_000_000_000 + entropy.nonzero_u64() % 900_000_000_000;
        let record = ClusterRecord {
            v: if uses > version::FIRST { CLUSTER_V2 } else { 1 },
            id,
            created_at_ms: self.runtime.clock.now(),
            root_account: AccountId::new(account).context("twelve digits are an account")?,
            geometries: Vec::new(),
            backs_up_on_drives: true,
            sealed_root_keys: None,
            forming: Vec::new(),
        };
        let mut batch = Batch::default();
        control::put(&mut batch, key(control::CLUSTER)?, None, &record)?;
        version::create(&mut batch, uses, record.created_at_ms)?;
        let committed = self.commit(batch).await?;
        self.record_revision = Some(committed.context("another start made the cluster's record")?);
        Ok(record)
    }

    /// Changes the layout, and with it the geometry of new blobs; writes what is new. `change` is made to the layout as it
    /// is, and again when somebody else was faster.
    ///
    /// # Errors
    /// When `change` refuses, or it cannot be written.
    pub(crate) async fn publish(
        &mut self,
        change: impl Fn(&Layout) -> Result<Layout, LayoutError> + Send + Sync,
    ) -> Result<Published, RecordError> {
        let (runtime, change) = (self.runtime.clone(), &change);
        kv::transact_with(&runtime, self, |this| async move {
            let mut record = this.record().await?.ok_or(RecordError::Missing)?;
            let stored = this.layout().await?;
            let layout = change(stored.as_ref().unwrap_or(&Layout::empty()))?;
            let geometry = objects::default_geometry(&layout);
            let mut batch = Batch::default();
            if stored.as_ref() != Some(&layout) {
                control::put(&mut batch, key(control::LAYOUT)?, this.layout_revision, &layout)
                    .map_err(RecordError::Codec)?;
            }
            if !record.geometries.contains(&geometry.to_string()) {
                record.geometries.push(geometry.to_string());
                control::put(&mut batch, key(control::CLUSTER)?, this.record_revision, &record)
                    .map_err(RecordError::Codec)?;
            }
            if batch.writes.is_empty() || this.commit(batch).await?.is_some() {
                return Ok(Attempt::Done(Published { record, layout, geometry }));
            }
            Ok(Attempt::Retry(this))
        })
        .await
    }

    /// The session, if one was opened.
    pub(crate) fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// Ends the session, if one was opened.
    ///
    /// # Errors
    /// When that cannot be recorded.
    pub(crate) async fn end(self) -> Result<(), RecordError> {
        if let Some(session) = self.session {
            self.kv
                .end_session(session)
                .await
                .map_err(RecordError::during("ending the control session"))?;
        }
        Ok(())
    }

    async fn next_batch_id(&mut self) -> Result<BatchId, RecordError> {
        if let Some(writer) = &self.writer {
            return Ok(writer());
        }
        let session = match self.session {
            Some(session) => session,
            None => {
                let session = SessionId::new(self.runtime.entropy.nonzero_u64());
                let now = self.runtime.clock.now();
                let opened = self.kv.open_session(session, &self.label, now).await;
                opened.map_err(RecordError::during("opening a session"))?;
                *self.session.insert(session)
            }
        };
        self.sequence += 1;
        Ok(BatchId { session, sequence: self.sequence })
    }

    /// Returns the commit's revision, or `None` if another writer changed the records first.
    async fn commit(&mut self, batch: Batch) -> Result<Option<Revision>, RecordError> {
        let id = self.next_batch_id().await?;
        let outcome = kv::commit_repeating(&*self.kv, id, batch).await;
        match outcome.map_err(RecordError::during("writing the control records"))? {
            Outcome::Committed(revision) => Ok(Some(revision)),
            Outcome::Conflict(_) => Ok(None),
            Outcome::Fenced => Err(RecordError::Fenced),
            Outcome::Unknown => Err(RecordError::OutcomeUnknown),
        }
    }
}

/// Commits one batch under a session of its own, for those who change a record of a store that is not running.
///
/// # Errors
/// When it did not commit, or nobody can say.
#[runtime::boxed]
pub async fn commit_alone(
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    batch: Batch,
) -> Result<Revision, RecordError> {
    commit_as(kv, runtime, None, batch).await
}

/// As [`commit_alone`], but a running server gives its `writer`. A session of its own could stay open after an outage,
/// and an open session that reports no reads stops all collection.
///
/// # Errors
/// When it did not commit, or its outcome is unknown.
#[runtime::boxed]
pub async fn commit_as(
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: Option<BatchIds>,
    batch: Batch,
) -> Result<Revision, RecordError> {
    let mut control = Control { writer, ..Control::new(kv, runtime, SessionOwner::FirstStart) };
    let committed = control.commit(batch).await;
    let ended = control.end().await;
    let revision = committed?.ok_or(RecordError::Contended)?;
    ended?;
    Ok(revision)
}

/// Changes the layout of a running cluster, as [`Control::publish`] does, under the server's session: see [`commit_as`].
///
/// # Errors
/// When `change` refuses, or it cannot be written.
pub async fn change_layout(
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
    change: impl Fn(&Layout) -> Result<Layout, LayoutError> + Send + Sync,
) -> Result<Published, RecordError> {
    let control = Control::new(kv, runtime, SessionOwner::Other);
    Control { writer: Some(writer), ..control }.publish(change).await
}

/// The layout, and when it was recorded.
///
/// # Errors
/// When it cannot be read or understood.
#[runtime::boxed]
pub async fn read_layout(kv: &dyn Kv) -> Result<Option<(Layout, Revision)>, RecordError> {
    let found =
        kv.get(&key(control::LAYOUT)?).await.map_err(RecordError::during("reading the layout"))?;
    let Some(found) = found else { return Ok(None) };
    let layout = serde_json::from_slice(&found.value).map_err(RecordError::DamagedLayout)?;
    Ok(Some((layout, found.revision)))
}

/// The batch that makes programs of format 1 refuse this store. `upgrade finalize` commits it with the new version.
///
/// # Errors
/// When the cluster's record cannot be read or understood.
#[runtime::boxed]
pub async fn lock_out_format_1(kv: &dyn Kv) -> Result<Batch, RecordError> {
    let (record, revision) = read_record(kv).await?.ok_or(RecordError::Missing)?;
    let (mut batch, record) = (Batch::default(), ClusterRecord { v: CLUSTER_V2, ..record });
    control::put(&mut batch, key(control::CLUSTER)?, Some(revision), &record)
        .map_err(RecordError::Codec)?;
    Ok(batch)
}

/// Refuses a store whose format is newer than the one that this program `speaks`.
pub(crate) async fn check_format(kv: &dyn Kv, speaks: u32) -> Result<(), RecordError> {
    let used = version::used(kv).await.map_err(RecordError::during("reading the version"))?;
    if used > speaks { Err(RecordError::NewerFormat { used, speaks }) } else { Ok(()) }
}

pub(crate) async fn read_record(
    kv: &dyn Kv,
) -> Result<Option<(ClusterRecord, Revision)>, RecordError> {
    read(kv, control::CLUSTER, "reading the cluster's record").await
}

/// Reads the only record of a kind. Unlike `control::read`, it tells a newer record from a damaged one.
async fn read<T: DeserializeOwned>(
    kv: &dyn Kv,
    kind: ControlKind,
    step: &'static str,
) -> Result<Option<(T, Revision)>, RecordError> {
    let key = key(kind)?;
    let Some(found) = kv.get(&key).await.map_err(RecordError::during(step))? else {
        return Ok(None);
    };
    let record = match control::newer_version(&found.value) {
        None => control::decode(&key, &found.value).map_err(RecordError::Codec)?,
        Some(CLUSTER_V2) if kind == control::CLUSTER => {
            serde_json::from_slice(&found.value).map_err(RecordError::DamagedCluster)?
        }
        Some(v) => return Err(RecordError::Newer(key.as_bytes().escape_ascii().to_string(), v)),
    };
    Ok(Some((record, found.revision)))
}

/// Writes into a store of somebody else's that its records have been moved to another place and that it is old, so that
/// no start takes it for the one in use.
///
/// # Errors
/// When that cannot be written.
#[runtime::boxed]
pub async fn tell_moved(kv: Arc<dyn Kv>, runtime: Runtime, to: &str) -> Result<(), RecordError> {
    let mut batch = Batch::default();
    mark_moved(&mut batch, to).map_err(RecordError::Codec)?;
    commit_alone(kv, runtime, batch).await.map(drop)
}

pub(crate) fn mark_moved(batch: &mut Batch, to: &str) -> Result<(), KvError> {
    batch.put(control::MOVED.key(&[])?, control::encode(&Moved { v: 1, to: to.to_owned() })?);
    Ok(())
}

/// The key of the only record of this kind.
fn key(kind: ControlKind) -> Result<Key, RecordError> {
    Ok(kind.key(&[])?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_store_that_was_left_says_where_its_records_are() {
        let dir = tempfile::tempdir().expect("a directory");
        let runtime = Runtime::real();
        let kv = kv_local::Lsm::open(dir.path(), runtime.clone(), kv_local::LsmOptions::default());
        let kv: Arc<dyn Kv> = kv.expect("opens");
        let control = Control::new(kv.clone(), runtime.clone(), SessionOwner::FirstStart);
        assert_eq!(control.moved().await.expect("reads"), None);
        tell_moved(kv.clone(), runtime, "etcd://a").await.expect("written");
        assert_eq!(control.moved().await.expect("reads").as_deref(), Some("etcd://a"));
        let found =
            kv.get(&key(control::MOVED).expect("a key")).await.expect("reads").expect("is there");
        assert_eq!(found.value, r#"{"v":1,"to":"etcd://a"}"#);
    }

    #[tokio::test]
    async fn a_change_of_the_layout_opens_no_session() {
        let kv = kv::memory::Memory::new();
        let session = SessionId::new(1);
        kv.open_session(session, "server", UnixMillis(0)).await.expect("opens");
        let record =
            r#"{"v":1,"id":"c","created_at_ms":5,"root_account":"123456789012","geometries":[]}"#;
        let mut batch = Batch::default();
        batch.put(key(control::CLUSTER).expect("a key"), record);
        kv.commit(BatchId { session, sequence: 1 }, batch).await.expect("commits");
        let writer: BatchIds = Arc::new(move || BatchId { session, sequence: 2 });
        let change = |stored: &Layout| Ok(Layout { epoch: 7, ..stored.clone() });
        change_layout(kv.clone(), Runtime::real(), writer, change).await.expect("is published");
        let stored = read_layout(&*kv).await.expect("reads");
        assert_eq!(stored.map(|(layout, _)| layout.epoch), Some(7));
        assert_eq!(kv.sessions().await.expect("answers").len(), 1);
    }

    #[test]
    fn the_stored_form_is_golden() {
        let record = ClusterRecord {
            v: 1,
            id: "00000000000000000000000000000abc".to_owned(),
            created_at_ms: UnixMillis(5),
            root_account: AccountId::new(123_456_789_012).expect("twelve digits"),
            geometries: vec!["3+2".to_owned()],
            backs_up_on_drives: false,
            sealed_root_keys: None,
            forming: Vec::new(),
        };
        let text = r#"{"v":1,"id":"00000000000000000000000000000abc","created_at_ms":5,"root_account":"123456789012","geometries":["3+2"]}"#;
        assert_eq!(serde_json::to_string(&record).expect("JSON"), text);
        assert_eq!(serde_json::from_str::<ClusterRecord>(text).expect("JSON"), record);
    }
}
