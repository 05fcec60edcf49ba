//! A model of an operator drives real `serve` processes: see `clients/suites/operate/operator_model`.

use servers::{MongoCluster, Postgres};

fn play(args: &[&str]) {
    let seed = soak::seed().to_string();
    conformance::run_model("suites.operate.operator_model", &[&["--seed", &seed], args].concat());
}

fn play_steps(shape: &str, steps: &str) {
    play(&["--shape", shape, "--steps", steps]);
}

fn tour_the_upgrade(flags: &[&str]) {
    let slapd = crate::sts::directory();
    let url = format!("--ldap-url={}", slapd.url());
    let certificate = format!("--ldap-certificate={}", slapd.certificate().display());
    let args = [&[&*url, &*certificate], flags].concat();
    conformance::run_model("suites.operate.upgrade_tour", &args);
}

#[test]
fn random_clusters_survive_random_accidents() {
    soak::needs!(Python);
    play(&["--rounds", &soak::rounds(1, 100).to_string(), "--at-once", soak::size("1", "3")]);
}

#[test]
fn a_lone_node_starts_without_its_first_drive() {
    soak::needs!(Python);
    play_steps("5+url", "lose_first_drive,cut_power");
}

#[test]
fn three_machines_of_four_drives_survive_one() {
    soak::needs!(Python);
    play_steps("4,4,4", "lose_machine");
}

#[test]
fn a_backup_outlives_two_replaced_drives() {
    soak::needs!(Python);
    play_steps("3", "backup,replace_drives_in_turn,restore");
}

#[test]
fn a_restore_on_one_member_leaves_one_cluster() {
    soak::needs!(Python);
    play_steps("2,2,2,2", "backup,restore");
}

#[test]
fn health_admits_what_forced_removals_lose() {
    soak::needs!(Python);
    play_steps("4", "remove_too_many_drives");
}

#[test]
fn shards_that_only_a_backup_lacks_do_not_block_repair() {
    soak::needs!(Python);
    // With this seed the lost machine has three of the six shards.
    play(&["--seed=3", "--shape=2,2,2", "--steps=backup,drain_drive,lose_machine"]);
}

#[test]
fn status_says_how_a_shrunken_server_gets_its_replicas_back() {
    soak::needs!(Python);
    play_steps("3", "drain_drive");
}

#[test]
fn a_mixed_cluster_serves_rolls_back_and_is_finalized() {
    soak::needs!(Python);
    play_steps("2,2,2+keyring+former", "upgrade,lose_first_drive");
    if soak::is_on() {
        soak::needs!(Program("slapd"), Program("openssl"));
        tour_the_upgrade(&[]);
        soak::needs!(Postgres);
        let postgres = Postgres::start();
        tour_the_upgrade(&["--database", &postgres.url("tour")]);
        soak::needs!(Program("mongod"));
        let mongodb = MongoCluster::start(&[1, 1], 1);
        tour_the_upgrade(&["--database", &mongodb.url("tour")]);
    }
}

#[test]
fn a_cluster_of_format_4_rolls_back_and_is_finalized() {
    soak::needs!(Python);
    play_steps("1,1,1+former+format4", "upgrade");
}

#[test]
fn a_cluster_of_format_4_does_the_same_over_quic() {
    soak::needs!(Python);
    play_steps("1,1,1+quic+former+format4", "upgrade");
}

#[test]
fn tokens_queues_and_copies_outlast_an_upgrade_and_its_rollback() {
    soak::needs!(Python);
    conformance::run_model("suites.operate.mixed_requests", &[]);
}

#[test]
fn the_voters_keep_their_majority_when_one_of_two_dead_drives_is_removed_at_once() {
    soak::needs!(Python);
    play_steps("6", "remove_too_many_drives");
}

#[test]
fn a_cluster_survives_months_switched_off_and_then_the_loss_of_every_drive() {
    soak::needs!(Python);
    play_steps("1,1+keyring", "switch_off_for_months,lose_every_drive");
}
