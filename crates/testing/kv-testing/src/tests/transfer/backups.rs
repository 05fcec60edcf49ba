//! Backups: byte-exact, whole or not there, and never believed when damaged.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kv::KvError;
use kv::transfer::{
    BackupFile, Damage, Digest, Progress, Sink, StreamVerifier, Summary, TransferError, backup,
    backup_file, compare, digest, read_header, restore, verify_bytes, verify_file,
};
use runtime::disk::{Disk, Fault, RealDisk, SimDisk};
use types::{Revision, UnixMillis};

use super::*;

const GOLDEN: &[u8] =
    include_bytes!("../../../../../metadata/kv/src/transfer/testdata/backup-1.bin");
const MADE_AT: UnixMillis = UnixMillis(1_790_000_000_000);

/// Keeps the bytes.
#[derive(Default)]
struct Kept(Vec<u8>);

#[async_trait::async_trait]
impl Sink for Kept {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        self.0.extend_from_slice(&bytes);
        Ok(())
    }
}

async fn bytes_of(store: &dyn Kv) -> Bytes {
    let mut kept = Kept::default();
    backup(store, "a-cluster", MADE_AT, &mut kept, &mut |_| {}).await.expect("is made");
    kept.0.into()
}

async fn to_file(
    store: &dyn Kv,
    disk: &Arc<dyn Disk>,
    path: &Path,
) -> Result<Summary, TransferError> {
    backup_file(store, "a-cluster", MADE_AT, disk.clone(), path, &mut |_| {}).await
}

async fn restored(disk: &dyn Disk, path: &Path, to: &dyn Kv) -> Result<Summary, TransferError> {
    restore(disk, path, to, Vec::new(), &mut |_| {}).await
}

async fn digest_of(store: &dyn Kv) -> Digest {
    let reader = store.snapshot().await.expect("a snapshot");
    digest(&*reader, &mut |_| {}).await.expect("reads")
}

/// A disk in memory with a directory, and the place of a backup in it.
fn sim(capacity: u64, seed: u64) -> (SimDisk, PathBuf) {
    let disk = SimDisk::new(capacity, seed);
    disk.create_dir_all(Path::new("/backups")).expect("makes");
    (disk, PathBuf::from("/backups/b"))
}

#[tokio::test]
async fn golden_bytes() {
    let store = golden_store().await;
    let bytes = bytes_of(&*store).await;
    assert_eq!(bytes, GOLDEN);
    let summary = verify_bytes(GOLDEN).expect("verifies");
    assert_eq!((summary.digest.count, summary.sessions), (4, 2));
    assert_eq!(summary.header.revision, Revision(0x0102_0304_0507));
    assert_eq!((&*summary.header.cluster, &*summary.header.engine), ("a-cluster", "memory"));
    assert_eq!(summary.len_bytes, GOLDEN.len() as u64);
}

#[test]
fn a_stream_is_verified_in_pieces_of_any_length() {
    let streamed = |bytes: &[u8], piece_bytes| {
        let mut verifier = StreamVerifier::default();
        bytes.chunks(piece_bytes).try_for_each(|piece| verifier.feed(piece))?;
        verifier.finish()
    };
    let summary = verify_bytes(GOLDEN).expect("is whole");
    for len in 1..=GOLDEN.len() {
        assert_eq!(streamed(GOLDEN, len).as_ref(), Ok(&summary));
        let cut = streamed(&GOLDEN[..len - 1], 7);
        assert!(matches!(cut, Err(Damage::EndsEarly { .. })), "{cut:?}");
        let longer = streamed(&[GOLDEN, b"x"].concat(), len);
        assert_eq!(longer, Err(Damage::Longer { at: GOLDEN.len() as u64 }));
    }
}

