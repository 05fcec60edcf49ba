//! Snapshots travel whole or not at all, and replace a machine in one step.

#![allow(clippy::disallowed_methods, reason = "tests look at directories")]

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use kv::{Key, KeyRange, KvError, Step, Watcher as _};
use openraft::RaftSnapshotBuilder as _;
use openraft::storage::RaftStateMachine as _;
use types::Revision;

use super::super::snapshot::Staged;
use super::super::{Machine, MemoryPlace, SnapshotData};
use super::workload::Model;
use super::{in_memory, on_disk, options, pinned};

fn chunks(machine: &Machine) -> Vec<Bytes> {
    let (_, pinned) = pinned(machine);
    let mut chunks = pinned.chunks();
    std::iter::from_fn(|| chunks.next().expect("reads")).collect()
}

fn receive(machine: &Machine, chunks: &[Bytes]) -> Result<Staged, KvError> {
    let mut receiving = machine.handle().receive()?;
    for chunk in chunks {
        receiving.chunk(chunk)?;
    }
    receiving.finish()
}

async fn install(machine: &mut Machine, staged: Staged) {
    let meta = staged.meta();
    machine.install_snapshot(&meta, SnapshotData::Staged(staged)).await.expect("is installed");
}

fn machines(dir: &Path) -> Vec<String> {
    let names = std::fs::read_dir(dir).expect("lists").map(|entry| entry.expect("lists"));
    let mut names: Vec<String> =
        names.map(|entry| entry.file_name().into_string().expect("text")).collect();
    names.retain(|name| name.starts_with("machine-"));
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_makes_any_machine_what_its_sender_is() {
    let model = Model::new();
    let sender = in_memory(&MemoryPlace::default());
    sender.apply_group(model.entries(1..=903)).expect("applies");
    let all = chunks(&sender);
    assert!(all.len() > 4 && all.iter().all(|chunk| chunk.len() < 800 << 10), "bounded chunks");
    let dir = soak::scratch();
    let mut middle = on_disk(dir.path());
    middle.apply_group(model.entries(1..=77)).expect("applies");
    let staged = receive(&middle, &all).expect("arrives");
    assert_eq!(model.check(&middle), Ok(77), "it is not used yet");
    install(&mut middle, staged).await;
    assert_eq!(model.check(&middle), Ok(903));
    assert_eq!(middle.handle().status().persisted, Some(903));
    // What was installed goes on, is opened again, and can be sent on.
    middle.apply_group(model.entries(904..=910)).expect("applies");
    middle.handle().persist().expect("persists");
    drop(middle);
    let middle = on_disk(dir.path());
    assert_eq!(model.check(&middle), Ok(910));
    let mut last = in_memory(&MemoryPlace::default());
    let staged = receive(&last, &chunks(&middle)).expect("arrives");
    install(&mut last, staged).await;
    last.apply_group(model.entries(911..=920)).expect("applies");
    assert_eq!(model.check(&last), Ok(920));
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_of_the_machine_that_was_replaced_read_on() {
    let model = Model::new();
    let dir = soak::scratch();
    let mut machine = on_disk(dir.path());
    machine.apply_group(model.entries(1..=120)).expect("applies");
    let handle = machine.handle();
    let reader = handle.snapshot(Duration::from_secs(60)).expect("a snapshot");
    let whole = KeyRange::new(
        Key::control("/").expect("a key"),
        Key::new(vec![b't', 255, 255, 255, 255, 255]).expect("a key"),
    );
    let whole = whole.expect("a range");
    let mut watcher = handle
        .history()
        .expect("is open")
        .watch(whole.start(), reader.revision())
        .expect("watches");
    let count = async |reader: &dyn kv::Reader| {
        let mut count = 0;
        let visit = &mut |_: &[u8], _: &[u8], _: Revision| {
            count += 1;
            Step::Next
        };
        reader.visit(&whole, visit).await.expect("reads");
        count
    };
    let before = count(&*reader).await;
    let sender = in_memory(&MemoryPlace::default());
    sender.apply_group(model.entries(1..=300)).expect("applies");
    let staged = receive(&machine, &chunks(&sender)).expect("arrives");
    install(&mut machine, staged).await;
    assert_eq!(count(&*reader).await, before);
    assert_eq!(machines(dir.path()), ["machine-1", "machine-2"]);
    drop(reader);
    assert_eq!(machines(dir.path()), ["machine-2"], "the last reader takes it along");
    assert!(matches!(watcher.next().await, Err(KvError::Compacted(_))), "it missed changes");
    assert_eq!(model.check(&machine), Ok(300));
}

#[test]
fn a_snapshot_that_is_not_whole_is_refused_and_leaves_nothing() {
    let model = Model::new();
    let sender = in_memory(&MemoryPlace::default());
    sender.apply_group(model.entries(1..=400)).expect("applies");
    let whole = chunks(&sender);
    let dir = soak::scratch();
    let machine = on_disk(dir.path());
    machine.apply_group(model.entries(1..=7)).expect("applies");
    let mut broken: Vec<(&str, Vec<Bytes>)> = vec![
        ("nothing", vec![]),
        ("no end", whole[..whole.len() - 1].to_vec()),
        ("no beginning", whole[1..].to_vec()),
        ("one missing", [&whole[..1], &whole[2..]].concat()),
        ("one twice", [&whole[..2], &whole[1..]].concat()),
        ("more behind the end", [&whole[..], &whole[whole.len() - 1..]].concat()),
    ];
    for at in [0, 3, 40, whole[1].len() / 2, whole[1].len() - 1] {
        for number in [0, 1, whole.len() - 1] {
            let mut chunks = whole.clone();
            let mut bytes = chunks[number].to_vec();
            let at = at.min(bytes.len() - 1);
            bytes[at] ^= 1;
            chunks[number] = bytes.into();
            broken.push(("garbled", chunks));
        }
    }
    for (what, chunks) in broken {
        assert!(matches!(receive(&machine, &chunks), Err(KvError::Corrupt(_))), "{what}");
        assert_eq!(machines(dir.path()), ["machine-1"], "{what}");
    }
    let other = super::super::MachineOptions { cluster: "other".to_owned(), ..options() };
    let runtime = runtime::Runtime::simulated(1);
    let other = Machine::memory(&MemoryPlace::default(), &runtime, other).expect("opens");
    let Err(KvError::Corrupt(why)) = receive(&other, &whole) else { panic!("was taken") };
    assert!(why.contains("of cluster \"cluster\", and this is \"other\""), "{why}");
    assert_eq!(model.check(&machine), Ok(7));
}

/// Copies the files of open machines as they are at one moment. The library works on them in the background: when
/// something has changed meanwhile, the copy is made again.
fn copy_at_rest(from: &Path, to: &Path) {
    let state = || {
        let mut finding = std::process::Command::new("find");
        finding.arg(from).args(["-printf", "%P %s %T@ %i\n"]);
        finding.output().expect("finds").stdout
    };
    for _ in 0..100 {
        let before = state();
        let mut copying = std::process::Command::new("cp");
        let copied = copying.arg("-r").arg(from.join(".")).arg(to).status().expect("copies");
        if copied.success() && state() == before {
            return;
        }
        std::fs::remove_dir_all(to).expect("removes");
        std::fs::create_dir(to).expect("makes");
    }
    panic!("the files are never at rest");
}

/// The process ends at each step of a snapshot's way in: what is found then is one whole machine.
#[test]
fn a_crash_on_the_way_in_leaves_one_whole_machine() {
    let model = Model::new();
    let sender = in_memory(&MemoryPlace::default());
    sender.apply_group(model.entries(1..=200)).expect("applies");
    let all = chunks(&sender);
    let dir = soak::scratch();
    let machine = on_disk(dir.path());
    machine.apply_group(model.entries(1..=50)).expect("applies");
    let mut receiving = machine.handle().receive().expect("begins");
    receiving.chunk(&all[0]).expect("is stored");
    receiving.chunk(&all[1]).expect("is stored");
    // As a crash would leave it: the files of the staged machine are there when the process is not.
    let crashed = soak::scratch();
    let copy = |to: &Path| copy_at_rest(dir.path(), to);
    copy(crashed.path());
    std::fs::write(crashed.path().join("current.new"), b"{\"v\":1,\"mach").expect("writes");
    assert_eq!(machines(crashed.path()), ["machine-1", "machine-2"]);
    let opened = on_disk(crashed.path());
    assert_eq!(machines(crashed.path()), ["machine-1"]);
    assert!(!crashed.path().join("current.new").exists());
    let index = model.check(&opened).expect("is whole");
    assert!(index <= 50);
    drop(opened);
    // Whole and durable, but not named: still the old one.
    for chunk in &all[2..] {
        receiving.chunk(chunk).expect("is stored");
    }
    let staged = receiving.finish().expect("is whole");
    let crashed = soak::scratch();
    copy(crashed.path());
    assert!(model.check(&on_disk(crashed.path())).expect("is whole") <= 50);
    // Named: the new one, although the old one's files are still there.
    let crashed = soak::scratch();
    copy(crashed.path());
    std::fs::write(crashed.path().join("current"), b"{\"v\":1,\"machine\":2}\n").expect("writes");
    assert_eq!(model.check(&on_disk(crashed.path())), Ok(200));
    assert_eq!(machines(crashed.path()), ["machine-2"]);
    drop(staged);
    assert_eq!(machines(dir.path()), ["machine-1"]);
}

#[test]
fn a_machine_that_lost_what_was_durable_is_refused() {
    let model = Model::new();
    let dir = soak::scratch();
    let machine = on_disk(dir.path());
    machine.apply_group(model.entries(1..=3)).expect("applies");
    machine.handle().persist().expect("persists");
    drop(machine);
    // A second machine gets further, and lends its mark to the first.
    let further = soak::scratch();
    let machine = on_disk(further.path());
    machine.apply_group(model.entries(1..=5)).expect("applies");
    machine.handle().persist().expect("persists");
    let mark = "machine-1/persisted";
    std::fs::copy(further.path().join(mark), dir.path().join(mark)).expect("copies");
    let runtime = runtime::Runtime::simulated(1);
    let disk = std::sync::Arc::new(runtime::disk::RealDisk);
    let Err(KvError::Corrupt(why)) = Machine::open_fjall(disk, dir.path(), &runtime, options())
    else {
        panic!("was opened")
    };
    assert!(why.contains("entry 5 was durable in it"), "{why}");
}

/// The entries behind a snapshot that is on its way are what its receiver needs next.
#[tokio::test]
async fn no_snapshot_is_taken_while_one_is_sent() {
    let model = Model::new();
    let mut machine = in_memory(&MemoryPlace::default());
    machine.apply_group(model.entries(1..=40)).expect("applies");
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
    let sent = machine.get_current_snapshot().await.expect("reads").expect("is one");
    let hold = sent.snapshot.hold();
    drop(sent);
    assert!(machine.try_create_snapshot_builder(false).await.is_none(), "it has not arrived");
    assert!(machine.try_create_snapshot_builder(true).await.is_some(), "openraft insists");
    // The log does not grow without bound, though.
    machine.shared.since_snapshot.add(1, super::super::HELD_BYTES);
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
    machine.shared.since_snapshot.clear();
    assert!(machine.try_create_snapshot_builder(false).await.is_none());
    drop(hold);
    let mut builder = machine.try_create_snapshot_builder(false).await.expect("nobody is sent one");
    let built = builder.build_snapshot().await.expect("is built");
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
    drop(built);
}

/// A large store takes long to arrive: the log keeps as much as it has, and commits slow down before that is too little.
#[tokio::test]
async fn commits_slow_down_for_a_snapshot_that_would_arrive_too_late() {
    let (model, runtime) = (Model::new(), runtime::Runtime::simulated(1));
    let small = super::super::MachineOptions { held_bytes: 1, ..options() };
    let mut machine = Machine::memory(&MemoryPlace::default(), &runtime, small).expect("opens");
    machine.apply_group(model.entries(1..=903)).expect("applies");
    let (handle, shared) = (machine.handle(), machine.shared.clone());
    let add = |bytes| shared.since_snapshot.add(0, bytes);
    shared.since_snapshot.clear();
    add(1 << 20);
    assert_eq!(handle.brake(), Duration::ZERO, "no snapshot is in flight");
    shared.since_snapshot.clear();
    let sent = machine.get_current_snapshot().await.expect("reads").expect("is one");
    let most = 2 * shared.state.lock().as_ref().expect("is open").store.disk_bytes();
    add(most / 2);
    assert_eq!(handle.brake(), Duration::ZERO);
    add(most * 3 / 8);
    let pause = handle.brake();
    assert!(pause > Duration::from_millis(400) && pause < Duration::from_millis(600), "{pause:?}");
    assert!(machine.try_create_snapshot_builder(false).await.is_none(), "the log is kept");
    handle.set_short(true);
    assert_eq!(handle.brake(), Duration::ZERO);
    assert!(machine.try_create_snapshot_builder(false).await.is_some(), "there is no room");
    handle.set_short(false);
    add(most);
    assert_eq!(handle.brake(), Duration::ZERO, "it was too late");
    assert!(machine.try_create_snapshot_builder(false).await.is_some());
    drop(sent);
}

/// A follower that cannot be reached is tried twice a second.
#[tokio::test]
async fn a_snapshot_to_be_sent_costs_no_sync() {
    let model = Model::new();
    let mut machine = in_memory(&MemoryPlace::default());
    machine.apply_group(model.entries(1..=10)).expect("applies");
    let sent = machine.get_current_snapshot().await.expect("reads").expect("is one");
    let status = machine.handle().status();
    assert_eq!((status.persisted, status.syncs), (Some(10), 1), "what openraft starts with is");
    drop(sent);
    machine.apply_group(model.entries(11..=20)).expect("applies");
    let sent = machine.get_current_snapshot().await.expect("reads").expect("is one");
    assert_eq!(sent.meta.last_log_id.map(|id| id.index), Some(20));
    assert_eq!(machine.handle().status().syncs, 1);
    // The log is purged by this one.
    let mut builder = machine.try_create_snapshot_builder(true).await.expect("is made");
    builder.build_snapshot().await.expect("is built");
    let status = machine.handle().status();
    assert_eq!((status.persisted, status.syncs), (Some(20), 2));
}

#[test]
fn what_is_of_a_newer_format_is_refused_and_left_as_it_is() {
    let (runtime, disk) = (runtime::Runtime::simulated(1), runtime::disk::RealDisk);
    let disk: std::sync::Arc<dyn runtime::disk::Disk> = std::sync::Arc::new(disk);
    let dir = soak::scratch();
    drop(on_disk(dir.path()));
    let current = dir.path().join("current");
    let newer = b"{\"v\":2,\"it\":\"has other fields\"}";
    std::fs::write(&current, newer).expect("writes");
    let Err(KvError::Unavailable(why)) = Machine::open_fjall(disk, dir.path(), &runtime, options())
    else {
        panic!("a newer format is no damage")
    };
    assert!(why.contains("use the newer program"), "{why}");
    assert_eq!(std::fs::read(&current).expect("reads"), newer);
    assert_eq!(machines(dir.path()), ["machine-1"]);
    let place = MemoryPlace::default();
    drop(in_memory(&place));
    place.tamper(super::super::record::FORMAT_KEY, b"UCRM\0\0\0\x02".into());
    let Err(KvError::Unavailable(why)) = Machine::memory(&place, &runtime, options()) else {
        panic!("a newer format is no damage")
    };
    assert!(why.contains("use the newer program"), "{why}");
}
