//! The leader and the follower of a single server, step by step on real directories. A crash may follow any step.
#![allow(clippy::disallowed_methods, reason = "tests read and damage files")]

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bucket_keys::{BucketKeys, KeySources};
use key_shares::FileContent;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv, commit_known, control};
use membership::{Records, version};
use placement::{Drive, DriveRole, Layout};
use runtime::disk::RealDisk;
use runtime::{Entropy as _, SimEntropy};
use tenancy::{Credentials, RotationKind};
use types::{BatchId, DriveId, NodeId, SessionId, UnixMillis};

use super::*;
use crate::keyring::tests::TestDrives;
use crate::keyring::{Alone, COPY, KeyringFiles, KeyringProgress, KeyringRotation, Secrets};

const NODE: NodeId = NodeId::new(1);

struct Server {
    keyring: KeyringRotation,
    writer: BatchIds,
    /// While it is set, the store refuses each commit.
    is_fenced: Arc<AtomicBool>,
    dir: tempfile::TempDir,
    drives: TestDrives,
    /// The drives of the layout.
    members: BTreeSet<u64>,
    next_drive: u64,
}

impl Server {
    /// A cluster that began with the newest format.
    async fn new(drive_count: usize) -> Self {
        let kv: Arc<dyn Kv> = Memory::new();
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
        let sequence = AtomicU64::new(1);
        let is_fenced = Arc::new(AtomicBool::new(false));
        let fence = is_fenced.clone();
        let writer: BatchIds = Arc::new(move || {
            let session = if fence.load(Ordering::Relaxed) { SessionId::new(2) } else { session };
            BatchId { session, sequence: sequence.fetch_add(1, Ordering::Relaxed) }
        });
        let mut batch = Batch::default();
        version::create(&mut batch, version::SPEAKS, UnixMillis(0)).expect("a record");
        commit_known(&*kv, writer(), batch).await.expect("answers");

        let runtime = Runtime::real();
        let dir = tempfile::tempdir().expect("a directory");
        let drives = TestDrives::default();
        let keys =
            BucketKeys::open(kv.clone(), runtime.clone(), writer.clone(), KeySources::default());
        let files = KeyringFiles::new(
            dir.path().join("0/meta/keyring.json"),
            MachineShares::new(false, None, runtime.clone()),
            drives.clone().list(),
            keys.await.expect("it opens"),
            Arc::new(RealDisk),
            runtime.clone(),
        );
        let files = files.with_share_places("cluster".to_owned(), NODE);
        let secrets =
            Secrets::open(kv.clone(), &runtime, writer.clone(), Credentials::default(), files);
        let secrets = secrets.await.expect("it opens");
        let records = Records::new(kv.clone(), runtime.clone(), writer.clone());
        let keyring = KeyringRotation::new(secrets, records, kv, runtime, Box::new(Alone));
        let mut server = Self {
            keyring,
            writer,
            is_fenced,
            dir,
            drives,
            members: BTreeSet::new(),
            next_drive: 0,
        };
        for _ in 0..drive_count {
            server.add_drive().await;
        }
        server.settle().await;
        server
    }

    fn meta(&self, drive: u64) -> PathBuf {
        self.dir.path().join(format!("{drive}/meta"))
    }

    async fn commit(&self, batch: Batch) {
        commit_known(&*self.keyring.kv, (self.writer)(), batch).await.expect("answers");
    }

    async fn add_drive(&mut self) {
        self.drives.open(&self.dir.path().join(self.next_drive.to_string()));
        self.members.insert(self.next_drive);
        self.next_drive += 1;
        self.store_layout().await;
    }

    /// Returns where the drive is now, with its files as they were.
    async fn lose_drive(&mut self, drive: u64) -> PathBuf {
        let gone = self.dir.path().join(format!("gone-{drive}"));
        fs::rename(self.dir.path().join(drive.to_string()), &gone).expect("moved");
        self.members.remove(&drive);
        self.store_layout().await;
        gone.join("meta")
    }

