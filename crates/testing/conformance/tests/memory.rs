//! The memory budget: the server reports it, stays within it, and refuses one that is too small.

use conformance::{Launch, Machine, Place, ROOT, Scratch, get, metric, undercroft};

const BUDGET_MIB: u64 = 384;

/// Large items fill the memtables and the block caches of all five replicas in few requests.
#[test]
fn five_replicas_stay_within_the_budget() {
    let scratch = Scratch::new();
    let launch = Launch::dev(&scratch).arg(format!("--memory={BUDGET_MIB}MiB"));
    let server = launch.start().expect("it starts");
    server.await_log("memory budget");
    let metrics = get(server.admin(), "/metrics").expect("metrics").text();
    let gauge = metric(&metrics, "undercroft_memory_budget_bytes", &[]);
    assert_eq!(gauge, Some((BUDGET_MIB << 20) as f64));

    let items = format!("--items={}", if soak::is_on() { 40_000 } else { 4000 });
    let id = format!("--access-key-id={}", ROOT.access_key_id);
    let secret = format!("--secret-access-key={}", ROOT.secret_access_key);
    let bench = ["bench", "tables", "--endpoint", server.tables(), &id, &secret, "--keep"];
    let load = ["--op=get", "--size=16KiB", &items, "--concurrency=4", "--duration=500ms"];
    undercroft(&scratch, &[&bench[..], &load].concat()).succeeded();
    let peak = server.peak_memory_mib();
    println!("peak: {peak} MiB");
    assert!(peak < BUDGET_MIB, "the server took {peak} MiB");
    server.stop();
}

/// No budget has a share for the Raft library's own tables, which once took 25 MiB.
#[test]
fn an_empty_raft_replica_takes_little_memory() {
    let scratch = Scratch::new();
    let alone = Launch::one_drive(&scratch).start().expect("it starts");
    let machine = Machine::first(Place::Here);
    let with_raft = machine.start();
    machine.await_settled(1, 1);
    let [alone, with_raft] = [&alone, &with_raft].map(|server| server.anonymous_memory_mib());
    assert!(with_raft <= alone + 16, "{alone} MiB without Raft, and {with_raft} MiB with it");
}

#[test]
fn a_budget_that_is_too_small_is_refused_before_anything_is_made() {
    let scratch = Scratch::new();
    let refused = Launch::dev(&scratch).env("UNDERCROFT_MEMORY", "64MiB").start();
    let said = refused.expect_err("it does not start").said;
    assert!(said.contains("--memory is 67 MB") && said.contains("at least 256 MB"), "{said}");
    assert!(!scratch.data().join("meta").exists());
}

#[test]
fn hot_objects_fill_the_cache_up_to_its_limit() {
    let scratch = Scratch::new();
    let launch = Launch::light(&scratch).arg("--object-cache=4MiB");
    let server = launch.start().expect("it starts");
    let id = format!("--access-key-id={}", ROOT.access_key_id);
    let secret = format!("--secret-access-key={}", ROOT.secret_access_key);
    let bench = ["bench", "s3", "--endpoint", server.s3(), &id, &secret, "--op=get"];
    let load = ["--size=1MiB", "--objects=6", "--concurrency=2", "--duration=500ms"];
    let figure = |name: &str| {
        let metrics = get(server.admin(), "/metrics").expect("metrics").text();
        metric(&metrics, &format!("undercroft_object_cache_{name}"), &[]).expect(name)
    };
    let has_hits = |_| {
        undercroft(&scratch, &[&bench[..], &load].concat()).succeeded();
        figure("hits_total") > 0.0
    };
    assert!((0..20).any(has_hits));
    assert_eq!(figure("limit_bytes"), f64::from(4 << 20));
    assert!(figure("bytes") > 0.0 && figure("bytes") <= figure("limit_bytes"));
    assert_eq!(server.health()["object_cache"]["limit_bytes"], 4 << 20);
    server.stop();
}
