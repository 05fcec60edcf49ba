//! A seeded model of two sites (`clients/suites/feeds/sites_model`), and replication to other servers.

use servers::{MongoCluster, Postgres};

use crate::feeds::{Site, pass, script};

const MODEL: &str = "suites.feeds.sites_model";
/// The model replaces this word in a database's URL with the name of a site.
const SITE_NAME: &str = "SITE";

#[test]
fn random_features_and_accidents_lose_and_revive_nothing() {
    soak::needs!(Python);
    if !soak::is_on() {
        return conformance::run_model(MODEL, &[]);
    }
    soak::needs!(Postgres, Program("mongod"));
    let postgres = Postgres::start();
    let mongodb = MongoCluster::single();
    let args = [
        format!("--seed={}", soak::seed()),
        format!("--rounds={}", soak::rounds(1, 100)),
        format!("--postgres={}", postgres.url(SITE_NAME)),
        format!("--mongodb={}", mongodb.url(SITE_NAME)),
    ];
    conformance::run_model(MODEL, &args.each_ref().map(String::as_str));
}

#[test]
fn minio_garage_and_seaweedfs_get_each_object() {
    soak::needs!(Python, Program("minio"), Program("garage"), Program("weed"));
    let site = Site::start();
    let port = servers::free_port().to_string();
    pass(script("feeds/peers_suite.py", &site.server, &site.scratch).env("UC_FREE_PORTS", &port));
    site.finish();
}

#[test]
fn no_change_at_either_end_weakens_a_replica_on_minio() {
    soak::needs!(Python, Program("minio"));
    let site = Site::start();
    let port = servers::free_port().to_string();
    let suite = script("feeds/locks_suite.py", &site.server, &site.scratch);
    pass(suite.env("UC_FREE_PORTS", &port).env("UC_SEED", &soak::seed().to_string()));
    site.finish();
}
