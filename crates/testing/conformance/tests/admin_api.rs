//! The admin API answers as its OpenAPI document says, and the commands for identities have their effect on clients.

use conformance::{Client, Machine, Place, Scratch, Server, server_binary};

const TOKEN: &str = "the-token-of-this-test";

/// `identity_commands.py`, with its commands to `machine` and its clients at `server`.
pub(crate) fn identity_commands(machine: &Machine, server: &Server, scratch: &Scratch) -> Client {
    Client::script("access/identity_commands.py", server, scratch)
        .env("UC_PROGRAM", &server_binary().display().to_string())
        .env("UC_META", &machine.home.path().join("meta").display().to_string())
}

#[test]
fn commands_manage_identities_and_explain_decisions() {
    soak::needs!(Python);
    let (scratch, machine) = (Scratch::new(), Machine::first(Place::Here));
    identity_commands(&machine, &machine.start(), &scratch).succeed();
}

#[test]
fn every_operation_answers_as_the_published_schema_says() {
    soak::needs!(Python);
    let (scratch, mut first) = (Scratch::new(), Machine::first(Place::Here));
    let backups = format!("--backup-dir={}", scratch.folder("copies").display());
    first.launch = first.launch.env("UNDERCROFT_ADMIN_TOKEN", TOKEN).arg(backups);
    first.launch = first.launch.arg("--allow-outbound=127.0.0.1");
    let server = first.start();
    let _not_running = first.invite(Place::Here);
    let client =
        Client::script("operate/admin_api.py", &server, &scratch).env("UC_ADMIN_TOKEN", TOKEN);
    let client = client.env("UC_PROGRAM", &conformance::server_binary().display().to_string());
    let client = client.env("UC_META", &first.home.path().join("meta").display().to_string());
    client.arg(scratch.folder("new-drive").display()).succeed();
}
