//! Rules that hold for all routes and all kinds of records. Each script fails for a new one that it does not cover.

use conformance::{Launch, Scratch};

use crate::feeds::{LOOPBACK, Site, pass, script};
use crate::keys::started;

const TOKEN: &str = "the-token-of-this-test";

fn run(name: &str) {
    let scratch = Scratch::new();
    let audit_log = scratch.path().join("audit.jsonl").display().to_string();
    let launch = Launch::one_drive(&scratch)
        .arg(LOOPBACK)
        .arg("--website-domain=sites.test")
        .arg(format!("--audit-log={audit_log}"))
        .arg("--audit-file-size=0")
        .env("UNDERCROFT_ADMIN_TOKEN", TOKEN);
    let server = started(&launch);
    pass(
        script(name, &server, &scratch)
            .env("UC_ADMIN_TOKEN", TOKEN)
            .env("UC_AUDIT_LOG", &audit_log),
    );
    Site { server, scratch }.finish();
}

#[test]
fn every_route_to_data_obeys_every_guard() {
    soak::needs!(Python);
    run("access/routes/__main__.py");
}

#[test]
fn a_deleted_tenant_leaves_no_record() {
    soak::needs!(Python);
    run("access/tenant_deletion.py");
}
