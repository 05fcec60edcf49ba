//! `undercroft apply`, `export`, `serve --setup` and `mirror --users`.

fn run(class: &str) {
    conformance::run_model("suites.operate.setup_files", &[class]);
}

#[test]
fn a_file_is_applied_whole_or_refused_whole_and_an_export_rebuilds_the_cluster() {
    soak::needs!(Python);
    run("Files");
}

#[test]
fn a_start_applies_its_file_and_revives_nothing() {
    soak::needs!(Python);
    run("Starts");
}

#[test]
fn access_is_taken_away_despite_a_kill_or_a_refusal() {
    soak::needs!(Python);
    run("Revocations");
}

#[test]
fn a_rollback_keeps_the_set_up_and_the_next_upgrade_revives_no_key() {
    soak::needs!(Python);
    run("Rollbacks");
}

#[test]
fn three_machines_apply_one_file_although_one_is_killed() {
    soak::needs!(Python);
    run("ThreeMachines");
}

#[test]
fn a_mirror_moves_identities_between_two_undercrofts() {
    soak::needs!(Python);
    run("Mirrors");
}
