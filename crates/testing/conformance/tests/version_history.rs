//! Concurrent puts, deletes and reads of versions, and changes of the bucket's versioning, under kill -9: the history is
//! linearizable (`clients/suites/s3/version_history.py`), and `undercroft check` finds nothing afterwards.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::path::Path;
use std::time::{Duration, Instant};

use conformance::{Client, Noise, Scratch, Server, check};

const LIMIT: Duration = Duration::from_secs(120);
/// The fewest requests between two kills.
const REQUESTS_MIN: u64 = 100;

fn count_lines(path: &Path) -> u64 {
    std::fs::read_to_string(path).map_or(0, |text| text.lines().count() as u64)
}

#[test]
fn versions_are_linearizable_under_kills() {
    soak::needs!(Python);
    let kills = soak::rounds(2, 60);
    let scratch = Scratch::new();
    let (journal, output) = (scratch.path().join("journal"), scratch.path().join("output"));
    let script = |server: &Server, command: &str| {
        Client::script("s3/version_history.py", server, &scratch)
            .arg(command)
            .arg(journal.display())
    };
    let read_output = || std::fs::read_to_string(&output).unwrap_or_default();
    let mut noise = Noise::of_this_run();
    let mut server = Server::start(&scratch);
    for _ in 0..kills {
        let kill_at = count_lines(&journal) + REQUESTS_MIN + noise.below(REQUESTS_MIN);
        let (mut clients, begin) = (script(&server, "run").spawn_to(&output), Instant::now());
        while count_lines(&journal) < kill_at {
            let is_running = clients.ended().is_none() && begin.elapsed() < LIMIT;
            assert!(is_running, "the clients stopped: {}\n{}", read_output(), server.log());
            std::thread::sleep(Duration::from_millis(10));
        }
        server.kill9();
        assert!(clients.wait().success(), "{}", read_output());
        server = server.restart();
    }
    let report = script(&server, "check").succeed().report();
    println!("{kills} kills: {report}");
    assert!(report["answered"].as_u64() > Some(kills * REQUESTS_MIN / 2), "{report}");
    server.quiesce(LIMIT);
    server.stop();
    check(&scratch, &["--dir".to_owned(), scratch.data().display().to_string()]).assert_spotless();
}
