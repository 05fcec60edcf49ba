//! A primary and its standby: a seeded model, and stories of bad input (`clients/suites/standby`). `guides.rs` runs the guide.

use servers::{MongoCluster, Postgres};

/// The model replaces this word in a database's URL with the name of a site.
const SITE_NAME: &str = "SITE";

/// Plays one round in `make test`, and `soak_rounds` in `make soak`.
fn play(soak_rounds: u64, flags: &[&str]) {
    let seed = format!("--seed={}", soak::seed());
    let rounds = format!("--rounds={}", soak::rounds(1, soak_rounds));
    conformance::run_model("suites.standby.model", &[&[&*seed, &*rounds], flags].concat());
}

fn tell(stories: &[&str]) {
    conformance::run_model("suites.standby.mistakes", stories);
}

#[test]
fn kills_and_a_cut_line_lose_no_more_than_the_status_states() {
    soak::needs!(Python);
    play(20, &[]);
    if soak::is_on() {
        soak::needs!(Postgres);
        play(5, &["--machines=3"]);
        let postgres = Postgres::start();
        play(3, &["--database", &postgres.url(SITE_NAME)]);
    }
}

#[test]
fn transactions_arrive_whole_from_the_slices_of_mongodb() {
    soak::needs!(Python, Program("mongod"));
    if soak::is_on() {
        let mongodb = MongoCluster::start(&[1, 1], 1);
        return play(5, &["--database", &mongodb.url(SITE_NAME)]);
    }
    let mongodb = MongoCluster::single();
    let url = mongodb.url(SITE_NAME);
    play(1, &["--database", &url, "--accidents", "switch_over", "lose_the_primary"]);
}

#[test]
fn a_wrong_pairing_or_order_changes_nothing() {
    soak::needs!(Python);
    tell(&["wrong_pairings"]);
}

#[test]
fn the_configured_key_of_an_added_cluster_opens_nothing() {
    soak::needs!(Python);
    tell(&["configured_keys"]);
}

#[test]
fn an_empty_restored_or_foreign_primary_never_prunes_the_standby() {
    soak::needs!(Python);
    tell(&["foreign_primaries", "restored_sites", "rolled_back_primary"]);
}

#[test]
fn the_rollback_of_one_site_loses_no_write_that_either_site_has() {
    soak::needs!(Python);
    tell(&["rolled_back_standby", "writes_after_a_rollback"]);
}

#[test]
fn a_slow_full_or_lost_standby_stops_no_write_and_catches_up() {
    soak::needs!(Python);
    tell(&["ailing_standby"]);
}

#[test]
fn the_standby_keeps_what_was_deleted_or_is_never_sent() {
    soak::needs!(Python, Program("openssl"));
    tell(&["deletions", "things_that_stay"]);
}

#[test]
fn a_pair_gets_shares_and_new_secrets_and_still_fails_over() {
    soak::needs!(Python);
    tell(&["after_a_theft"]);
}

#[test]
fn a_new_tenant_gets_the_data_of_its_number_only_from_an_operator() {
    soak::needs!(Python);
    tell(&["reused_number"]);
}

#[test]
fn a_switchover_waits_until_the_bytes_of_lost_drives_are_back() {
    soak::needs!(Python);
    conformance::run_model("suites.standby.lost_drives", &[]);
}

#[test]
fn a_pair_upgrades_one_site_at_a_time_in_either_order() {
    soak::needs!(Python);
    conformance::run_model("suites.standby.upgrade", &[]);
}

#[test]
fn what_clients_hold_survives_a_restore_and_a_change_of_roles_or_is_refused() {
    soak::needs!(Python);
    conformance::run_model("suites.standby.held_values", &[]);
}
