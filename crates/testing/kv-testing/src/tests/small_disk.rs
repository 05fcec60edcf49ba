//! Stores on a file system that really fills up. Each test runs again in a process of its own, which sees a small file
//! system in memory. Where none can be mounted it says so and ends; the engines' own tests show the same on disks that
//! only report little room.
#![allow(clippy::disallowed_methods, reason = "tests start processes and fill disks")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kv::{Batch, Key, Kv, KvError, Outcome, Write};
use kv_local::{Lsm, LsmOptions};
use kv_raft::{Place, Raft, RaftOptions};
use runtime::disk::{Disk as _, RealDisk};
use runtime::{Clock, Entropy as _, Runtime, SimEntropy};
use types::{BatchId, DriveId, NodeId, SessionId, UnixMillis};

const DIR: &str = "UC_SMALL_DISK";
const SESSION: SessionId = SessionId::new(1);
const WRITERS: u64 = 8;
const BATCH: u64 = 32;
const VALUE_BYTES: usize = 4000;
const REFILLS_MAX: usize = 3;
const MIB: u64 = 1 << 20;
/// More than any step needs on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);

/// The directory of a small file system that only this process sees. `None` in the process that the test begins in: it
/// has run the test of this name in another one by then, or has found that it cannot.
fn on_small_disk(name: &str, mib: u64) -> Option<PathBuf> {
    if let Ok(dir) = std::env::var(DIR) {
        return Some(dir.into());
    }
    let scratch = tempfile::tempdir().expect("a directory");
    let dir = scratch.path().display();
    let mount = format!("mount -t tmpfs -o size={mib}m uc '{dir}'");
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    let unshared = |flags: &str, script: &str| {
        let mut command = Command::new("unshare");
        command.args([flags, "sh", "-c", script, "sh"]).env("PATH", &path);
        command
    };
    let is_allowed =
        |flags: &&str| unshared(flags, &mount).output().is_ok_and(|done| done.status.success());
    let Some(flags) = ["-m", "-rm"].into_iter().find(is_allowed) else {
        soak::skip("this user may not mount a tmpfs");
        return None;
    };
    let mut child = unshared(flags, &format!("{mount} && exec \"$@\""));
    child.arg(std::env::current_exe().expect("a path"));
    child.args(["--exact", name, "--nocapture"]).env(DIR, scratch.path());
    let done = child.output().expect("starts");
    let said = [done.stdout, done.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    assert!(done.status.success(), "{}", said.concat());
    assert!(said[0].contains("1 passed"), "no test is named {name}: {}", said.concat());
    println!("{}", said.concat());
    None
}

fn key(number: u64) -> Key {
    Key::control(&format!("/filled/{number:012}")).expect("a path")
}

/// What a record holds: a part of this noise, in which a block finds nothing to compress.
fn value(noise: &Bytes, number: u64) -> Bytes {
    let at = (number as usize).wrapping_mul(VALUE_BYTES + 13) % (noise.len() - VALUE_BYTES);
    noise.slice(at..at + VALUE_BYTES)
}

/// What a writer was answered in the end.
#[derive(Debug)]
struct Refusal {
    why: String,
    /// Whether the status warns about the file system.
    is_shown: bool,
}

/// A store and what was acknowledged of it.
struct Filled {
    store: Arc<dyn Kv>,
    sequence: AtomicU64,
    next: AtomicU64,
    noise: Bytes,
    clock: Arc<dyn Clock>,
}

impl Filled {
    async fn new(store: Arc<dyn Kv>) -> Self {
        store.open_session(SESSION, "test", UnixMillis(1)).await.expect("a session");
        let mut noise = vec![0; MIB as usize];
        SimEntropy::new(7).fill(&mut noise);
        let noise = Bytes::from(noise);
        let (sequence, next) = (AtomicU64::new(1), AtomicU64::new(0));
        Self { store, sequence, next, noise, clock: Runtime::real().clock }
    }

    async fn commit(&self, batch: Batch) -> Result<Outcome, KvError> {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        self.store.commit(BatchId { session: SESSION, sequence }, batch).await
    }

    /// Puts some new records; gives their numbers when that was acknowledged.
    async fn put_some(&self) -> Result<Vec<u64>, String> {
        let first = self.next.fetch_add(BATCH, Ordering::Relaxed);
        let mut batch = Batch::default();
        for number in first..first + BATCH {
            batch.put(key(number), value(&self.noise, number));
        }
        match self.commit(batch).await {
            Ok(Outcome::Committed(_)) => Ok((first..first + BATCH).collect()),
            other => Err(format!("{other:?}")),
        }
    }

    /// Writes until each of several writers was refused; gives all that was acknowledged, and what the writers and an
    /// operator saw then.
    async fn fill(&self) -> (BTreeSet<u64>, Vec<Refusal>) {
        let all = futures::future::join_all((0..WRITERS).map(|_| self.write_on())).await;
        let (written, refusals): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        (written.into_iter().flatten().collect(), refusals)
    }

    async fn write_on(&self) -> (Vec<u64>, Refusal) {
        let mut written = Vec::new();
        loop {
            match self.put_some().await {
                Ok(more) => written.extend(more),
                Err(why) => {
                    return (written, Refusal { why, is_shown: self.shows_trouble().await });
                }
            }
        }
    }

    /// Whether the store's status says that its file system is full or nearly so.
    async fn shows_trouble(&self) -> bool {
        let Ok(status) = self.store.status().await else { return true };
        let troubles = status.members.into_iter().map(|member| member.trouble);
        troubles.chain([status.trouble]).flatten().any(|why| why.contains("full"))
    }

    /// Deletes records, one a batch, as clients do; each delete has to be taken.
    async fn delete(&self, numbers: &[u64]) {
        let parts = numbers.chunks(numbers.len() / 64 + 1);
        futures::future::join_all(parts.map(|part| self.delete_part(part))).await;
    }

    async fn delete_part(&self, numbers: &[u64]) {
        for number in numbers {
            let mut batch = Batch::default();
            batch.write(Write::Delete(key(*number)));
            let deleted = self.commit(batch).await;
            assert!(matches!(deleted, Ok(Outcome::Committed(_))), "{number}: {deleted:?}");
        }
    }

    /// Waits until so many MiB of writes were taken again; gives what was.
    async fn await_room(&self, mib: u64) -> Vec<u64> {
        let (begun, mut written) = (self.clock.monotonic(), Vec::new());
        while (written.len() * VALUE_BYTES) as u64 <= mib * MIB {
            match self.put_some().await {
                Ok(more) => written.extend(more),
                Err(refused) => {
                    assert!(self.clock.monotonic() < begun + LIMIT, "no room: {refused}");
                    self.clock.sleep(Duration::from_millis(50)).await;
                }
            }
        }
        println!("{mib} MiB were taken again after {:?}", self.clock.monotonic() - begun);
        written
    }

    async fn check(&self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            let found = self.store.get(&key(number)).await.expect("reads");
            assert_eq!(
                found.map(|found| found.value),
                Some(value(&self.noise, number)),
                "{number}"
            );
        }
    }

    async fn close(self) {
        self.store.close(LIMIT).await.expect("closes");
    }
}

