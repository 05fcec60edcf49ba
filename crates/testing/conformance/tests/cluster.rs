//! A cluster that is written down in a file, and one whose machines are upgraded one after the other.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use conformance::{Client, Launch, Load, Machine, Place, Scratch, Server, undercroft};
use serde_json::Value;

use crate::lifecycle::await_health;

fn started(launch: &Launch) -> Server {
    launch
        .start()
        .unwrap_or_else(|refused| panic!("no start, {}:\n{}", refused.status, refused.said))
}

/// A file with three machines that have a drive each, and one that only serves clients; each drive can read all data. The region
/// is misspelled as `region` says.
fn cluster_file(scratch: &Scratch, region: &str) {
    let mut text = format!("{region} = \"eu-central-1\"\n[rs]\ndata = 1\nparity = 2\n");
    for (id, rest) in [(1, ""), (2, "zone = \"b\""), (3, ""), (4, "roles = [\"gateway\"]")] {
        let url = Place::Here.url();
        let port = url.rsplit(':').next().expect("a port");
        text += &format!(
            "[[nodes]]\nid = {id}\nhost = \"127.0.0.1\"\nport = {port}\npath = \"node-{id}\"\n{rest}\n"
        );
    }
    std::fs::write(scratch.path().join("cluster.toml"), text).expect("written");
}

/// Waits until so many machines of one process serve.
fn await_serving(process: &Server, machines: usize) {
    await_health(process, |_| {
        process.log().matches("a machine of this process serves").count() == machines
    });
}

#[test]
fn a_signal_ends_a_process_in_which_a_machine_still_starts() {
    let scratch = Scratch::new();
    cluster_file(&scratch, "region");
    let (launch, disk) = Launch::of_file(&scratch, "cluster.toml").on_disks_that_may_hang(&scratch);
    let all = started(&launch);
    await_serving(&all, 4);
    all.stop();
    disk.hang("node-4/meta/keyring.json");
    let mut all = started(&launch);
    await_serving(&all, 3);
    all.sigterm();
    let status = all.wait(std::time::Duration::from_secs(120));
    assert_eq!(status.and_then(|status| status.code()), Some(130), "{}", all.log());
    all.await_log("ending during the start");
}

#[test]
fn a_file_is_enough_to_start_a_cluster() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let of_file = |node: &str| {
        let launch = Launch::of_file(&scratch, "cluster.toml");
        if node.is_empty() { launch } else { launch.arg("--node").arg(node) }
    };
    let refused = |launch: &Launch| launch.start().expect_err("refused").said;
    cluster_file(&scratch, "regoin");
    let said = refused(&of_file("1"));
    assert!(said.contains("line 1: `regoin` is not known"), "{said}");
    cluster_file(&scratch, "region");
    assert!(refused(&of_file("7")).contains("1, 2, 3, 4"));
    // A machine makes no cluster of its own beside the others'.
    assert!(refused(&of_file("2")).contains("belongs to no cluster yet"));

    let init = ["init", "--config", "cluster.toml", "--node", "1"];
    undercroft(&scratch, &init).succeeded();
    let first = started(&of_file("1"));
    let ask = |args: &[&str]| {
        undercroft(&scratch, &[args, &["--data", "node-1", "--json"]].concat()).json()
    };
    let token = ask(&["token", "create"])["token"].as_str().expect("a token").to_owned();
    let taken = ask(&["node", "show", "1"])["urls"][0].as_str().expect("a URL").to_owned();
    let join = ["join", "--data", "other", "--node-url", &taken, "--token", &token];
    undercroft(&scratch, &join).refused("another server answers at");
    let join = ["join", "--config", "cluster.toml", "--node", "2", "--token", &token];
    undercroft(&scratch, &join).succeeded();
    let second = started(&of_file("2"));
    let nodes = ask(&["node", "list"]);
    let ids: Vec<&str> =
        nodes.as_array().into_iter().flatten().filter_map(|n| n["id"].as_str()).collect();
    assert_eq!(ids, ["0000000000000001", "0000000000000002"]);
    assert_eq!(ask(&["node", "show", "2"])["zone"], "b");
    Client::script("faults/dataset.py", &first, &scratch)
        .env("AWS_DEFAULT_REGION", "eu-central-1")
        .args(&["fill", "one"])
        .succeed();
    drop((first, second));

    // All in one process: those that were not there yet join by themselves.
    let all = started(&of_file(""));
    let is_whole = |nodes: &Value| {
        nodes
            .as_array()
            .is_some_and(|nodes| nodes.len() == 4 && nodes.iter().all(|node| node["is_up"] == true))
    };
    while !is_whole(&ask(&["node", "list"])) {
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
    Client::script("faults/dataset.py", &all, &scratch)
        .env("AWS_DEFAULT_REGION", "eu-central-1")
        .args(&["check", "one"])
        .succeed();
    let status = || undercroft(&scratch, &["status", "--data", "node-1"]).status;
    await_health(&all, |health| health["status"] != "unhealthy" && status().success());
    // There are drives enough now for what the file asks for.
    while ask(&["class", "list"])[0]["geometry"] != "1+2" {
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
    await_health(&all, |health| health["geometry"] == "1+2");
    await_serving(&all, 4);
    all.stop();
    let all = started(&of_file(""));
    all.await_log("3 drives, 1+2;");
    // Its other machines are still starting: what ends now is cut short.
    drop(all);
}

#[test]
fn machines_of_two_releases_serve_together_until_the_upgrade_is_ended() {
    soak::needs!(Python);
    let clients = Scratch::new();
    let older = |machine: &Machine| machine.launch.clone().arg("--speaks").arg("1");
    let first = Machine::first(Place::Here);
    let mut servers = vec![started(&older(&first))];
    let second = first.invite(Place::Here);
    let third = first.invite(Place::Here);
    servers.extend([started(&older(&second)), started(&older(&third))]);
    first.await_settled(3, 3);
    let mut load = Load::start("upgrade", &servers[2], &clients);
    load.await_more(50);

    for (at, machine) in [&first, &second].into_iter().enumerate() {
        // The first one leads the metadata.
        servers.remove(at).stop();
        servers.insert(at, machine.start());
        first.await_settled(3, 3);
        load.await_more(50);
    }
    println!("the slowest request took {:?}", load.slowest());
    first.try_ask(&["upgrade", "finalize"]).refused("speaks version 1 and others 5");
    let versions = first.ask(&["upgrade", "status"]);
    assert_eq!((&versions["cluster"], &versions["possible"]), (&1.into(), &1.into()));
    load.assert_at_most_unavailable();
    servers[2].kill9();
    load.end();
    servers[2] = third.start();
    println!("{}", load.check(&servers[2], &clients));
    assert_eq!(first.ask(&["upgrade", "finalize"])["cluster"], 5);

    // Whoever does not understand what is used now stays out.
    servers[1].kill9();
    let said = older(&second).start().expect_err("too old").said;
    assert!(said.contains("use a newer one"), "{said}");
    servers[1] = second.start();
    first.await_settled(3, 3);
}
