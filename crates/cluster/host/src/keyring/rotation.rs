//! Maintains the keyring: fetches missing keys from other machines, checks the copies, replaces keys on an operator's request, and removes keys that are no longer
//! needed. `tenancy/src/keychain/keyring.rs` explains the steps and why they are safe.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use keys::{KeyId, Keyring};
use kv::lease::BatchIds;
use kv::{Cursor, Kv, KvError};
use membership::{Records, authority};
use object_records::Record as _;
use object_records::hold::{self, Hold};
use runtime::{Progress, Runtime, Worker};
use tenancy::access_keys::AccessKeys;
use tenancy::{Keychain, RotationKind, Sealer, Stage};
use tokio::sync::Mutex;
use types::{NodeId, Revision, UnixMillis};

use super::shares::ShareLeader;
use super::{
    KeyReply, KeyRequest, KeyringFiles, RenewError, SavedCopy, Secrets, ShareHoldings,
    SharesRecord, root_keys, secret_fields,
};

/// How often it looks.
const LOOK: Duration = Duration::from_secs(2);
/// For how long keys stay in the file that nothing is sealed under any more: not every backup is one that the cluster knows of.
const SPARE_KEPT: Duration = Duration::from_secs(90 * 24 * 60 * 60);
/// How often it looks for what is still sealed under old keys: all records of tenants and access keys are read for that.
const PASS: Duration = Duration::from_secs(5);

/// The other machines of the cluster.
#[async_trait::async_trait]
pub trait OtherMachines: Send + Sync + 'static {
    /// The texts of their keyrings, of those that answer and have one.
    async fn keyrings(&self) -> BTreeMap<NodeId, String>;

    /// Asks all of them, and yields the replies as they arrive.
    fn keys(&self, request: KeyRequest) -> BoxStream<'_, KeyReply>;

    /// The shares of those that answer.
    async fn holdings(&self) -> BTreeMap<NodeId, ShareHoldings>;

    /// Those that serve.
    async fn serving(&self) -> Result<Vec<NodeId>, KvError>;

    /// Whether this is a server that can have no peers.
    fn is_alone(&self) -> bool {
        false
    }
}

/// There are none.
pub struct Alone;

#[async_trait::async_trait]
impl OtherMachines for Alone {
    async fn keyrings(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    fn keys(&self, _: KeyRequest) -> BoxStream<'_, KeyReply> {
        futures::stream::empty().boxed()
    }

    async fn holdings(&self) -> BTreeMap<NodeId, ShareHoldings> {
        BTreeMap::new()
    }

    async fn serving(&self) -> Result<Vec<NodeId>, KvError> {
        Ok(Vec::new())
    }

    fn is_alone(&self) -> bool {
        true
    }
}

/// The progress of a keyring's rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyringProgress {
    /// This machine lacks the new keys.
    MissingHere,
    /// These machines lack the new keys. With none left, the keys come into use within seconds.
    MissingOn(Vec<NodeId>),
    /// Shares hold the keyring, and the operator's copy lacks the new keys.
    Unsaved,
    /// Keys from before a theft are in use, and their replacement has not begun.
    Undone,
    /// Records under the old keys are being resealed.
    Resealing,
}

/// See the module.
pub struct KeyringRotation {
    /// The keyring's file and its copies.
    pub files: Arc<KeyringFiles>,
    /// The keys of the tenants' data.
    pub keychain: Keychain,
    /// Those that were made while the cluster ran.
    pub access_keys: AccessKeys,
    /// Those of nodes, among which the cluster's authority is.
    pub(super) records: Records,
    pub(super) kv: Arc<dyn Kv>,
    writer: BatchIds,
    pub(super) runtime: Runtime,
    pub(super) others: Box<dyn OtherMachines>,
    /// Who changes the file has it.
    pub(super) turn: Mutex<()>,
    /// For how long keys stay in the file that nothing is sealed under any more.
    spare_kept: Duration,
    oldest_backup: OnceLock<OldestBackup>,
    /// When the outside holder is tested next, on the monotonic clock.
    pub(super) outside_test_at: parking_lot::Mutex<Duration>,
}

