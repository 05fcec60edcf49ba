//! Quotas on two machines, before and after a kill.

use conformance::{Client, Machine, Place, Scratch, Server, Tenant};
use serde_json::json;

#[test]
fn quotas_hold_under_racing_writers_and_after_a_kill() {
    soak::needs!(Python);
    let first = Machine::first(Place::Here);
    let server = first.start();
    let second = first.invite_gateway(Place::Here);
    let mut gateway = second.start();
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let ask = |line: &'static str| second.ask(&words(line));
    ask("tenant create acme");
    let tenant = Tenant::of(&ask("key create --root --tenant acme"));
    let step = |name: &str, gateway: &Server| {
        let scratch = Scratch::new();
        let client =
            Client::script("usage/quotas.py", gateway, &scratch).args(&[name, server.s3()]);
        let with_key = |client: Client, (name, value): (&str, &str)| client.env(name, value);
        tenant.environment().into_iter().fold(client, with_key).succeed();
    };
    step("prepare", &gateway);

    second.try_ask(&words("quota set --bucket race --size 1,5GiB")).refused("comma");
    ask("quota set --bucket race --size 2MiB");
    ask("quota set --bucket race --objects 1000");
    ask("quota set --tenant acme --size 100KB");
    step("fill", &gateway);
    let full = json!({ "used": 2 << 20, "limit": 2 << 20, "percent": 100 });
    assert_eq!(ask("quota list --bucket race")[0]["size"], full);
    let lowered = first.ask(&words("quota set --tenant acme --size 50KB"));
    assert!(lowered["warning"].as_str().is_some_and(|it| it.contains("cannot grow")), "{lowered}");

    gateway.kill9();
    let gateway = second.start();
    step("free", &gateway);
    ask("quota set --tenant acme --size none --requests 1");
    step("hurry", &gateway);
    first.assert_records_decode();
    ask("quota remove --tenant acme");
    ask("quota remove --bucket race");
    assert_eq!(ask("quota list"), json!([]));
}
