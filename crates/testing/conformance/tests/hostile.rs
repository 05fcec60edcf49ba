//! What no client should do: the server stays up, bounded in memory, and shows nothing that it did not wholly
//! receive. Each group has a server of its own, as the peak of its memory is looked at.

use conformance::{Client, Launch, Scratch, Server};

/// Runs one class of `clients/suites/requests/hostile.py`.
fn group(name: &str, start: fn(&Scratch) -> Server) {
    let scratch = Scratch::with_other_account();
    let mut server = start(&scratch);
    Client::script("requests/hostile.py", &server, &scratch).arg(name).succeed();
    assert!(server.is_up(), "the server is gone: {}", server.log());
    let peak = server.peak_memory_mib();
    assert!(peak < 512, "{peak} MiB");
    let said = server.log();
    assert!(!said.contains("panicked at"), "a worker panicked:\n{said}");
    server.stop();
}

#[test]
fn bodies_that_are_not_what_was_said() {
    soak::needs!(Python);
    group("Bodies", Server::start_light);
}

#[test]
fn clients_that_vanish() {
    soak::needs!(Python);
    group("Vanishing", Server::start);
}

#[test]
fn requests_that_are_none() {
    soak::needs!(Python);
    group("Nonsense", Server::start_light);
}

#[test]
fn too_many_and_too_slow() {
    soak::needs!(Python);
    // The share of bodies follows the budget. This one gives them 192 MiB on every machine.
    group("Crowds", |scratch| {
        Launch::dev(scratch).arg("--memory=1342MB").start().expect("the server starts")
    });
}