    async fn store_layout(&self) {
        let drive = |id: &u64| Drive {
            id: DriveId::new(*id),
            node: NODE,
            zone: String::new(),
            tier: Default::default(),
            capacity_bytes: 1 << 30,
            state: DriveRole::Active,
            path_hint: String::new(),
        };
        let layout = Layout { drives: self.members.iter().map(drive).collect(), ..Layout::empty() };
        let mut batch = Batch::default();
        batch
            .put(control::LAYOUT.key(&[]).expect("a key"), control::encode(&layout).expect("JSON"));
        self.commit(batch).await;
    }

    fn current(&self) -> Arc<Keyring> {
        self.keyring.keychain.keyring().expect("a keyring")
    }

    async fn save(&self) {
        let mut batch = Batch::default();
        SavedCopy::record(&mut batch, self.current().ids().collect(), UnixMillis(0))
            .expect("a record");
        self.commit(batch).await;
    }

    async fn settle(&self) {
        for _ in 0..4 {
            self.keyring.look().await.expect("it follows");
            self.keyring.lead_shares().await.expect("it leads");
        }
    }

    async fn progress(&self) -> SharesProgress {
        self.keyring.shares_progress().await.expect("answers")
    }

    /// Whether the files in these metadata directories give the keys that the data needs.
    async fn is_opened_by(&self, dirs: &[PathBuf]) -> bool {
        let copies: Vec<_> = dirs.iter().map(|dir| dir.join(COPY)).collect();
        let plain = crate::keyring::usable(&self.dir.path().join("absent"), &copies);
        let needed = self.keyring.keychain.needed_keys().await.expect("answers");
        let mut keyrings = open_at_rest(&RealDisk, dirs).into_iter().chain(plain);
        keyrings.any(|keyring| needed.iter().all(|id| keyring.find(*id).is_some()))
    }

    /// Whether a file of the drive contains a key.
    fn reveals_key(&self, drive: u64) -> bool {
        let text = self.current().to_text();
        let keys: Vec<_> = text.split('"').filter(|word| word.len() == 64).collect();
        assert!(keys.len() >= 2);
        fs::read_dir(self.meta(drive)).expect("a directory").any(|entry| {
            let content = fs::read_to_string(entry.expect("an entry").path()).expect("a text");
            keys.iter().any(|key| content.contains(key))
        })
    }
}

#[tokio::test]
async fn shares_begin_only_with_a_saved_copy_and_three_holders() {
    let mut server = Server::new(2).await;
    server.save().await;
    let refused = server.keyring.turn_shares_on().await;
    assert!(matches!(refused, Err(SharesError::Shortage(HolderShortage::TooFew))), "{refused:?}");
    server.keyring.renew(RotationKind::Routine).await.expect("renewed");
    server.add_drive().await;
    server.settle().await;
    assert!(matches!(server.progress().await.obstacle, Some(SharesError::Unsaved)));
    assert!((0..3).all(|drive| server.reveals_key(drive)));

    server.save().await;
    server.settle().await;
    assert!(server.progress().await.is_complete());
    for drive in 0..3 {
        assert!(!server.reveals_key(drive));
        assert!(!server.is_opened_by(&[server.meta(drive)]).await);
    }
}

#[tokio::test]
async fn the_share_of_a_removed_drive_stops_counting() {
    let mut server = Server::new(4).await;
    server.save().await;
    server.settle().await;
    let gone = server.lose_drive(3).await;
    assert!(server.is_opened_by(&[gone.clone(), server.meta(0)]).await);
    server.settle().await;
    assert!(!server.is_opened_by(&[gone, server.meta(0)]).await);
}

