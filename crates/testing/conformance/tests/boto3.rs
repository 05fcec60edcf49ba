//! boto3 and hand-made requests against the real binary: each script of `clients/` on a server of its own.

use conformance::{Client, Launch, Scratch};

fn script(name: &str, at_least: u32) {
    script_with_domain(name, at_least, Some("localhost"));
}

/// Runs a script; it must have run at least so many tests, none failed, none skipped.
fn script_with_domain(name: &str, at_least: u32, domain: Option<&str>) {
    script_on(name, at_least, domain, |scratch| Launch::light(scratch).arg("--kms-keys=one"));
}

/// For scripts whose races and reads after writes must also hold with replicated metadata.
fn script_on_replicas(name: &str, at_least: u32) {
    let launch = |scratch: &Scratch| Launch::dev(scratch).arg("--kms-keys=one");
    script_on(name, at_least, Some("localhost"), launch);
}

fn script_on(name: &str, at_least: u32, domain: Option<&str>, launch: fn(&Scratch) -> Launch) {
    let scratch = Scratch::with_other_account();
    let launch = launch(&scratch).env("UNDERCROFT_OBJECT_CACHE", "16MiB");
    let started = match domain {
        Some(domain) => launch.arg(format!("--domain={domain}")).start(),
        None => launch.start(),
    };
    let mut server =
        started.unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said));
    let client = Client::script(name, &server, &scratch);
    let finished = client.env("UC_DOMAIN", domain.unwrap_or_default()).succeed();
    assert!(server.is_up(), "the server is gone: {}", server.log());
    let last = finished.stdout.lines().last().unwrap_or_default();
    let ran: u32 = last.split(' ').nth(1).and_then(|n| n.parse().ok()).unwrap_or(0);
    assert!(ran >= at_least, "only {ran} tests of at least {at_least} ran: {finished}");
    let said = server.log();
    assert!(!said.contains("panicked at"), "a worker panicked:\n{said}");
    server.stop();
}

#[test]
fn permissions_in_all_services() {
    soak::needs!(Python);
    script("access/permissions.py", 11);
}

#[test]
fn dialects_of_clients() {
    soak::needs!(Python);
    script("requests/dialects.py", 8);
}

#[test]
fn no_tenant_stalls_another() {
    soak::needs!(Python);
    script_on("requests/neighbours.py", 3, None, |scratch| {
        Launch::light(scratch).arg("--memory=512MiB")
    });
}

#[test]
fn buckets() {
    soak::needs!(Python);
    script("s3/s3_buckets.py", 15);
}

#[test]
fn objects() {
    soak::needs!(Python);
    script_on_replicas("s3/s3_objects.py", 35);
}

#[test]
fn archives() {
    soak::needs!(Python);
    script("s3/s3_tiers.py", 3);
}

#[test]
fn lifecycle_rules() {
    soak::needs!(Python);
    script("s3/s3_lifecycle.py", 4);
}

#[test]
fn listings() {
    soak::needs!(Python);
    script("s3/s3_list.py", 18);
}

#[test]
fn locks_and_tags() {
    soak::needs!(Python);
    script("s3/s3_lock.py", 12);
}

#[test]
fn object_acls_and_forms() {
    soak::needs!(Python);
    let launch = |scratch: &Scratch| Launch::light(scratch).arg("--signature-v2-headers");
    script_on("s3/s3_object_access.py", 9, None, launch);
}

#[test]
fn identities() {
    soak::needs!(Python);
    script("access/iam_api.py", 8);
}

#[test]
fn multipart() {
    soak::needs!(Python);
    script("s3/s3_multipart.py", 25);
}

#[test]
fn checksums() {
    soak::needs!(Python);
    script("s3/s3_checksums.py", 25);
}

#[test]
fn authentication() {
    soak::needs!(Python);
    script("s3/s3_auth.py", 30);
}

#[test]
fn encryption() {
    soak::needs!(Python);
    script("s3/s3_encryption.py", 6);
}

#[test]
fn versions() {
    soak::needs!(Python);
    script_on_replicas("s3/s3_versions.py", 11);
}

#[test]
fn errors() {
    soak::needs!(Python);
    script("s3/s3_errors.py", 12);
}

#[test]
fn model_with_domain() {
    soak::needs!(Python);
    script_with_domain("s3/s3_model.py", 4, Some("store.example"));
}

#[test]
fn model_without_domain() {
    soak::needs!(Python);
    script_with_domain("s3/s3_model.py", 4, None);
}

#[test]
fn settings() {
    soak::needs!(Python);
    script("s3/s3_settings.py", 12);
}
