//! Only a start whose drives may have changed sweeps all blobs.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use std::path::{Path, PathBuf};
use std::time::Duration;

use conformance::{Client, Scratch, Server};

const CLEAN: &str = "this start needs no sweep";
const DOUBTED: &str = "a background sweep looks for missing shards";

fn find(dir: &Path, suffix: &str) -> Option<PathBuf> {
    let mut paths = std::fs::read_dir(dir).ok()?.flatten().map(|entry| entry.path());
    paths.find_map(|path| match path.to_string_lossy().ends_with(suffix) {
        true => Some(path),
        false => find(&path, suffix),
    })
}

#[test]
fn a_start_sweeps_unless_the_drives_are_as_an_orderly_stop_left_them() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let start = |verdict| {
        let server = Server::start_light(&scratch);
        server.await_log(verdict);
        server
    };
    let sweep_and_stop = |server: Server| {
        server.finish_round("sweep", Duration::from_secs(60));
        server.stop();
    };
    let server = Server::start_light(&scratch);
    Client::script("faults/dataset.py", &server, &scratch).args(&["fill", "kept"]).succeed();
    sweep_and_stop(server);
    let mark = find(&scratch.data(), "stopped.json").expect("the mark of the stop");
    let older = std::fs::read(&mark).expect("readable");
    start(CLEAN).stop();

    // A drive was rolled back to the stop before.
    std::fs::write(&mark, older).expect("written");
    sweep_and_stop(start(DOUBTED));

    start(CLEAN).kill9();
    sweep_and_stop(start(DOUBTED));

    let shard = find(&scratch.data(), ".shard").expect("a large shard");
    std::fs::remove_file(shard).expect("removed");
    start(DOUBTED).stop();
}
