//! Tables from outside: aws-cli, boto3 and AWS's SDK for Rust, kill -9 under transactions, and what the disks show.
#![allow(clippy::disallowed_methods)] // A test has a clock and files of its own.

use std::path::Path;
use std::time::{Duration, Instant};

use aws_sdk_dynamodb::config::{BehaviorVersion, Credentials, Region};
use aws_sdk_dynamodb::error::ProvideErrorMetadata as _;
use aws_sdk_dynamodb::types::{
    AttributeDefinition, AttributeValue, BillingMode, KeySchemaElement, KeyType, Put,
    ScalarAttributeType, TransactWriteItem, Update,
};
use conformance::{Client, Noise, ROOT, Scratch, Server, Tenant, check, meta, undercroft};

fn tenant(scratch: &Scratch) -> Tenant {
    let dir = scratch.data().display().to_string();
    let args = ["key", "create", "--tenant", "acme", "--json", "--dir", &dir];
    Tenant::of(&undercroft(scratch, &args).json())
}

/// Stops the server, and expects that nothing is wrong with what it leaves.
fn end(server: Server, scratch: &Scratch) {
    server.stop();
    check(scratch, &["--dir".to_owned(), scratch.data().display().to_string()]).assert_spotless();
}

#[test]
fn boto3_and_the_plain_api() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    let tenant = tenant(&scratch);
    let script = Client::script("tables/tables.py", &server, &scratch);
    let script = tenant.environment().iter().fold(script, |s, (name, value)| s.env(name, value));
    let finished = script.succeed();
    let last = finished.stdout.lines().last().unwrap_or_default();
    assert!(last.starts_with("ran 14 "), "{finished}");
    assert!(!server.log().contains("panicked at"), "{}", server.log());
    end(server, &scratch);
}