fn left(dir: &Path) -> u64 {
    RealDisk.space(dir).expect("answers").available
}

/// Fills a store, deletes most of it, and goes on.
async fn fill_and_empty(dir: &Path, store: Arc<dyn Kv>, least_mib: u64) {
    let store = Filled::new(store).await;
    let (mut written, mut refusals) = store.fill().await;
    // A merge can end the shortage between a refusal and the look at the status.
    for _ in 0..REFILLS_MAX {
        if !refusals.iter().any(|refusal| refusal.is_shown) {
            let (more, later) = store.fill().await;
            written.extend(more);
            refusals.extend(later);
        }
    }
    let mib = (written.len() * VALUE_BYTES) as u64 / MIB;
    println!("{mib} MiB were written, {} MiB are left", left(dir) / MIB);
    assert!(refusals.iter().all(|refusal| refusal.why.contains("Full(")), "{refusals:?}");
    assert!(refusals.iter().any(|refusal| refusal.is_shown), "{refusals:?}");
    assert!(mib >= least_mib, "only {mib} MiB were taken");
    let (kept, gone): (Vec<u64>, Vec<u64>) = written.iter().partition(|n| **n % 16 == 0);
    store.delete(&gone).await;
    println!("after the deletes {} MiB are left", left(dir) / MIB);
    let written = store.await_room(least_mib).await;
    store.check(kept.iter().chain(&written).copied().step_by(7)).await;
    store.close().await;
}

fn lsm_options() -> LsmOptions {
    LsmOptions {
        memtable_bytes: 4 * MIB,
        table_bytes: 2 * MIB,
        reserve_bytes: 32 * MIB,
        ..LsmOptions::default()
    }
}