/// Gives the date of the oldest backup that this machine's schedules keep.
type OldestBackup = Box<dyn Fn() -> Option<UnixMillis> + Send + Sync>;

impl KeyringRotation {
    /// Of these secrets; `records` and `kv` are the cluster's, both.
    pub fn new(
        secrets: Secrets,
        records: Records,
        kv: Arc<dyn Kv>,
        runtime: Runtime,
        others: Box<dyn OtherMachines>,
    ) -> Self {
        let Secrets { keychain, access_keys, files, writer } = secrets;
        let (turn, spare_kept) = (Mutex::default(), SPARE_KEPT);
        Self {
            files,
            keychain,
            access_keys,
            records,
            kv,
            writer,
            runtime,
            others,
            turn,
            spare_kept,
            oldest_backup: OnceLock::new(),
            outside_test_at: parking_lot::Mutex::default(),
        }
    }

    /// Keeps spare keys in this machine's keyring while the backup of the date `oldest` may need them, also if it has
    /// no hold. Only the first call counts.
    pub fn keep_keys_for(&self, oldest: impl Fn() -> Option<UnixMillis> + Send + Sync + 'static) {
        self.oldest_backup.get_or_init(|| Box::new(oldest));
    }

    /// Its loops: the first one is for every machine, and the others for one of them at a time.
    pub fn workers(self: &Arc<Self>) -> [Box<dyn Worker>; 3] {
        let replacing = Replacing { custodian: self.clone(), has_looked: false };
        let leader = ShareLeader { keyring: self.clone(), idle_at: None };
        [Box::new(Keeping(self.clone())), Box::new(replacing), Box::new(leader)]
    }

    /// Makes new keys for the keyring. They are used once every machine has them.
    ///
    /// # Errors
    /// [`RenewError`].
    #[runtime::boxed]
    pub async fn renew(&self, kind: RotationKind) -> Result<(), RenewError> {
        let _turn = self.turn.lock().await;
        self.files.renew(kind).await
    }

