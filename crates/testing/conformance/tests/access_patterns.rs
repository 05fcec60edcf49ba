//! Reads survive a restart, and the rule that the advice prints moves what it says.

use conformance::{Client, Launch, Scratch, server_binary};

#[test]
fn the_advised_rule_moves_idle_objects_and_keeps_the_other_rules() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    for (phase, day) in [("read", "1d"), ("top", "1d"), ("advice", "1s")] {
        let launch = Launch::light(&scratch).arg("--lifecycle-day").arg(day);
        let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
        Client::script("usage/access_patterns.py", &server, &scratch)
            .env("UC_PROGRAM", &server_binary().display().to_string())
            .env("UC_META", &scratch.data().join("meta").display().to_string())
            .arg(phase)
            .succeed();
        server.stop();
    }
}
