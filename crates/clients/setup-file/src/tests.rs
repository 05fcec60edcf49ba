//! Tests of the reader and of the published schema.

use std::path::PathBuf;

use serde_json::json;

use super::*;

const TOML: &str = r#"# The shop's set-up.
[policies.p.document]
Version = 2012-10-17
Statement = [{ Effect = "Allow", Action = "s3:*", Resource = "arn:aws:s3:::b/*" }]

[users.app]
keys = [{ id = "app", secret = { env = "SECRET" } }]

[buckets.photos]
"#;
const JSON: &str = r#"{
  "policies": {"p": {"document": {"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::b/*"}
  ]}}},
  "users": {"app": {"keys": [{"id": "app", "secret": {"env": "SECRET"}}]}},
  "buckets": {"photos": null}
}"#;

fn parse(bytes: &[u8]) -> Result<SetupFile, String> {
    let variable = |name: &str| (name == "SECRET").then(|| "hunter2hunter2\n".to_owned());
    let sources = SecretSources { dir: PathBuf::from("/nonexistent"), variable: &variable };
    LoadedSetup::parse("f", bytes, &sources).map(|it| it.file).map_err(|it| it.to_string())
}

#[test]
fn files_as_people_save_them_are_read() {
    let statement = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::b/*" });
    let expected = json!({
        "policies": { "p": { "document": { "Version": "2012-10-17", "Statement": [statement] } } },
        "users": { "app": { "keys": [{ "id": "app", "secret": "hunter2hunter2" }] } },
        "buckets": { "photos": {} },
    });
    let commented = JSON
        .replace("\"users\"", "// The shop's \"users\n  /* one */ \"users\"")
        .replace("null}", "null,},");
    for text in [TOML, JSON, &commented] {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf_16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
        let pasted = format!("```\n{}\n```\n", text.replace("\"Allow\"", "“Allow”"));
        for bytes in [text.as_bytes(), windows.as_bytes(), &utf_16, pasted.as_bytes()] {
            let file = parse(bytes).expect(text);
            assert_eq!(serde_json::to_value(&file).expect("JSON"), expected, "{text}");
            assert_eq!(serde_json::from_value::<SetupFile>(expected.clone()).ok(), Some(file));
        }
    }
}

#[test]
fn a_refusal_has_line_and_cause_and_no_secret() {
    for (text, old, new, message) in [
        (TOML, "keys =", "key =", "line 7: users.app.key: there is no such field"),
        (
            TOML,
            "\"SECRET\"",
            "\"hunter2\"",
            "line 7: users.app.keys.0.secret: its variable is not set",
        ),
        (TOML, "env = \"SECRET\"", "file = \"hunter2\"", "its file cannot be read"),
        (TOML, "[{ id", "[\"app:hunter2\", { id", "line 7: users.app.keys.0: expected a table"),
        (TOML, "[buckets.photos]", "[[buckets]]", "line 9: buckets: expected a table"),
        (TOML, "[buckets.photos]", "[users.app]", "line 9: this is not TOML"),
        (TOML, "[buckets.photos]", "buckets:", "YAML is not read"),
        (
            TOML,
            "[buckets.photos]",
            "[tenants.a.tenants.b]",
            "line 9: tenants.a.tenants: there is no such",
        ),
        (TOML, "[buckets.photos]", "[roles.r]", "line 9: roles.r: missing field `trust`"),
        (JSON, "\"buckets\"", "\"users\"", "line 6: users: it is given twice"),
        (JSON, "}]}},", "}]}}", "line 6: this is not JSON"),
        (
            JSON,
            "null",
            "{\"versioning\": true}",
            "line 6: buckets.photos.versioning: expected a table",
        ),
        (JSON, "null", &("[".repeat(99) + &"]".repeat(99)), "nested too deeply"),
    ] {
        let refusal = parse(text.replace(old, new).as_bytes()).expect_err(new);
        assert!(refusal.contains(message) && !refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn the_values_of_a_setting_and_of_a_file_are_bounded() {
    let file = |buckets: usize, values: usize| {
        let bucket = json!({ "cors": { "CORSRules": vec![0; values] } });
        let buckets = (0..buckets).map(|number| (number.to_string(), bucket.clone()));
        json!({ "tenants": { "a": { "buckets": serde_json::Map::from_iter(buckets) } } })
            .to_string()
    };
    assert!(parse(file(2, 30_000).as_bytes()).is_ok());
    assert!(parse(file(1, 33_000).as_bytes()).unwrap_err().contains("this setting has more than"));
    assert!(parse(file(7, 30_000).as_bytes()).unwrap_err().contains("the file has more than"));
}

#[test]
fn a_refused_file_still_gives_its_revocations() {
    let text = r#"
        bucket = "a misspelt field"
        [users.app]
        disabled = true
        policies = 1
        keys = [{ id = "app", secret = { env = "UNSET" }, disabled = true }, { secret = "without an id" }]
        [tenants.acme]
        keys = [{ id = "acme", secret = "hunter3hunter3", expires = 2020-01-01T00:00:00Z }]
    "#;
    assert!(parse(text.as_bytes()).is_err());
    let sources = SecretSources { dir: PathBuf::from("/nonexistent"), variable: &|_| None };
    let read = LoadedSetup::parse_revocations("f", text.as_bytes(), &sources).expect("TOML");
    let acme =
        json!({ "id": "acme", "secret": "hunter3hunter3", "expires": "2020-01-01T00:00:00Z" });
    let expected = json!({
        "users": { "app": { "disabled": true, "keys": [{ "id": "app", "disabled": true }] } },
        "tenants": { "acme": { "keys": [acme] } },
    });
    assert_eq!(json!(read.file), expected);
}

#[test]
fn repeated_members_and_deep_settings_hide_no_revocation() {
    let deep = "[".repeat(40) + &"]".repeat(40);
    let text = format!(
        r#"{{
            "buckets": {{ "twice": {{}}, "twice": {{ "cors": {deep} }} }},
            "users": {{ "app": {{ "disabled": true, "tags": {deep}, "keys": [{{ "id": "one", "disabled": true }}] }} }},
            "users": {{ "app": {{ "disabled": false, "keys": [{{ "id": "two", "disabled": true }}] }} }}
        }}"#
    );
    assert!(parse(text.as_bytes()).is_err());
    let sources = SecretSources { dir: PathBuf::from("/nonexistent"), variable: &|_| None };
    let read = LoadedSetup::parse_revocations("f", text.as_bytes(), &sources).expect("JSON");
    let keys = ["one", "two"].map(|id| json!({ "id": id, "disabled": true }));
    assert_eq!(json!(read.file), json!({ "users": { "app": { "disabled": true, "keys": keys } } }));
}

#[test]
fn the_published_schema_is_current() {
    let published = include_str!("../../../../docs/reference/setup.schema.json");
    assert!(
        schema() == published,
        "run `undercroft config schema > docs/reference/setup.schema.json`"
    );
}