#[test]
fn aws_cli() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start_light(&scratch);
    let run = |args: &[&str]| {
        let client = Client::python_program("aws", &server, &scratch).arg("dynamodb");
        client.args(args).succeed().stdout
    };
    let schema = "AttributeName=Artist,KeyType=HASH";
    run(&[
        "create-table",
        "--table-name=Music",
        "--attribute-definitions=AttributeName=Artist,AttributeType=S",
        &format!("--key-schema={schema}"),
        "--billing-mode=PAY_PER_REQUEST",
    ]);
    run(&["wait", "table-exists", "--table-name=Music"]);
    run(&["put-item", "--table-name=Music", r#"--item={"Artist":{"S":"Nina"},"Songs":{"N":"3"}}"#]);
    let key = r#"--key={"Artist":{"S":"Nina"}}"#;
    assert!(run(&["get-item", "--table-name=Music", key]).contains(r#""N": "3""#));
    assert!(run(&["scan", "--table-name=Music"]).contains(r#""Count": 1"#));
    run(&["delete-item", "--table-name=Music", key]);
    run(&["delete-table", "--table-name=Music"]);
    assert!(!run(&["list-tables"]).contains("Music"));
    end(server, &scratch);
}

/// AWS's SDK for Rust, which checks the checksum of each reply.
#[tokio::test]
async fn aws_sdk_for_rust() {
    let scratch = Scratch::new();
    let server = Server::start_light(&scratch);
    let credentials =
        Credentials::new(ROOT.access_key_id, ROOT.secret_access_key, None, None, "test");
    let config = aws_sdk_dynamodb::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("us-east-1"))
        .credentials_provider(credentials)
        .endpoint_url(server.tables())
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .build();
    let client = aws_sdk_dynamodb::Client::from_conf(config);
    let attribute = AttributeDefinition::builder()
        .attribute_name("id")
        .attribute_type(ScalarAttributeType::N)
        .build()
        .expect("a definition");
    let key = KeySchemaElement::builder().attribute_name("id").key_type(KeyType::Hash).build();
    let made = client
        .create_table()
        .table_name("sums")
        .attribute_definitions(attribute)
        .key_schema(key.expect("a key"))
        .billing_mode(BillingMode::PayPerRequest)
        .send()
        .await;
    made.expect("the table is made");
    let number = |number: i32| AttributeValue::N(number.to_string());
    let put = Put::builder().table_name("sums").item("id", number(1)).item("sum", number(5));
    let add = Update::builder()
        .table_name("sums")
        .key("id", number(2))
        .update_expression("ADD #sum :by")
        .expression_attribute_names("#sum", "sum")
        .expression_attribute_values(":by", number(7));
    let done = client
        .transact_write_items()
        .transact_items(TransactWriteItem::builder().put(put.build().expect("a put")).build())
        .transact_items(
            TransactWriteItem::builder().update(add.build().expect("an update")).build(),
        )
        .send()
        .await;
    done.expect("both are done");
    let found = client.get_item().table_name("sums").key("id", number(2)).send().await;
    assert_eq!(found.expect("is read").item.expect("is there")["sum"], number(7));
    let mut pages = client.scan().table_name("sums").limit(1).into_paginator().items().send();
    let mut ids = Vec::new();
    while let Some(item) = pages.next().await {
        ids.push(item.expect("is read")["id"].clone());
    }
    assert_eq!(ids.len(), 2, "{ids:?}");
    let refused =
        client.describe_table().table_name("none").send().await.expect_err("is not there");
    assert_eq!(refused.code(), Some("ResourceNotFoundException"));
    end(server, &scratch);
}

/// Thirty-two clients count one item up, move money and collect names; the server is killed in the middle, again and again. Each thing that was
/// acknowledged is there once, and no money is made or lost.
#[test]
fn kills_lose_no_count_and_no_money() {
    soak::needs!(Python);
    let (scratch, mut luck) = (Scratch::new(), Noise::of_this_run());
    let mut server = Server::start(&scratch);
    let mut journals: Vec<String> = Vec::new();
    for round in 0..soak::rounds(3, 8) {
        let journal = scratch.path().join(format!("journal-{round}"));
        journals.push(journal.display().to_string());
        let load = Client::script("tables/table_load.py", &server, &scratch);
        let mut load = load.args(&["run", &journals[round as usize]]).spawn();
        await_size(&journal, 10_000);
        std::thread::sleep(Duration::from_millis(luck.below(700)));
        // Nothing is out of step, whatever is written meanwhile.
        let dir = scratch.data().display().to_string();
        let verified = meta(&scratch, &["verify", "--json", "--dir", &dir]).json();
        assert!(verified["counts"]["items"].as_u64().is_some_and(|items| items > 0), "{verified}");
        server.kill9();
        assert!(load.wait().expect("it is our child").success(), "round {round}");
        server = server.restart();
        let check = Client::script("tables/table_load.py", &server, &scratch).arg("check");
        let checked = journals.iter().fold(check, |check, journal| check.arg(journal)).succeed();
        println!("round {round}: {}", checked.report());
    }
    end(server, &scratch);
}

pub(crate) fn await_size(path: &Path, bytes: u64) {
    let begin = Instant::now();
    while path.metadata().map_or(0, |found| found.len()) < bytes {
        assert!(begin.elapsed() < Duration::from_secs(60), "the load did not begin");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Everything of an item is sealed but its sort key, for the order is that of sort keys.
#[test]
fn the_disks_show_no_item_and_no_secret() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let server = Server::start(&scratch);
    let tenant = tenant(&scratch);
    let client = |args: &[&str]| {
        Client::python_program("aws", &server, &scratch).arg("dynamodb").args(args).succeed();
    };
    client(&[
        "create-table",
        "--table-name=sealed",
        "--attribute-definitions",
        "AttributeName=p,AttributeType=S",
        "AttributeName=s,AttributeType=S",
        "--key-schema",
        "AttributeName=p,KeyType=HASH",
        "AttributeName=s,KeyType=RANGE",
        "--billing-mode=PAY_PER_REQUEST",
        "--stream-specification=StreamEnabled=true,StreamViewType=NEW_AND_OLD_IMAGES",
    ]);
    client(&[
        "put-item",
        "--table-name=sealed",
        r#"--item={"p":{"S":"find-partition"},"s":{"S":"find-sort-key"},"name-of-it":{"S":"find-value"}}"#,
    ]);
    end(server, &scratch);
    let mut seen = Vec::new();
    read_all(&scratch.data(), &mut seen);
    let has = |text: &str| seen.windows(text.len()).any(|window| window == text.as_bytes());
    assert!(has("find-sort-key"), "it is looked for in the wrong place, or in the wrong way");
    for text in ["find-partition", "name-of-it", "find-value", &tenant.secret, &tenant.token] {
        assert!(!has(text), "{text} can be read");
    }
}

fn read_all(dir: &Path, into: &mut Vec<u8>) {
    for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
        match entry.file_type().expect("a kind") {
            kind if kind.is_dir() => read_all(&entry.path(), into),
            kind if kind.is_file() => into.extend(std::fs::read(entry.path()).expect("is read")),
            _ => {}
        }
    }
}
