//! `undercroft recover`: bad input, kills, old drives, and the backups of earlier formats. `guides.rs` runs its guide.

use conformance::{Client, Launch, Scratch, undercroft, unpack_golden};

fn play(story: &str) {
    conformance::run_model("suites.operate.disasters", &[story]);
}

fn play_with_link(story: &str) {
    conformance::run_model("suites.operate.recovered_links", &[story]);
}

#[test]
fn bad_input_changes_nothing_and_a_killed_recovery_goes_on() {
    soak::needs!(Python);
    play("mistakes");
}

#[test]
fn old_drives_return_under_other_machines_and_lose_no_shard() {
    soak::needs!(Python);
    play("old_drives");
}

#[test]
fn a_target_that_the_backup_lacks_is_added_again() {
    soak::needs!(Python);
    play("later_target");
}

#[test]
fn a_drill_finds_shards_that_have_moved_since_the_backup() {
    soak::needs!(Python);
    play("moved_shards");
}

#[test]
fn a_drill_reads_the_bytes_of_a_target() {
    soak::needs!(Python);
    play("damaged_target");
}

#[test]
fn versions_outside_the_rules_of_the_backup_are_named_and_fetched() {
    soak::needs!(Python);
    play_with_link("changed_rules");
}

#[test]
fn later_versions_on_a_target_without_ids_are_named() {
    soak::needs!(Python);
    play_with_link("plain_target");
}

#[test]
fn the_objects_of_other_writers_at_a_target_are_no_obstacle() {
    soak::needs!(Python);
    play_with_link("shared_target");
}

#[test]
fn one_recovery_refills_what_has_rotted_on_an_old_drive() {
    soak::needs!(Python);
    play_with_link("rotted_drive");
}

#[test]
fn a_target_that_has_lost_a_first_part_is_not_verified() {
    soak::needs!(Python);
    play_with_link("lost_first_part");
}

#[test]
fn a_backup_of_replicas_is_recovered_into_a_database() {
    soak::needs!(Python, Postgres);
    let postgres = servers::Postgres::start();
    let url = postgres.url("undercroft");
    conformance::run_model("suites.operate.disasters", &["into_database", &url]);
}

/// Backs a kept store up as it is, takes its metadata and machine files away, and recovers it on its `drives`.
fn recover_golden(archive: &str, store: &[&str], drives: &[&str], script: &str) {
    let scratch = Scratch::new();
    unpack_golden(archive, &scratch);
    undercroft(&scratch, &[&["meta", "backup", "kept.backup"], store].concat()).succeeded();
    let mut flags = Vec::new();
    for drive in drives {
        let meta = scratch.path().join(drive).join("meta");
        #[allow(clippy::disallowed_methods, reason = "the test plays the accident")]
        std::fs::remove_dir_all(meta).expect("each drive has such a directory");
        flags.push(format!("--data={drive}"));
    }
    let recover = |words: &[&str]| {
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        undercroft(&scratch, &[&["recover", "--yes"], words, &flags].concat()).succeeded();
    };
    recover(&["kept.backup", "--saved-keyring=data/keyring.json"]);
    let launch = flags.iter().fold(Launch::subcommand(&scratch, "serve"), Launch::arg);
    let server = crate::keys::started(&launch);
    recover(&[]);
    Client::script(script, &server, &scratch).arg("check").succeed();
    server.stop();
}

#[test]
fn the_backups_of_earlier_formats_are_recovered() {
    soak::needs!(Python);
    let dev = ["--dir=data"];
    let nodes = ["data/node-1", "data/node-2", "data/node-3"];
    recover_golden("format-1.tar.xz", &dev, &nodes, "formats/golden.py");
    recover_golden("format-2-identities.tar.xz", &dev, &nodes[..1], "formats/kept_identities.py");
    let serve = ["--data=data/a", "--data=data/b", "--data=data/c"];
    recover_golden(
        "format-3.tar.xz",
        &serve,
        &["data/a", "data/b", "data/c"],
        "formats/formats.py",
    );
}