#[tokio::test]
async fn a_drive_that_leaves_with_the_plain_keyring_is_named_until_a_rotation() {
    let mut server = Server::new(4).await;
    server.save().await;
    while !server.progress().await.record.is_sealed {
        server.keyring.look().await.expect("it follows");
        server.keyring.lead_shares().await.expect("it leads");
    }
    assert!(server.progress().await.awaits_erasure());
    let gone = server.lose_drive(3).await;
    server.settle().await;
    let progress = server.progress().await;
    assert!(server.is_opened_by(&[gone]).await && !progress.awaits_erasure());
    assert_eq!(Vec::from_iter(progress.unerased()), [&Holder::Drive(DriveId::new(3))]);

    server.keyring.renew(RotationKind::Routine).await.expect("renewed");
    server.save().await;
    server.keyring.go_on().await.expect("they are used");
    assert_eq!(server.progress().await.unerased().count(), 0);
}

#[tokio::test]
async fn new_keys_wait_for_the_saved_copy() {
    let server = Server::new(3).await;
    server.save().await;
    server.settle().await;
    server.keyring.renew(RotationKind::Routine).await.expect("renewed");
    server.keyring.go_on().await.expect("it waits");
    assert_eq!(server.keyring.progress().await.expect("answers"), Some(KeyringProgress::Unsaved));
    server.save().await;
    server.keyring.go_on().await.expect("it goes on");
    assert_eq!(server.keyring.progress().await.expect("answers"), Some(KeyringProgress::Resealing));
}

#[tokio::test]
async fn a_failed_announcement_leaves_no_keyring_in_plain() {
    for kind in [RotationKind::Routine, RotationKind::AfterTheft] {
        let server = Server::new(3).await;
        server.is_fenced.store(true, Ordering::Relaxed);
        server.keyring.renew(kind).await.expect_err("the store refuses");
        for _ in 0..3 {
            let repeated = server.keyring.replace_stolen_keys().await;
            assert_eq!(repeated.is_err(), kind == RotationKind::AfterTheft, "{repeated:?}");
        }
        server.is_fenced.store(false, Ordering::Relaxed);
        server.keyring.replace_stolen_keys().await.expect("it looks");
        assert_eq!(server.current().ids().count(), 4);

        server.save().await;
        server.keyring.go_on().await.expect("it goes on");
        server.settle().await;
        assert!(server.progress().await.is_complete());
        assert!(!server.keyring.keychain.uses_stolen_keys());
        assert!((0..3).all(|drive| !server.reveals_key(drive)));
    }
}

#[tokio::test]
async fn a_restore_does_not_keep_stolen_keys_in_use() {
    let server = Server::new(3).await;
    let keychain = &server.keyring.keychain;
    let key = control::KEYRING.key(&[]).expect("a key");
    let back_up =
        async || server.keyring.kv.get(&key).await.expect("answers").expect("it is there");
    let finish = async || {
        server.save().await;
        server.keyring.go_on().await.expect("they are used");
    };
    server.save().await;
    server.settle().await;
    let before_theft = back_up().await;
    server.keyring.renew(RotationKind::AfterTheft).await.expect("renewed");
    let between_thefts = back_up().await;
    finish().await;
    let stolen = server.current();
    server.keyring.renew(RotationKind::AfterTheft).await.expect("renewed");
    finish().await;

    for backup in [between_thefts, before_theft] {
        let mut batch = Batch::default();
        batch.put(key.clone(), backup.value);
        server.commit(batch).await;
        server.settle().await;
        assert!(keychain.uses_stolen_keys());
        let expected = server.current().ids().count() + 2;
        for _ in 0..2 {
            server.keyring.replace_stolen_keys().await.expect("it looks");
            assert_eq!(server.current().ids().count(), expected);
        }
        finish().await;
        let sealer = keychain.sealer().await.expect("answers").expect("a sealer");
        assert!(stolen.find(sealer.control_key().id()).is_none());
        assert!(sealer.unexposed_since().is_some() && !keychain.uses_stolen_keys());
    }
}