    /// The progress of the keyring's rotation; `None` without one.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn progress(&self) -> Result<Option<KeyringProgress>, KvError> {
        Ok(match self.keychain.stage().await? {
            _ if self.keychain.needs_rotation_after_theft() => Some(KeyringProgress::Undone),
            Stage::Settled => None,
            Stage::Spreading(_) if !self.keychain.is_current().await? => {
                Some(KeyringProgress::MissingHere)
            }
            Stage::Spreading(_) if self.awaits_saved_copy().await? => {
                Some(KeyringProgress::Unsaved)
            }
            Stage::Spreading(keys) => Some(KeyringProgress::MissingOn(self.lacking(&keys).await?)),
            Stage::Sealing => Some(KeyringProgress::Resealing),
        })
    }

    /// With shares, the saved copy is the last resort, so it must have the new keys before they are used.
    async fn awaits_saved_copy(&self) -> Result<bool, KvError> {
        if !SharesRecord::read(&*self.kv).await?.is_sealed {
            return Ok(false);
        }
        Ok(SavedCopy::is_current(&*self.kv, &self.keychain).await? != Some(true))
    }

    /// Which machines that serve lack one of these keys.
    async fn lacking(&self, keys: &[KeyId]) -> Result<Vec<NodeId>, KvError> {
        let (mut serving, keyrings) = (self.others.serving().await?, self.others.keyrings().await);
        let has_all = |text: &String| {
            let has = |keyring: Keyring| keys.iter().all(|id| keyring.find(*id).is_some());
            Keyring::parse(text).is_ok_and(has)
        };
        serving.retain(|node| !keyrings.get(node).is_some_and(has_all));
        Ok(serving)
    }

    /// Uses an operator's saved `keyring` if this machine lacks keys, and returns whether it has all now.
    ///
    /// # Errors
    /// When the keyring cannot be stored, or the store does not answer.
    #[runtime::boxed]
    pub async fn take_saved(&self, keyring: Keyring) -> anyhow::Result<bool> {
        let _turn = self.turn.lock().await;
        if !self.keychain.is_current().await? {
            self.files.keep(self.with_own_keys(keyring)).await?;
        }
        Ok(self.keychain.is_current().await?)
    }

    /// A keyring that replaces this machine's keeps its keys, such as those of a rotation that another machine's has
    /// overtaken. The file would otherwise be put aside, and stay there in plain.
    fn with_own_keys(&self, keyring: Keyring) -> Keyring {
        match self.keychain.keyring() {
            Some(own) => keyring.with_keys_of(&own),
            None => keyring,
        }
    }

    /// Takes the keys of an operator's `copy` if only that shows the keys in use to be stolen, and returns whether it does.
    /// That follows a recovery with an older copy.
    ///
    /// # Errors
    /// When the keyring cannot be stored, or the store does not answer.
    #[runtime::boxed]
    pub async fn learn_of_theft(&self, copy: &Keyring) -> anyhow::Result<bool> {
        let _turn = self.turn.lock().await;
        let Some(own) = self.keychain.keyring() else { return Ok(false) };
        if !own.ids().filter(|id| !own.knows_as_stolen(*id)).any(|id| copy.knows_as_stolen(id)) {
            return Ok(false);
        }
        self.files.keep(copy.with_keys_of(&own)).await
    }

    /// Asks the other machines for a missing keyring at once, so that a new machine has it before it serves.
    #[runtime::boxed]
    pub async fn fetch_if_missing(&self) {
        if self.keychain.keyring().is_none()
            && let Err(error) = self.look().await
        {
            tracing::warn!("the keyring is still missing: {error:#}");
        }
        self.files.seal_home().await;
    }

    /// Brings the keyring of this machine and its copies up to date.
    pub(super) async fn look(&self) -> anyhow::Result<()> {
        let _turn = self.turn.lock().await;
        let (files, keychain) = (&self.files, &self.keychain);
        // First, because it needs no metadata.
        files.spread().await;
        files.follow_home();
        if !keychain.is_current().await? {
            // An operator may have put it there, or a drive with a copy may have returned.
            let here = if keychain.keyring().is_none() { files.usable() } else { files.in_file() };
            let of_others = self.others.keyrings().await.into_values();
            let of_others = of_others.filter_map(|text| Keyring::parse(&text).ok());
            for keyring in here.into_iter().chain(of_others) {
                if files.keep(self.with_own_keys(keyring)).await? && keychain.is_current().await? {
                    break;
                }
            }
            files.note_fault();
        }
        if keychain.keyring().is_some() {
            self.follow_shares().await?;
        }
        let (spare, revision, since) = keychain.spare().await?;
        let is_due = self.runtime.clock.certain().0 >= since.0 + self.spare_kept.as_millis() as u64;
        let oldest_backup = self.oldest_backup.get().and_then(|oldest| oldest());
        if let Some(keyring) = keychain.keyring().filter(|_| !spare.is_empty() && is_due)
            && oldest_backup.is_none_or(|made_at| made_at > since)
            && !self.is_backup_kept(revision).await?
            && files.keep(keyring.without(&spare)).await?
        {
            tracing::info!("keys that nothing is sealed under any more are gone from the keyring");
        }
        Ok(())
    }

    /// Repeats a rotation after a theft that a restore has undone, or whose announcement has failed.
    /// Every machine looks, because one that was off since the theft does not know of it.
    pub(super) async fn replace_stolen_keys(&self) -> anyhow::Result<()> {
        let _turn = self.turn.lock().await;
        let keychain = &self.keychain;
        // The read between the two shows whether another machine has just done it.
        let is_due = keychain.needs_rotation_after_theft()
            && keychain.is_current().await?
            && keychain.needs_rotation_after_theft();
        if is_due {
            let renewed = self.files.renew_stolen().await;
            renewed.context("keys from before a theft are in use, and cannot be replaced")?;
            tracing::warn!(
                "keys from before a theft are in use, as after a restore, so the keyring gets new keys again"
            );
        }
        Ok(())
    }

    /// Whether a backup from before this revision is to be kept.
    async fn is_backup_kept(&self, before: Revision) -> anyhow::Result<bool> {
        let now = self.runtime.clock.certain();
        let mut holds = Cursor::live(&*self.kv, hold::range());
        while let Some(entry) = holds.next().await? {
            let is_kept = match Hold::decode(&entry.value) {
                Ok(hold) => hold.session.is_none() && hold.until_ms > now && hold.revision < before,
                Err(_) => true,
            };
            if is_kept {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Goes on with the replacement of the keyring's keys, if one is under way.
    pub(super) async fn go_on(&self) -> anyhow::Result<Progress> {
        match self.keychain.stage().await? {
            Stage::Settled => Ok(Progress::Idle(LOOK)),
            Stage::Spreading(keys) => {
                // Waits until this machine has copied the new keys to its drives.
                let _turn = self.turn.lock().await;
                if !self.keychain.is_current().await?
                    || self.awaits_saved_copy().await?
                    || !self.lacking(&keys).await?.is_empty()
                {
                    return Ok(Progress::Idle(LOOK));
                }
                self.keychain.use_next(&keys).await?;
                tracing::info!("the new keys of the keyring are used from now on");
                Ok(Progress::More)
            }
            // What hangs on tenants' keys takes its time.
            Stage::Sealing if !self.keychain.rotations(None, 1).await?.is_empty() => {
                Ok(Progress::Idle(PASS))
            }
            Stage::Sealing => {
                let sealer = self.keychain.sealer().await?;
                let Some(sealer) = sealer else { return Ok(Progress::Idle(LOOK)) };
                let tenants = self.keychain.rotate_former(&sealer).await?;
                let access_keys = self.access_keys.seal_anew(&sealer).await?;
                let authority = self.renew_authority(&sealer).await?;
                let buckets = self.files.bucket_keys().rewrap_former(&sealer).await?;
                let services =
                    secret_fields::reseal(&*self.kv, &self.writer, &self.keychain, &sealer).await?;
                let root_keys =
                    root_keys::reseal(&*self.kv, &self.writer, &self.keychain, &sealer).await?;
                if tenants + access_keys + buckets + services == 0 && !authority && !root_keys {
                    self.keychain.release_former(&sealer).await?;
                    tracing::info!("nothing is sealed under the old keys of the keyring any more");
                }
                Ok(Progress::Idle(PASS))
            }
        }
    }

    /// The authority's key may lie in plain since before there was a keyring.
    async fn seal_authority(&self) -> anyhow::Result<bool> {
        let Some(sealer) = self.keychain.sealer().await? else { return Ok(false) };
        self.renew_authority(&sealer).await?;
        Ok(true)
    }

    /// Reseals an authority that is under former keys, or replaces it after a theft. Returns whether there was one.
    async fn renew_authority(&self, sealer: &Sealer) -> anyhow::Result<bool> {
        let Some(generation) = authority::exposed_generation(&self.records, sealer).await? else {
            return Ok(authority::seal_anew(&self.records, &self.keychain, sealer).await?);
        };
        let (cluster, _) =
            crate::records::read_record(&*self.kv).await?.context("the cluster has no record")?;
        authority::rotate_past(&self.records, &self.keychain, cluster.id.parse()?, generation)
            .await?;
        Ok(true)
    }
}

struct Keeping(Arc<KeyringRotation>);

#[async_trait::async_trait]
impl Worker for Keeping {
    fn name(&self) -> &'static str {
        "keyring"
    }

    fn about(&self) -> &'static str {
        "Fetches a missing keyring from the other machines, keeps a copy or a share of it on each drive, and removes keys that nothing needs any more."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let why = |error: anyhow::Error| format!("{error:#}");
        self.0.look().await.map_err(why)?;
        self.0.replace_stolen_keys().await.map_err(why)?;
        Ok(Progress::Idle(LOOK))
    }
}

