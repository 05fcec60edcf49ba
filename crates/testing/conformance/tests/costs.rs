//! Costs and prices, for the operator and for tenants, against the real binary.

use conformance::{Client, Launch, Scratch, server_binary};

const FOCUS_VALIDATOR: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.servers/focus/bin/focus-validator");

#[test]
fn tenants_see_only_their_own_costs_and_the_export_is_valid_focus() {
    soak::needs!(Python, Program("curl"), File(FOCUS_VALIDATOR));
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a"]).arg("--usage-hour=1s");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let script = Client::script("usage/costs.py", &server, &scratch);
    script.arg(server_binary().display()).arg(FOCUS_VALIDATOR).succeed();
    server.stop();
}