#[tokio::test]
async fn a_retired_epoch_stays_retired_after_a_restore_and_many_changes() {
    let runtime = Runtime::real();
    let entropy = &*runtime.entropy;
    let holders = BTreeSet::from([1, 2].map(|id| Holder::Machine(NodeId::new(id))));
    let epoch = |number| EpochSecrets::new(number, &holders, entropy).expect("two holders");
    let stolen = epoch(1);
    let stolen_share = stolen.share_of(Holder::Machine(NodeId::new(2))).expect("a holder");
    let bundle = KeyBundle { keyring: Keyring::random(entropy), epochs: vec![stolen, epoch(2)] };
    let file_of = |bundle: &KeyBundle, opened_from| {
        let content = FileContent {
            cluster: "cluster",
            bundle,
            holders: &[Holder::Machine(NodeId::new(1))],
            outside: &[],
            keeps_other_shares: true,
            opened_from,
        };
        ShareFile::parse(&content.seal(None, entropy).expect("a holder").to_bytes()).expect("whole")
    };
    let is_opened =
        |file| !key_shares::open(&[file], std::slice::from_ref(&stolen_share)).bundles.is_empty();
    assert!(is_opened(file_of(&bundle, 0)));

    let restarted = MachineShares::new(false, None, runtime.clone());
    restarted.set_found(vec![file_of(&bundle, 2)]);
    let restored = SharesRecord::read(&*Memory::new()).await.expect("answers");
    assert!(!restarted.retire_epochs(&restored));
    restarted.unlock(bundle.clone(), None);
    let mut state = restarted.state.lock();
    state.learn((3..30).map(epoch));
    assert!(!is_opened(file_of(&state.bundle(&bundle.keyring), state.opened_from)));
}

#[tokio::test]
async fn a_restored_record_leads_to_a_new_epoch() {
    let mut server = Server::new(4).await;
    server.save().await;
    server.settle().await;
    let key = control::KEYRING_SHARES.key(&[]).expect("a key");
    let former = server.keyring.kv.get(&key).await.expect("answers").expect("the record");
    let gone = server.lose_drive(3).await;
    server.settle().await;
    let newest = server.progress().await.record.number;

    let mut batch = Batch::default();
    batch.put(key, former.value);
    server.commit(batch).await;
    server.settle().await;
    let progress = server.progress().await;
    assert!(progress.is_complete() && progress.record.number > newest, "{progress:?}");
    assert!(!server.is_opened_by(&[gone, server.meta(0)]).await);
}

#[tokio::test]
async fn after_each_step_any_two_established_drives_open_the_keyring() {
    for seed in 0..12 {
        let dice = SimEntropy::new(seed);
        let mut server = Server::new(3).await;
        server.save().await;
        // A new drive counts once the server has visited it, and an epoch with it has settled.
        let mut established = server.members.clone();
        for step in 0..40 {
            match dice.nonzero_u64() % 12 {
                0 if server.members.len() < 5 => server.add_drive().await,
                1 if established.len() > 3 => {
                    let drive = established.pop_last().expect("a drive");
                    server.lose_drive(drive).await;
                }
                2 => server.keyring.turn_shares_off().await.expect("switched"),
                3 | 4 => {
                    server.save().await;
                    server.keyring.turn_shares_on().await.expect("switched");
                }
                // A rotation that is under way refuses another.
                5 => drop(server.keyring.renew(RotationKind::Routine).await),
                6 => drop(server.keyring.go_on().await.expect("it goes on")),
                7..=9 => server.keyring.look().await.expect("it follows"),
                _ => drop(server.keyring.lead_shares().await.expect("it leads")),
            }
            if server.progress().await.is_complete() {
                established.clone_from(&server.members);
            }
            for first in &established {
                for second in established.range(first + 1..) {
                    let pair = [server.meta(*first), server.meta(*second)];
                    assert!(server.is_opened_by(&pair).await, "seed {seed}, step {step}: {pair:?}");
                }
            }
        }
    }
}
