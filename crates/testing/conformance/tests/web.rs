//! CORS and static websites against the real binary, with hand-made requests and with a browser.

use conformance::{Client, Launch, Scratch, get};

/// Runs a script, which must pass this many tests, against a server with a website listener and a website domain.
fn script(name: &str, tests: u32) -> String {
    let scratch = Scratch::with_other_account();
    let launch = Launch::light(&scratch)
        .arg("--website-listen=127.0.0.1:0")
        .arg("--website-domain=web.localhost");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    server.await_log("Websites:");
    let banner = server.log();
    let website = banner.lines().find_map(|line| line.strip_prefix("Websites:")).expect("a line");
    let finished =
        Client::script(name, &server, &scratch).env("UC_WEBSITE", website.trim()).succeed();
    assert!(finished.stdout.contains(&format!("ran {tests} failed 0")), "{finished}");
    let metrics = get(server.admin(), "/metrics").expect("metrics").text();
    server.stop();
    metrics
}

#[test]
fn cors_and_websites() {
    soak::needs!(Python);
    let metrics = script("s3/s3_web.py", 8);
    assert!(metrics.contains(r#"face="website",operation="GetPage",status="200""#), "{metrics}");
}

#[test]
fn a_browser_uploads_from_another_origin() {
    soak::needs!(Python, Program("chromium"));
    let metrics = script("s3/browser.py", 1);
    assert!(metrics.contains(r#"face="s3",operation="Preflight",status="403""#), "{metrics}");
}

#[test]
fn a_website_domain_that_no_listener_would_serve_is_refused() {
    let scratch = Scratch::with_other_account();
    let refused =
        Launch::light(&scratch).arg("--website-domain=localhost").start().expect_err("no start");
    assert!(refused.said.contains("--website-listen"), "{}", refused.said);
}
