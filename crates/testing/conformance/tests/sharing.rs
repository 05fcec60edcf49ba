//! Shared buckets against the real binary: policies, ACLs, public access blocks and anonymous readers.

use conformance::{Client, Launch, OTHER, Scratch, check, undercroft};

#[test]
fn buckets_are_shared_as_their_owners_say() {
    soak::needs!(Python);
    let scratch = Scratch::with_other_account();
    let started = Launch::light(&scratch).arg("--kms-keys=one").start();
    let server = started.unwrap_or_else(|refused| panic!("{}\n{}", refused.status, refused.said));
    let dir = scratch.data().display().to_string();
    undercroft(&scratch, &["tenant", "set", OTHER.account, "--acls", "on", "--dir", &dir])
        .succeeded();
    Client::script("s3/s3_sharing.py", &server, &scratch).succeed();
    server.stop();
    let checked = check(&scratch, &["--dir".to_owned(), dir]);
    assert!(checked.status.success(), "{:#}\n{}", checked.report, checked.said);
}
