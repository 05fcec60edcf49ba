//! The schedule of `--backup-dir`.

use std::collections::BTreeSet;
use std::path::Path;

use runtime::disk::Disk as _;

use super::*;

const DIR: &str = "/backups";

impl TestStore {
    pub(super) fn start(&self) -> BackupWorker {
        self.start_for(BackupDestination::Directory(DIR.into()))
    }

    fn files(&self) -> BTreeSet<String> {
        let names = self.disk.list(Path::new(DIR)).expect("listed").into_iter().map(|it| it.name);
        names
            .filter(|name| name.starts_with("undercroft-c1-0"))
            .map(|name| format!("{DIR}/{name}"))
            .collect()
    }

    /// The numbers of the backups. Each must verify and have a hold, and no other hold may stand.
    async fn numbers(&self) -> Vec<u32> {
        let held =
            self.holds().await.into_iter().map(|it| it.reason.replace("scheduled backup ", ""));
        assert_eq!(self.files(), held.collect());
        let number = |file: &String| {
            kv::transfer::verify_file(&*self.disk, Path::new(file)).expect("a whole backup");
            file.split('-').nth(2).expect("a field").parse().expect("a number")
        };
        self.files().iter().map(number).collect()
    }
}

#[tokio::test]
async fn retention_deletes_the_oldest_with_its_hold_and_no_foreign_file() {
    let store = TestStore::new().await;
    let foreign = [
        "a.backup",
        "undercroft-c1-mine.backup.part",
        "undercroft-c2-1-20260101T000000Z-0000000000000001.backup",
    ];
    let foreign = foreign.map(|name| Path::new(DIR).join(name));
    store.disk.create_dir_all(Path::new(DIR)).expect("made");
    foreign.iter().for_each(|path| drop(store.disk.create(path).expect("made")));
    store.run(&mut store.start(), 4).await;
    assert_eq!(store.numbers().await, [3, 4]);
    assert!(foreign.iter().all(|path| store.disk.exists(path).expect("an answer")));
}

#[tokio::test]
async fn a_request_makes_one_backup_at_once_and_a_mere_round_makes_none() {
    let store = TestStore::new().await;
    let mut worker = store.start();
    let state = worker.state.clone().expect("a schedule");
    store.run(&mut worker, 1).await;
    state.ask();
    assert_eq!(state.info(store.clock.monotonic()).next_in_s, 0);
    for _ in 0..2 {
        worker.round_asked();
        worker.step().await.expect("a round");
    }
    assert_eq!(store.numbers().await, [1, 2]);
    assert_eq!(state.info(store.clock.monotonic()).next_in_s, HOUR.as_secs());
}

#[tokio::test]
async fn restarts_and_machines_that_share_the_directory_add_no_backups() {
    let store = TestStore::new().await;
    let (mut one, mut two) = (store.start(), store.start());
    for _ in 0..3 {
        store.run(&mut one, 1).await;
        two.step().await.expect("a round");
        store.start().step().await.expect("a round");
    }
    assert_eq!(store.numbers().await, [2, 3]);
    store.run(&mut two, 1).await;
    assert_eq!(store.numbers().await, [3, 4], "the second machine takes over");
}

#[tokio::test]
async fn a_wrong_clock_neither_stops_backups_nor_reorders_them() {
    let store = TestStore::new().await;
    let mut worker = store.start();
    store.run(&mut worker, 1).await;
    store.clock.jump_wall_ms(YEAR_MS);
    worker.step().await.expect("a round");
    assert_eq!(store.numbers().await, [1]);
    store.run(&mut worker, 1).await;
    store.clock.jump_wall_ms(-2 * YEAR_MS);
    store.run(&mut store.start(), 2).await;
    assert_eq!(store.numbers().await, [3, 4]);
}

#[tokio::test]
async fn a_full_directory_is_a_problem_and_the_last_backups_keep_their_holds() {
    let store = TestStore::new().await;
    let mut worker = store.start();
    store.run(&mut worker, 2).await;
    store.fail(Some(Call::Write), 0);
    for _ in 0..10 {
        store.clock.advance(24 * HOUR);
        worker.step().await.expect_err("no room");
        assert!(store.holds().await.iter().all(|hold| hold.until_ms > store.clock.now()));
    }
    assert!(store.problem(&worker).expect("a problem").contains("/backups fails"));
    assert_eq!(store.numbers().await, [1, 2]);
    store.disk.heal();
    store.run(&mut worker, 1).await;
    assert_eq!((store.numbers().await, store.problem(&worker)), (vec![2, 3], None));
}

#[tokio::test]
async fn a_hanging_directory_blocks_no_async_thread_and_becomes_overdue() {
    let store = TestStore::new().await;
    let mut worker = store.start();
    store.disk.stall(None);
    assert!(futures::poll!(worker.step()).is_pending());
    assert_eq!(store.problem(&worker), None);
    store.clock.advance(2 * HOUR);
    assert!(store.problem(&worker).expect("a problem").contains("overdue by 2 hours"));
    store.disk.wake();
}

#[tokio::test]
async fn a_power_cut_at_any_call_keeps_two_backups_and_leaks_nothing() {
    for after in 0.. {
        let store = TestStore::new().await;
        let mut worker = store.start();
        store.run(&mut worker, 2).await;
        store.clock.advance(HOUR);
        store.fail(None, after);
        let is_done = worker.step().await.is_ok();
        store.disk.heal();
        store.disk.crash(after);
        let (mut whole, holds) = (store.files(), store.holds().await);
        whole.retain(|file| file.ends_with(".backup"));
        assert!(whole.len() >= 2, "after {after} calls: {whole:?}");
        assert!(
            whole.iter().all(|file| holds.iter().any(|hold| hold.reason.ends_with(file))),
            "{after}"
        );
        store.run(&mut store.start(), 2).await;
        assert_eq!(store.numbers().await.len(), 2);
        if is_done {
            assert!(after > 10, "the faults did not hit");
            break;
        }
    }
}

#[tokio::test]
async fn a_restored_store_deletes_nothing_until_it_is_reconciled() {
    let store = TestStore::new().await;
    store.run(&mut store.start(), 2).await;
    store.set_collection(Orphans::Off).await;
    let mut worker = store.start();
    store.run(&mut worker, 3).await;
    assert_eq!(store.numbers().await, [1, 2, 3, 4, 5]);
    store.put(hold::switch_key(), "unreadable").await;
    store.run(&mut worker, 1).await;
    assert_eq!(store.numbers().await, [1, 2, 3, 4, 5, 6]);
    store.set_collection(Orphans::On).await;
    store.run(&mut worker, 1).await;
    assert_eq!(store.numbers().await, [6, 7]);
}
