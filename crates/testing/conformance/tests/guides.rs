//! The commands of the manual's guides work as they are printed: see `clients/suites/operate/guides`.

fn follow(guide: &str) {
    conformance::run_model("suites.operate.guides", &[guide]);
}

#[test]
fn getting_started_works_as_printed() {
    soak::needs!(Python);
    follow("getting-started");
}

#[test]
fn curl_uses_a_bearer_token_as_printed() {
    soak::needs!(Python, Program("curl"));
    follow("tokens");
}

#[test]
fn replacing_a_drive_and_a_machine_works_as_printed() {
    soak::needs!(Python);
    follow("replace");
}

#[test]
fn backup_and_restore_work_as_printed() {
    soak::needs!(Python);
    follow("restore-in-place");
}

#[test]
fn a_lost_site_is_recovered_as_printed() {
    soak::needs!(Python);
    follow("rebuild-a-site");
}

#[test]
fn an_application_outlives_its_site_as_printed() {
    soak::needs!(Python);
    follow("standby");
}