#[tokio::test]
async fn no_byte_can_change_and_no_length() {
    for at in 0..GOLDEN.len() {
        for mask in [1, 0x80, 0xff] {
            let mut bytes = GOLDEN.to_vec();
            bytes[at] ^= mask;
            let found = verify_bytes(&bytes);
            assert!(found.is_err(), "byte {at} with mask {mask}");
        }
        let cut = verify_bytes(&GOLDEN[..at]);
        assert!(cut.is_err(), "cut at {at}");
    }
    let longer = [GOLDEN, b"x"].concat();
    assert_eq!(verify_bytes(&longer), Err(Damage::Longer { at: GOLDEN.len() as u64 }));
    let mut newer = GOLDEN.to_vec();
    newer[7] = 2;
    assert_eq!(verify_bytes(&newer), Err(Damage::Version(2)));
    assert_eq!(verify_bytes(b"UCKV\0\0\0\x01"), Err(Damage::NotABackup));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_is_refused_before_the_store_is_touched() {
    let (disk, path) = sim(1 << 20, 1);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    to_file(&*golden_store().await, &shared, &path).await.expect("is made");
    assert!(disk.corrupt(&path, 150, 4));
    let empty = Memory::new();
    let refused = restored(&disk, &path, &*empty).await;
    let why = refused.expect_err("is refused").to_string();
    assert!(why.contains("/backups/b") && why.contains("damaged"), "{why}");
    assert!(disk.corrupt(&path, 150, 4));
    restored(&disk, &path, &*empty).await.expect("the store was not touched");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_restores_to_the_byte_whatever_the_engines() {
    for from in ENGINES {
        let source = make(from);
        fill(&*source.store, 1500).await;
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let dir = soak::scratch();
        let path = dir.path().join("backup");
        let mut told = Progress::default();
        let mut hear = |progress| told = progress;
        let made =
            backup_file(&*source.store, "a-cluster", MADE_AT, disk.clone(), &path, &mut hear);
        let made = made.await.expect("is made");
        assert_eq!(told.records, made.digest.count);
        assert!(told.bytes > 1 << 20, "several frames: {told:?}");
        assert_eq!(made, verify_file(&*disk, &path).expect("verifies"));
        assert_eq!(made.header, read_header(&*disk, &path).expect("has a header"));
        let again = to_file(&*source.store, &disk, &path).await;
        assert!(matches!(again, Err(TransferError::Exists(_))), "{again:?}");

        for to in ENGINES {
            let target = make(to);
            let restored_from = restored(&*disk, &path, &*target.store).await.expect("restores");
            assert_eq!(restored_from, made, "{from:?} to {to:?}");
            let (left, right) = (source.store.snapshot().await, target.store.snapshot().await);
            let differences = compare(&*left.expect("reads"), &*right.expect("reads"), 9).await;
            assert_eq!(differences.expect("reads"), []);
            let (known, expected) = (target.store.sessions().await, source.store.sessions().await);
            assert_eq!(known.expect("answers"), expected.expect("answers"));
            let again = to_file(&*target.store, &disk, &dir.path().join("again")).await;
            assert_eq!(again.expect("is made").digest, made.digest);
            if from == to {
                assert_eq!(bytes_of(&*source.store).await, bytes_of(&*target.store).await);
            }
            disk.remove(&dir.path().join("again")).expect("removes");
            let twice = restored(&*disk, &path, &*target.store).await;
            assert!(matches!(twice, Err(TransferError::Store(_))), "it is not empty: {twice:?}");
        }
        assert_eq!(std::fs::read_dir(dir.path()).expect("lists").count(), 1, "no part is left");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_put_on_top_are_there_from_the_first_moment() {
    let (disk, path) = sim(1 << 20, 2);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    to_file(&*golden_store().await, &shared, &path).await.expect("is made");
    for keys in [vec!["/a"], vec!["/"], vec!["/b", "/zz"], vec!["/a", "/empty", "/zz"]] {
        let target = Memory::new();
        let on_top: Vec<_> =
            keys.iter().map(|key| (control(key), Bytes::from_static(b"on top"))).collect();
        restore(&disk, &path, &*target, on_top, &mut |_| {}).await.expect("restores");
        assert_eq!(target.revision().await.expect("answers"), Revision(0x0102_0304_0508));
        for key in keys {
            let found = target.get(&control(key)).await.expect("reads").expect("is there");
            assert_eq!((&found.value[..], found.revision.0), (&b"on top"[..], 0x0102_0304_0508));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_is_of_one_revision() {
    let source = make(Engine::Lsm);
    fill(&*source.store, 300).await;
    let store = source.store.clone();
    // Both keys always have the same value.
    let pair = |number: u64| {
        let mut batch = put(control("/pair"), number.to_be_bytes().to_vec());
        batch.put(data(u32::MAX, b"pair"), number.to_be_bytes().to_vec());
        batch
    };
    must(&*store, 5000, pair(0)).await;
    let (told, mut written) = tokio::sync::watch::channel(5000);
    let writer = tokio::spawn({
        let store = store.clone();
        async move {
            // Until nobody listens any more.
            for sequence in 5001.. {
                must(&*store, sequence, pair(sequence)).await;
                if told.send(sequence).is_err() {
                    return;
                }
            }
        }
    });
    for _ in 0..5 {
        let before = *written.borrow();
        runtime::until(&mut written, |sequence| *sequence > before)
            .await
            .expect("the writer is at work");
        let (disk, path) = sim(64 << 20, 3);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let made = to_file(&*store, &shared, &path).await.expect("is made");
        let target = Memory::new();
        restored(&disk, &path, &*target).await.expect("restores");
        let first = target.get(&control("/pair")).await.expect("reads").expect("is there");
        let second = target.get(&data(u32::MAX, b"pair")).await.expect("reads").expect("is there");
        assert_eq!(first, second);
        assert!(first.revision <= made.header.revision);
        // Whatever the backup shows has no second effect when it is handed in again.
        let number = u64::from_be_bytes(first.value[..].try_into().expect("a number"));
        assert_eq!(commit(&*target, number, pair(number)).await, Outcome::Unknown);
    }
    drop(written);
    writer.await.expect("ends");
}

/// Lets each call of the disk fail in turn, and the power after it.
#[tokio::test(flavor = "multi_thread")]
async fn whatever_fails_there_is_a_whole_backup_or_none() {
    let store = golden_store().await;
    let mut whole = 0;
    for after in 0.. {
        let (disk, path) = sim(1 << 20, after);
        disk.sync_dir(Path::new("/backups")).expect("syncs");
        disk.inject(Fault { call: None, after, error: io::ErrorKind::Other, forever: false });
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let made = to_file(&*store, &shared, &path).await;
        let ended = disk.faults_left() > 0;
        disk.heal();
        match &made {
            Ok(_) => assert!(ended || disk.last_hit().is_some()),
            Err(error) => {
                assert!(!disk.exists(&path).expect("answers"), "call {after}: {error}");
            }
        }
        disk.crash(after);
        if disk.exists(&path).expect("answers") {
            verify_file(&disk, &path).expect("a name only for what is whole");
            whole += 1;
        } else {
            assert!(made.is_err(), "call {after}: it was reported done");
            // What a killed process left is no obstacle.
            to_file(&*store, &shared, &path).await.expect("is made now");
        }
        if ended {
            assert!(after > 10 && whole > 0, "{after} calls");
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_leaves_nothing_behind() {
    let source = make(Engine::Memory);
    fill(&*source.store, 900).await;
    let (disk, path) = sim(1 << 20, 4);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let full = to_file(&*source.store, &shared, &path).await.expect_err("there is no room");
    assert_eq!(full.kind(), types::ErrorKind::Full, "{full}");
    assert!(full.to_string().contains("/backups/b.part"), "{full}");
    assert_eq!(disk.list(Path::new("/backups")).expect("lists"), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_backups_to_one_name_do_not_meet() {
    let (disk, path) = sim(1 << 20, 5);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut first = BackupFile::create(shared.clone(), &path).expect("begins");
    let second = BackupFile::create(shared.clone(), &path).map(drop);
    assert!(matches!(second, Err(TransferError::File { .. })), "{second:?}");
    first.put(Bytes::from_static(GOLDEN)).await.expect("takes");
    let found = first.finish(None).expect("is whole");
    assert_eq!(found.digest.count, 4);
    let mut torn = BackupFile::create(shared.clone(), Path::new("/backups/c")).expect("begins");
    torn.put(Bytes::from_static(&GOLDEN[..200])).await.expect("takes");
    assert!(matches!(torn.finish(None), Err(TransferError::Damaged { .. })));
    assert_eq!(disk.list(Path::new("/backups")).expect("lists").len(), 1);
}

/// A restore that ends at any of its steps leaves a store that is whole, empty, or refuses.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_breaks_off_leaves_no_store_that_looks_whole() {
    let (disk, path) = sim(1 << 20, 6);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let made = to_file(&*golden_store().await, &shared, &path).await.expect("is made");
    let (mut refused, mut empty) = (0, 0);
    for after in 0.. {
        let dir = soak::scratch();
        let store = open(dir.path());
        disk.inject(Fault { call: None, after, error: io::ErrorKind::Other, forever: false });
        let result = restored(&disk, &path, &*store).await;
        let done = disk.faults_left() > 0;
        disk.heal();
        drop(store);
        let reopened = Lsm::open(dir.path(), Runtime::real(), LsmOptions::default());
        match (result, reopened) {
            (Ok(summary), Ok(store)) => {
                assert_eq!((&summary, digest_of(&*store).await), (&made, made.digest));
            }
            (Err(_), Ok(store)) => {
                assert_eq!(store.revision().await.expect("answers"), Revision(0));
                restored(&disk, &path, &*store).await.expect("restores now");
                empty += 1;
            }
            (Err(_), Err(KvError::Unavailable(why))) => {
                assert!(why.contains("begin again"), "{why}");
                refused += 1;
            }
            (result, reopened) => panic!("{result:?}, {:?}", reopened.map(drop)),
        }
        if done {
            break;
        }
    }
    assert!(refused > 3 && empty > 3, "{refused} refused, {empty} empty");
}
