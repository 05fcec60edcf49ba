//! The admin API answers as its OpenAPI document says.

use conformance::{Client, Machine, Place, Scratch};

const TOKEN: &str = "the-token-of-this-test";

#[test]
fn every_operation_answers_as_the_published_schema_says() {
    let (scratch, mut first) = (Scratch::new(), Machine::first(Place::Here));
    first.launch = first.launch.env("UNDERCROFT_ADMIN_TOKEN", TOKEN);
    let server = first.start();
    let _not_running = first.invite(Place::Here);
    let client = Client::script("admin_api.py", &server, &scratch).env("UC_ADMIN_TOKEN", TOKEN);
    client.arg(scratch.folder("new-drive").display()).succeed();
}
