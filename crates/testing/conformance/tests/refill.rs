//! A site gets lost bytes and later versions back from its replication targets.

const SUITE: &str = "suites.feeds.refill_suite";

#[test]
fn lost_bytes_are_refilled_from_the_second_site() {
    soak::needs!(Python);
    conformance::run_model(SUITE, &["Refill"]);
}

#[test]
fn a_restored_site_checks_its_links_and_fetches_later_versions() {
    soak::needs!(Python);
    conformance::run_model(SUITE, &["Restore"]);
}

#[test]
fn minio_returns_what_a_site_has_lost() {
    soak::needs!(Python, Program("minio"));
    conformance::run_model(SUITE, &["Minio"]);
}
