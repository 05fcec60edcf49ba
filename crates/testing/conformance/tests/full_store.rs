//! A full store takes every request that frees space or stops growth: see `clients/suites/faults/full_store.py`.

use conformance::{Launch, Place, Scratch};

use crate::feeds::{LOOPBACK, Site, meta_in, script};
use crate::keys::started;

/// The size of the drive, in MiB: the reserve, and room for what the script stores first.
const DRIVE_MIB: u64 = 360;

#[test]
fn a_full_store_takes_what_frees_space() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    // With a URL, the drive has a replica of the metadata, and another machine can join.
    let launch = Launch::serve(&scratch, &["drive"]).arg("--node-url").arg(Place::Here.url());
    let launch = launch.arg(LOOPBACK);
    let Some(launch) = launch.on_small_disks(&scratch, &["drive"], DRIVE_MIB) else { return };
    let server = started(&launch);
    let second = Site::start();
    script("faults/full_store.py", &server, &scratch)
        .env("UC_META", &meta_in(scratch.path()))
        .env("UC_SECOND", second.server.s3())
        .arg(server.sees(&scratch.path().join("drive")).display())
        .succeed();
    assert!(!server.log().contains("panicked at"), "{}", server.log());
}
