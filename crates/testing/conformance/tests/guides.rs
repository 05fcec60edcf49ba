//! The commands of the manual's guides work as they are printed: see `clients/suites/operate/guides`.

fn follow(page: &str) {
    conformance::run_model(
        "suites.operate.guides",
        &[&format!("{}/../../../docs/{page}", env!("CARGO_MANIFEST_DIR"))],
    );
}

#[test]
fn getting_started_works_as_printed() {
    soak::needs!(Python);
    follow("start/getting-started.md");
}

#[test]
fn replacing_a_drive_and_a_machine_works_as_printed() {
    soak::needs!(Python);
    follow("operate/replace.md");
}

#[test]
fn backup_and_restore_work_as_printed() {
    soak::needs!(Python);
    follow("operate/backup-restore.md");
}

#[test]
fn a_lost_site_is_recovered_as_printed() {
    soak::needs!(Python);
    follow("operate/recover.md");
}

#[test]
fn an_application_outlives_its_site_as_printed() {
    soak::needs!(Python);
    follow("operate/standby.md");
}
