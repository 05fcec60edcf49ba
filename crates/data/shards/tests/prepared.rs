//! On a rotating drive, small groups overwrite zeroes that an earlier group has written behind itself.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use runtime::disk::{Disk, Entry, File, Lock, SimDisk, Space, Stamp};
use runtime::{Runtime, SimClock, SimEntropy};
use shards::codec::{self, TRAILER_BYTES};
use shards::{DriveKind, OpenError, Store, StoreOptions};

const SEGMENT: &str = "/drive/segments/0000000000000001.seg";
const STEP_BYTES: u64 = 256 << 10;
/// A record with this payload takes [`RECORD_BYTES`].
const PAYLOAD_BYTES: u64 = 1400;
const RECORD_BYTES: u64 = 88 + PAYLOAD_BYTES + 8;

/// A simulated disk that reports that it rotates.
struct RotatingDisk(SimDisk);

impl Disk for RotatingDisk {
    fn rotates(&self, _: &Path) -> Option<bool> {
        Some(true)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.0.create(path)
    }

    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn File>> {
        self.0.open(path, writable)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir_all(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.0.remove_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.0.list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.0.space(path)
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        self.0.stamp(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.0.lock(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }
}

pub(crate) fn open_rotating(disk: &SimDisk, seed: u64) -> Result<Arc<Store>, OpenError> {
    let disk = Arc::new(RotatingDisk(disk.clone()));
    Store::open(disk, Runtime::simulated(seed), Path::new(DIR), options())
}

fn contents(disk: &SimDisk) -> Vec<u8> {
    let file = disk.open(Path::new(SEGMENT), false).expect("opened");
    file.read_vec(file.len().expect("a length") as usize, 0, true).expect("read")
}

fn len(disk: &SimDisk) -> u64 {
    disk.stamp(Path::new(SEGMENT)).expect("there").len
}

fn overwrite(disk: &SimDisk, offset: u64, bytes: &[u8]) {
    let file = disk.open(Path::new(SEGMENT), true).expect("opened");
    file.write_at(&[IoSlice::new(bytes)], offset).expect("written");
    file.sync().expect("synced");
}

/// A drive whose process was killed after it had written this many small shards.
async fn killed_after(shards: u64) -> SimDisk {
    let disk = sim_drive(64 << 20, 1);
    let store = open_rotating(&disk, 1).expect("opened");
    for sequence in 0..shards {
        put(&store, &shard(1, sequence, PAYLOAD_BYTES)).await.expect("committed");
    }
    disk
}

#[tokio::test]
async fn small_groups_keep_the_length_and_a_seal_cuts_the_zeroes() {
    let disk = sim_drive(64 << 20, 1);
    let store = open_rotating(&disk, 1).expect("opened");
    let mut model = Model::default();
    for sequence in 0..20 {
        let header = shard(1, sequence, PAYLOAD_BYTES + sequence);
        model.after_put(header, &put(&store, &header).await);
        if sequence % 3 == 0 {
            model.after_delete(header.id, &store.delete(header.id).await);
        }
        assert_eq!(len(&disk), STEP_BYTES);
    }
    store.close().await;
    assert_eq!(disk.list(Path::new("/drive/segments")).expect("listed").len(), 1);
    let sealed = contents(&disk);
    let salt = codec::decode_segment_header(&sealed).expect("a header").salt;
    assert!(codec::decode_trailer(&sealed[sealed.len() - TRAILER_BYTES..], salt).is_ok());
    model.check(&open_rotating(&disk, 2).expect("opened")).await;
}

#[tokio::test]
async fn large_groups_and_a_quick_succession_of_steps_prepare_nothing() {
    let disk = sim_drive(64 << 20, 1);
    let clock = Arc::new(SimClock::default());
    let runtime = Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(1)) };
    let options = StoreOptions { segment_bytes: 16 << 20, ..options() };
    let store = Store::open(Arc::new(RotatingDisk(disk.clone())), runtime, Path::new(DIR), options);
    let store = store.expect("opened");
    let is_prepared_after = async |sequence, payload_len| {
        put(&store, &shard(1, sequence, payload_len)).await.expect("committed");
        len(&disk).is_multiple_of(STEP_BYTES)
    };
    assert!(!is_prepared_after(1, 100_000).await);
    assert!(is_prepared_after(2, 1000).await);
    assert!(!is_prepared_after(3, 200_000).await);
    assert!(!is_prepared_after(4, 1000).await);
    clock.advance(Duration::from_millis(100));
    assert!(is_prepared_after(5, 1000).await);
}

#[tokio::test]
async fn other_drives_and_nearly_full_ones_prepare_nothing() {
    let solid = sim_drive(64 << 20, 1);
    let cramped = sim_drive(STEP_BYTES - 4096, 1);
    for (store, disk) in [(open(&solid, 1), &solid), (open_rotating(&cramped, 1), &cramped)] {
        put(&store.expect("opened"), &shard(1, 1, PAYLOAD_BYTES)).await.expect("committed");
        assert_eq!(len(disk), 1024 + RECORD_BYTES);
    }
}

#[tokio::test]
async fn the_operators_word_overrides_that_of_the_device() {
    for (drive_kind, expected) in
        [(DriveKind::Ssd, 1024 + RECORD_BYTES), (DriveKind::Hdd, STEP_BYTES)]
    {
        let disk = sim_drive(64 << 20, 1);
        let device: Arc<dyn Disk> = match drive_kind {
            DriveKind::Ssd => Arc::new(RotatingDisk(disk.clone())),
            _ => Arc::new(disk.clone()),
        };
        let options = StoreOptions { drive_kind, ..options() };
        let store = Store::open(device, Runtime::simulated(1), Path::new(DIR), options);
        put(&store.expect("opened"), &shard(1, 1, PAYLOAD_BYTES)).await.expect("committed");
        assert_eq!(len(&disk), expected);
    }
}

#[tokio::test]
async fn a_write_that_lacks_any_of_its_sectors_leaves_nothing_in_quarantine() {
    for whole in [0, 1] {
        let written = killed_after(whole + 1).await;
        let start = 1024 + whole * RECORD_BYTES;
        let sectors: Vec<u64> = (start / 512..(start + RECORD_BYTES).div_ceil(512)).collect();
        for lost in 1..1_u32 << sectors.len() {
            let disk = written.fork(1);
            for (_, sector) in (0..).zip(&sectors).filter(|(bit, _)| (lost >> bit) & 1 == 1_u32) {
                let from = start.max(sector * 512);
                overwrite(&disk, from, &vec![0; ((sector + 1) * 512 - from) as usize]);
            }
            let store = open_rotating(&disk, 2).expect("opened");
            assert_eq!(list_all(&store, 10).await.len() as u64, whole, "{lost:b}");
            assert_eq!(store.status().quarantine_bytes, 0, "{lost:b}");
        }
    }
}

#[tokio::test]
async fn a_last_record_that_has_rotted_is_kept_in_quarantine() {
    let written = killed_after(2).await;
    let start = 1024 + RECORD_BYTES;
    for at in [0, 50, 700, RECORD_BYTES - 1] {
        let disk = written.fork(1);
        assert!(disk.corrupt(Path::new(SEGMENT), start + at, 4));
        let store = open_rotating(&disk, 2).expect("opened");
        assert_eq!(store.status().quarantine_bytes, STEP_BYTES - start, "{at}");
    }
}

#[tokio::test]
async fn nothing_is_appended_to_an_older_copy_of_the_same_length() {
    let disk = sim_drive(64 << 20, 1);
    let store = open_rotating(&disk, 1).expect("opened");
    let [first, second, third] = [1, 2, 3].map(|sequence| shard(1, sequence, PAYLOAD_BYTES));
    put(&store, &first).await.expect("committed");
    let older = contents(&disk);
    put(&store, &second).await.expect("committed");
    overwrite(&disk, 0, &older);
    put(&store, &third).await.expect("committed");
    assert!(contents(&disk) == older);
    assert_whole(&store, &third).await;
}
