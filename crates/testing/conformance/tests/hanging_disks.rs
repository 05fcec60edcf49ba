//! Disks whose calls do not return, under a running server with real files. The tests assert that requests succeed while the
//! disk still hangs, and print how long the slowest one took.
#![allow(clippy::disallowed_methods)] // A test has a clock of its own.

use std::time::{Duration, Instant};

use conformance::{
    Churn, Client, HangingDisk, Launch, Load, Machine, Place, Scratch, Server, back_off,
    check_churn, get,
};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(120);
const DRIVES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Operations that prove progress: more than a load has in flight.
const SOME: usize = 40;

fn list<'a>(of: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    of[name].as_array().into_iter().flatten()
}

/// Waits until `find` finds something in `/health`.
fn await_health<T>(server: &Server, find: impl Fn(&Value) -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        let health = server.health();
        if let Some(found) = find(&health) {
            return found;
        }
        assert!(begin.elapsed() < LIMIT, "{health:#}\n{}", server.log());
        back_off(begin);
    }
}

struct Drive {
    id: String,
    path: String,
}

/// Waits for three voting replicas, and returns a drive whose replica has this state, or that has none.
fn drive_with(server: &Server, state: Option<&str>) -> Drive {
    await_health(server, |health| {
        let members = || list(&health["metadata"], "members");
        let count = |state: &str| members().filter(|member| member["state"] == state).count();
        (count("leader") == 1 && count("follower") == 2).then_some(())?;
        let state_of =
            |drive: &Value| members().find(|it| it["drive"] == drive["id"])?["state"].as_str();
        let mut drives = list(health, "nodes").flat_map(|node| list(node, "drives"));
        let drive = drives.find(|drive| state_of(drive) == state)?;
        Some(Drive { id: drive["id"].as_str()?.into(), path: drive["path"].as_str()?.into() })
    })
}

/// Waits until `/health` has this status, and a problem that contains `text`.
fn await_problem(server: &Server, status: &str, text: &str) {
    await_health(server, |health| {
        let mut problems = list(health, "problems").filter_map(Value::as_str);
        (health["status"] == status && problems.any(|problem| problem.contains(text))).then_some(())
    });
}

fn start(launch: Launch, scratch: &Scratch) -> (Server, HangingDisk) {
    let (launch, disk) = launch.on_disks_that_may_hang(scratch);
    (launch.start().unwrap_or_else(|no| panic!("{}\n{}", no.status, no.said)), disk)
}

/// Sends SIGTERM, and returns the exit code.
fn terminate(server: &mut Server) -> Option<i32> {
    let begin = Instant::now();
    server.sigterm();
    let ended = server.wait(LIMIT).unwrap_or_else(|| panic!("still running:\n{}", server.log()));
    println!("{ended} after {:?}", begin.elapsed());
    ended.code()
}

#[test]
fn clients_go_on_while_the_disk_of_a_leader_a_follower_or_shards_hangs() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &DRIVES).arg("--metadata-replicas=3");
    let (mut server, disk) = start(launch, &scratch);
    Client::script("faults/dataset.py", &server, &scratch).args(&["fill", "base"]).succeed();
    let table = || Client::script("tables/cold_table.py", &server, &scratch);
    table().arg("fill").succeed();
    let (stop, said) = (scratch.path().join("cold.stop"), scratch.path().join("cold.said"));
    let mut items = table().arg("read").arg(stop.display()).spawn_to(&said);
    let mut load = Load::start("hangs", &server, &scratch);
    let churn = Churn::start("churn", &server, &scratch);

    // The cluster simulator hangs drives in every role, so the leader's alone proves the real disk.
    let states = soak::size(vec![Some("leader")], vec![None, Some("follower"), Some("leader")]);
    for state in states {
        disk.wake();
        let drive = drive_with(&server, state);
        load.await_more(SOME);
        disk.hang(&drive.path);
        await_problem(&server, "degraded", &drive.id);
        load.await_more(SOME);
        println!("replica {state:?} hangs: the slowest write took {:?}", load.slowest());
    }
    // The leader's disk still hangs, so clients that end have no request that waits for it.
    churn.finish();
    std::fs::write(stop, "").expect("a file can be written");
    let (ended, said) = (items.wait(), std::fs::read_to_string(said).expect("it is there"));
    assert!(ended.success(), "{said}\n{}", server.log());
    println!("table: {said}");
    load.assert_at_most_unavailable();
    assert_eq!(terminate(&mut server), Some(0), "{}", server.log());
    load.end();
    disk.wake();

    let server = server.restart();
    load.check(&server, &scratch);
    check_churn("churn", &server, &scratch);
    drive_with(&server, Some("leader"));
    server.stop();
}

#[test]
fn a_machine_whose_own_replica_hangs_uses_those_of_others() {
    soak::needs!(Python);
    let clients = Scratch::new();
    let mut machines = vec![Machine::first(Place::Here)];
    let mut running = vec![start(machines[0].launch.clone(), &machines[0].home)];
    for _ in 0..2 {
        let next = machines[0].invite(Place::Here);
        running.push(start(next.launch.clone(), &next.home));
        machines.push(next);
    }
    machines.iter().for_each(|machine| machine.await_settled(3, 3));
    let dataset = |server: &Server, step: &str, name: &str| {
        Client::script("faults/dataset.py", server, &clients).args(&[step, name]).succeed();
    };
    dataset(&running[0].0, "fill", "base");
    for state in soak::size(vec!["leader"], vec!["follower", "leader"]) {
        let drive = drive_with(&running[0].0, Some(state));
        let is_home = |machine: &Machine| machine.home.path().join("drive") == drive.path;
        let (server, disk) = &running[machines.iter().position(is_home).expect("its machine")];
        let churn = Churn::start(&format!("churn-{state}"), server, &clients);
        dataset(server, "check", "base");
        clients.hurry(Duration::from_secs(2));
        disk.hang("drive/meta");
        await_problem(server, "degraded", &drive.id);
        dataset(server, "fill", state);
        dataset(server, "check", state);
        churn.finish();
        disk.wake();
        running.iter().for_each(|(server, _)| drop(drive_with(server, Some("leader"))));
    }
}

#[test]
fn a_server_whose_only_store_hangs_reports_it_and_exits() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let (mut server, disk) = start(Launch::serve(&scratch, &["a"]), &scratch);
    let mut load = Load::start("hangs", &server, &scratch);
    load.await_more(SOME);
    disk.hang("meta");
    await_problem(&server, "unhealthy", "the metadata store does not answer");
    assert_eq!(get(server.admin(), "/livez").expect("it answers").status, 200);
    assert_eq!(terminate(&mut server), Some(1), "{}", server.log());
    load.end();
    disk.wake();
    let server = server.restart();
    load.check(&server, &scratch);
    server.stop();
}
