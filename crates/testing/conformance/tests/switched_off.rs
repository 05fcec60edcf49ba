//! Time alone never locks a cluster out: see `clients/suites/operate/switched_off.py`.

fn play(args: &[&str]) {
    conformance::run_model("suites.operate.switched_off", args);
}

#[test]
fn a_cluster_starts_after_years_and_with_dead_clocks() {
    soak::needs!(Python);
    play(&["all_at_once", "grpc"]);
}

#[test]
fn a_cluster_on_a_database_starts_after_years_and_with_dead_clocks() {
    soak::needs!(Python, Postgres);
    let postgres = servers::Postgres::start();
    play(&["all_at_once", "quic", &postgres.url("undercroft")]);
}

#[test]
fn a_machine_returns_after_a_year_and_an_old_copy_of_it_does_not() {
    soak::needs!(Python);
    play(&["one_returns", "quic"]);
}

#[test]
fn a_banned_machine_stays_out_after_years() {
    soak::needs!(Python);
    play(&["banned_stays_out", "grpc"]);
}

#[test]
fn the_private_ca_outlasts_its_end() {
    soak::needs!(Python);
    play(&["private_ca", "grpc"]);
}

#[test]
fn a_slow_clock_does_not_shorten_the_hold_of_a_backup() {
    soak::needs!(Python);
    play(&["slow_backup", "grpc"]);
}

#[test]
fn a_slow_clock_does_not_shorten_the_hold_of_a_stopped_server() {
    soak::needs!(Python);
    play(&["slow_single_server", "grpc"]);
}