fn raft_options(dir: &Path, replicas: u64) -> RaftOptions {
    let place = |n: u64| Place {
        drive: DriveId::new(n),
        node: NodeId::new(1),
        dir: dir.join(format!("node-{n}/meta/replica")),
        disk: Arc::new(RealDisk),
    };
    RaftOptions {
        memtable_bytes: 4 * MIB,
        table_bytes: 2 * MIB,
        reserve_bytes: 32 * MIB,
        // A busy disk is no reason to change leaders.
        election: Duration::from_secs(3),
        deadline: Duration::from_secs(60),
        ..RaftOptions::new("c", (1..=replicas).map(place).collect(), replicas as usize)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_store_fills_its_disk_and_is_emptied() {
    let name = "tests::small_disk::one_store_fills_its_disk_and_is_emptied";
    let Some(dir) = on_small_disk(name, 400) else { return };
    let store = Lsm::open(&dir.join("meta"), Runtime::real(), lsm_options()).expect("opens");
    fill_and_empty(&dir, store, 60).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn five_replicas_fill_one_disk_and_are_emptied() {
    let name = "tests::small_disk::five_replicas_fill_one_disk_and_are_emptied";
    let Some(dir) = on_small_disk(name, 1200) else { return };
    let store = Raft::create(raft_options(&dir, 5), Runtime::real()).await.expect("is made");
    fill_and_empty(&dir, store, 20).await;
}

/// Takes all room but so many bytes.
fn take_room(dir: &Path, but: u64) -> PathBuf {
    let path = dir.join("somebodys-film.mkv");
    let mut bytes = left(dir) - but;
    let file = std::fs::File::create(&path).expect("is made");
    let piece = vec![7; MIB as usize];
    while bytes > 0 {
        let len = bytes.min(MIB);
        if let Err(error) = std::io::Write::write_all(&mut &file, &piece[..len as usize]) {
            // A merge has taken the rest meanwhile.
            assert_eq!(error.kind(), std::io::ErrorKind::StorageFull, "{error}");
            break;
        }
        bytes -= len;
    }
    path
}

/// The size of the library's tables at or below `path`.
fn table_bytes(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| table_bytes(&entry.path())).sum(),
        Err(_) if path.parent().is_some_and(|dir| dir.ends_with("tables")) => {
            path.metadata().map_or(0, |file| file.len())
        }
        Err(_) => 0,
    }
}

/// Deleted records end the warning about a nearly full file system, although the store never refused a write.
async fn end_the_warning(dir: &Path, store: Arc<dyn Kv>, reserve: u64) {
    let store = Filled::new(store).await;
    let written = store.await_room(10).await;
    store.delete(&written).await;
    let begun = store.clock.monotonic();
    let pause = async || {
        assert!(store.clock.monotonic() < begun + LIMIT, "{} bytes are left", left(dir));
        store.clock.sleep(Duration::from_millis(50)).await;
    };
    while table_bytes(dir) < 7 * MIB {
        pause().await;
    }
    // The warning begins at 2 % of the file system, 8 MiB, above the reserve.
    take_room(dir, reserve + 4 * MIB);
    while left(dir) < reserve + 8 * MIB || store.shows_trouble().await {
        pause().await;
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn deletes_end_the_warning_of_one_store() {
    let name = "tests::small_disk::deletes_end_the_warning_of_one_store";
    let Some(dir) = on_small_disk(name, 400) else { return };
    let store = Lsm::open(&dir.join("meta"), Runtime::real(), lsm_options()).expect("opens");
    end_the_warning(&dir, store, lsm_options().reserve_bytes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn deletes_end_the_warning_of_a_replica() {
    let name = "tests::small_disk::deletes_end_the_warning_of_a_replica";
    let Some(dir) = on_small_disk(name, 400) else { return };
    let options = raft_options(&dir, 1);
    let reserve = options.reserve_bytes;
    let store = Raft::create(options, Runtime::real()).await.expect("is made");
    end_the_warning(&dir, store, reserve).await;
}

/// Others take the room that a store without a reserve needs. When they give it back, all goes on, and nothing that was
/// acknowledged is lost.
async fn run_out(dir: &Path, store: Arc<dyn Kv>) {
    let store = Filled::new(store).await;
    let mut written = BTreeSet::new();
    while written.len() < 10_000 {
        written.extend(store.put_some().await.expect("there is room"));
    }
    for _ in 0..2 {
        let film = take_room(dir, 20 * MIB);
        let (more, refusals) = store.fill().await;
        println!("{} records more were taken, then: {refusals:?}", more.len());
        written.extend(more);
        std::fs::remove_file(film).expect("is removed");
        written.extend(store.await_room(1).await);
        store.check(written.iter().copied().step_by(11)).await;
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_store_that_ran_out_of_room_goes_on_when_there_is_some() {
    let name = "tests::small_disk::a_store_that_ran_out_of_room_goes_on_when_there_is_some";
    let Some(dir) = on_small_disk(name, 400) else { return };
    let options = LsmOptions { reserve_bytes: 0, ..lsm_options() };
    let store = Lsm::open(&dir.join("meta"), Runtime::real(), options).expect("opens");
    run_out(&dir, store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replicas_that_ran_out_of_room_are_not_condemned() {
    let name = "tests::small_disk::replicas_that_ran_out_of_room_are_not_condemned";
    let Some(dir) = on_small_disk(name, 1000) else { return };
    // Writers wait for the whole deadline while all replicas are stopped.
    let deadline = Duration::from_secs(15);
    let options = RaftOptions { reserve_bytes: 0, deadline, ..raft_options(&dir, 3) };
    let store = Raft::create(options, Runtime::real()).await.expect("is made");
    run_out(&dir, store).await;
    let aside = (1..=3).filter(|n| {
        let beside = std::fs::read_dir(dir.join(format!("node-{n}/meta"))).expect("lists");
        beside.count() > 1
    });
    assert_eq!(aside.count(), 0, "a full disk is no damage");
}