struct Replacing {
    custodian: Arc<KeyringRotation>,
    /// For what an older release has left in plain.
    has_looked: bool,
}

#[async_trait::async_trait]
impl Worker for Replacing {
    fn name(&self) -> &'static str {
        "keyring-rotation"
    }

    fn about(&self) -> &'static str {
        "Uses new keys of the keyring once every machine has them, and seals anew what is under the old ones."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let why = |error: anyhow::Error| format!("{error:#}");
        if !self.has_looked {
            self.has_looked = self.custodian.seal_authority().await.map_err(why)?;
        }
        self.custodian.go_on().await.map_err(why)
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::sync::Mutex as Lock;
    use std::sync::atomic::{AtomicU64, Ordering};

    use bucket_keys::{BucketKeys, KeyChoice, KeySources};
    use kv::memory::Memory;
    use kv::{Batch, commit_known};
    use runtime::disk::RealDisk;
    use tenancy::account::{self, Tenant};
    use tenancy::directory::{self, BucketEntry};
    use tenancy::{BucketRef, Credentials};
    use types::{AccountId, BatchId, BucketId, BucketName, ClusterId, SessionId, UnixMillis};

    use super::*;
    use crate::keyring::tests::TestDrives;

    const ALL: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

    /// The keychains of machines that are on.
    type Running = Arc<Lock<BTreeMap<NodeId, Keychain>>>;

    struct Reached {
        own: NodeId,
        running: Running,
    }

    #[async_trait::async_trait]
    impl OtherMachines for Reached {
        async fn keyrings(&self) -> BTreeMap<NodeId, String> {
            let running = self.running.lock().expect("nobody has panicked");
            let others = running.iter().filter(|(node, _)| **node != self.own);
            let text = |keychain: &Keychain| Some(keychain.keyring()?.to_text().to_string());
            others.filter_map(|(node, keychain)| Some((*node, text(keychain)?))).collect()
        }

        fn keys(&self, request: KeyRequest) -> BoxStream<'_, KeyReply> {
            Alone.keys(request)
        }

        async fn holdings(&self) -> BTreeMap<NodeId, ShareHoldings> {
            BTreeMap::new()
        }

        async fn serving(&self) -> Result<Vec<NodeId>, KvError> {
            Ok(ALL.into_iter().filter(|node| *node != self.own).collect())
        }
    }

    /// A cluster of machines with a directory each.
    struct Bed {
        kv: Arc<Memory>,
        dir: tempfile::TempDir,
        running: Running,
        sessions: AtomicU64,
    }

    struct Machine {
        custodian: KeyringRotation,
        credentials: Credentials,
        writer: BatchIds,
    }

    impl Bed {
        fn new() -> Self {
            let dir = tempfile::tempdir().expect("a directory");
            let (running, sessions) = (Running::default(), AtomicU64::new(0));
            Self { kv: Memory::new(), dir, running, sessions }
        }

        fn file(&self, node: NodeId) -> PathBuf {
            self.dir.path().join(node.to_string()).join("keyring.json")
        }

        fn copy(&self, node: NodeId) -> PathBuf {
            self.dir.path().join(node.to_string()).join("drive/meta").join(crate::keyring::COPY)
        }

        async fn start(&self, node: NodeId) -> Machine {
            let session = SessionId::new(self.sessions.fetch_add(1, Ordering::Relaxed) + 1);
            self.kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
            let sequence = AtomicU64::new(1);
            let next = move || sequence.fetch_add(1, Ordering::Relaxed);
            let writer: BatchIds = Arc::new(move || BatchId { session, sequence: next() });
            let (kv, runtime): (Arc<dyn Kv>, _) = (self.kv.clone(), Runtime::real());
            let (drives, sources) = (TestDrives::default(), KeySources::default());
            drives.open(&self.dir.path().join(node.to_string()).join("drive"));
            let keys = BucketKeys::open(kv.clone(), runtime.clone(), writer.clone(), sources).await;
            let (path, keys, disk) = (self.file(node), keys.expect("it opens"), Arc::new(RealDisk));
            let shares = crate::keyring::MachineShares::new(false, None, runtime.clone());
            let files = KeyringFiles::new(path, shares, drives.list(), keys, disk, runtime.clone());
            let credentials = Credentials::default();
            let (of, known) = (writer.clone(), credentials.clone());
            let secrets = Secrets::open(kv.clone(), &runtime, of, known, files).await;
            let secrets = secrets.expect("it opens");
            let (running, keychain) = (self.running.clone(), secrets.keychain.clone());
            running.lock().expect("nobody has panicked").insert(node, keychain);
            let records = Records::new(kv.clone(), runtime.clone(), writer.clone());
            let others = Box::new(Reached { own: node, running });
            let mut custodian = KeyringRotation::new(secrets, records, kv, runtime, others);
            custodian.spare_kept = Duration::ZERO;
            Machine { custodian, credentials, writer }
        }

        fn stop(&self, node: NodeId, machine: Machine) {
            self.running.lock().expect("nobody has panicked").remove(&node);
            drop(machine);
        }

        fn text(&self, node: NodeId) -> String {
            std::fs::read_to_string(self.file(node)).expect("the file")
        }

        fn keys_in_file(&self, node: NodeId) -> usize {
            self.text(node).matches("purpose").count()
        }

        /// A machine that is off has this file alone.
        #[allow(clippy::disallowed_methods, reason = "a test prepares files")]
        fn set_back(&self, node: NodeId, text: &str) {
            std::fs::write(self.file(node), text).expect("written");
            std::fs::remove_file(self.copy(node)).expect("removed");
        }
    }

    impl Machine {
        async fn stage(&self) -> Stage {
            self.custodian.keychain.stage().await.expect("answers")
        }

        /// Creates a bucket, and wraps a data key for it.
        async fn wrap(&self, owner: AccountId, data_key: &[u8; 32]) -> (BucketId, Vec<u8>) {
            let (name, id) = (BucketName::new("bucket").expect("a name"), BucketId::new(1));
            let (mut batch, created_at) = (Batch::default(), UnixMillis(0));
            let entry = BucketEntry {
                v: 1,
                id,
                owner,
                created_at_ms: created_at,
                has_access: false,
                has_quota: false,
                is_internal: false,
            };
            directory::claim(&mut batch, &name, &entry).expect("a batch");
            commit_known(&*self.custodian.kv, (self.writer)(), batch).await.expect("answers");
            let bucket = BucketRef {
                name,
                id,
                owner,
                created_at,
                sharing: Default::default(),
                directory_revision: Revision(0),
                has_quota: false,
            };
            let keys = self.custodian.files.bucket_keys();
            (id, keys.wrap(&bucket, KeyChoice::Managed, data_key).await.expect("wrapped"))
        }

        /// Replaces what hangs on old keys, as if there were no tables.
        async fn seal_all(&self) {
            let keychain = &self.custodian.keychain;
            while self.stage().await == Stage::Sealing {
                self.custodian.go_on().await.expect("it goes on");
                for rotation in keychain.rotations(None, 10).await.expect("answers") {
                    keychain.end_rotation(&rotation).await.expect("it ends");
                }
            }
        }
    }

    #[tokio::test]
    async fn the_secret_of_a_service_opens_without_the_old_keys() {
        let bed = Bed::new();
        let one = bed.start(ALL[0]).await;
        let (keychain, key) =
            (&one.custodian.keychain, kv::control::REPORT.key(&[&"a"]).expect("a key"));
        let old =
            keychain.sealer().await.expect("answers").expect("a keyring").seal(&key, b"sesame");
        let mut batch = Batch::default();
        batch.put(key.clone(), format!(r#"{{"v":1,"id":{},"sealed_secret":"{old}"}}"#, u64::MAX));
        commit_known(&*bed.kv, (one.writer)(), batch).await.expect("answers");

        one.custodian.renew(RotationKind::Routine).await.expect("renewed");
        let Stage::Spreading(keys) = one.stage().await else { panic!("no new keys") };
        keychain.use_next(&keys).await.expect("answers");
        one.seal_all().await;
        one.custodian.look().await.expect("it drops the old keys");

        let read = kv::control::read::<serde_json::Value>(&*bed.kv, &key).await;
        let (record, _) = read.expect("answers").expect("the record");
        let opened = keychain.open(&key, record["sealed_secret"].as_str().expect("text"));
        assert_eq!(opened.expect("resealed").as_slice(), b"sesame");
        assert!(keychain.open(&key, &old).is_none() && record["id"] == u64::MAX);
    }

    #[tokio::test]
    #[allow(clippy::disallowed_methods, reason = "a test lists files")]
    async fn the_keyring_gets_new_keys_when_every_machine_has_them() {
        let bed = Bed::new();
        let [first, second, third] = ALL;
        let (one, two, three) =
            (bed.start(first).await, bed.start(second).await, bed.start(third).await);
        for machine in [&two, &three] {
            machine.custodian.look().await.expect("it asks");
            assert!(machine.custodian.keychain.keyring().is_some());
        }
        let runtime = &one.custodian.runtime;
        let acme: Tenant = "acme".parse().expect("a name");
        let acme = account::create(&*bed.kv, runtime, &one.writer, &acme).await.expect("made");
        let made = one.custodian.access_keys.create(acme.id, "").await.expect("made");
        one.custodian.keychain.recorded(acme.id).await.expect("answers").expect("made");
        let (records, keychain) = (&one.custodian.records, &one.custodian.keychain);
        let authority = authority::ensure(records, keychain, ClusterId::new(1)).await;
        let authority = authority.expect("made").fingerprint().expect("a certificate");

        let (bucket, wrapped) = one.wrap(acme.id, &[7; 32]).await;
        let old = bed.text(second);

        // One machine is off. Two operators ask at once, and the later one's keys count.
        bed.stop(third, three);
        let both = tokio::join!(
            one.custodian.renew(RotationKind::Routine),
            two.custodian.renew(RotationKind::Routine)
        );
        assert!(both.0.is_ok() && both.1.is_ok(), "{both:?}");
        for machine in [&one, &two] {
            machine.custodian.look().await.expect("it asks");
            assert!(machine.custodian.keychain.is_current().await.expect("answers"));
        }
        for node in [first, second] {
            let folder = bed.file(node).with_file_name("");
            let names = std::fs::read_dir(folder).expect("a directory");
            let names = format!("{:?}", Vec::from_iter(names));
            assert!(!names.contains("put-aside"), "{names}");
        }
        one.custodian.go_on().await.expect("it waits");
        let progress = one.custodian.progress().await.expect("answers");
        assert_eq!(progress, Some(KeyringProgress::MissingOn(vec![third])));

        // It comes back with its old file, serves with it, and gets the new keys; then they are used.
        let three = bed.start(third).await;
        assert!(three.credentials.find(made.key.id.as_str()).is_some());
        three.custodian.look().await.expect("it asks");
        one.custodian.go_on().await.expect("they are used");
        assert_eq!(one.stage().await, Stage::Sealing);
        let refused = two
            .custodian
            .renew(RotationKind::Routine)
            .await
            .expect_err("one after the other")
            .to_string();
        assert!(refused.contains("key rotations"), "{refused}");
        bed.stop(second, two);
        one.seal_all().await;

        // A backup from before needs the old keys.
        let (hold, mut batch) = (hold::key(1), Batch::default());
        let kept = Hold {
            v: 1,
            revision: Revision(1),
            reason: "a backup".to_owned(),
            created_at_ms: UnixMillis(0),
            until_ms: UnixMillis(u64::MAX),
            session: None,
        };
        batch.put(hold.clone(), kept.encode());
        commit_known(&*bed.kv, (one.writer)(), batch).await.expect("answers");
        one.custodian.look().await.expect("it looks");
        let before = bed.keys_in_file(first);
        let mut batch = Batch::default();
        batch.write(kv::Write::Delete(hold));
        commit_known(&*bed.kv, (one.writer)(), batch).await.expect("answers");
        one.custodian.look().await.expect("it looks");
        assert_eq!(before - bed.keys_in_file(first), 2);

        // Who was away all the time opens nothing with its old file, and asks.
        bed.set_back(second, &old);
        let two = bed.start(second).await;
        assert!(two.custodian.keychain.keyring().is_none());
        two.custodian.look().await.expect("it asks");
        two.custodian.access_keys.load().await.expect("they are read");
        for machine in [&one, &two, &three] {
            let KeyringRotation { records, keychain, access_keys, files, .. } = &machine.custodian;
            let data_key = files.bucket_keys().unwrap(bucket, &wrapped).await;
            assert_eq!(*data_key.expect("it opens").key, [7; 32]);
            access_keys.load().await.expect("they are read");
            let found = machine.credentials.find(made.key.id.as_str()).expect("it opens");
            assert_eq!(found.secret.expose(), made.key.secret.expose());
            let opened = authority::load(records, keychain, ClusterId::new(1)).await;
            let opened = opened.expect("it opens").expect("it is there");
            assert_eq!(opened.fingerprint().expect("a certificate"), authority);
        }
    }
}
