//! What a new user is shown must help: see `clients/suites/operate/first_day.py`.

#[test]
fn the_commands_of_each_banner_work_when_pasted() {
    soak::needs!(Python);
    conformance::run_model("suites.operate.first_day", &["FirstDay.test_banners"]);
}

#[test]
fn status_names_a_table_that_another_machine_throttles() {
    soak::needs!(Python);
    conformance::run_model("suites.operate.first_day", &["FirstDay.test_throttling"]);
}
