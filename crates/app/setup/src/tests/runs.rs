//! Single runs: revocations, closed tenants, and the limits of a plan.

use control::health::HealthCheck as _;
use control::setup::ExportScope;
use iam::reconcile::KeySecrets;
use iam::{Actor, EntityKind};
use serde_json::{Map, Value, json};
use types::AccessKeyId;

use super::bed::{OTHER, ROOT, RunFate, RunMode, TestBed, account};
use super::files::document;
use super::judge::holder;
use crate::ClosedTenantsCheck;

const SECRET: &str = "not-a-secret-1";
const NEW_SECRET: &str = "not-a-secret-2";

fn user(name: &str) -> Value {
    json!({ "policies": ["readwrite"], "keys": [{ "id": name, "secret": SECRET }] })
}

fn statement(effect: &str, principal: &str, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Principal": { "AWS": principal }, "Action": action, "Resource": resource })
}

impl TestBed {
    async fn lists(&self, key: &str) -> bool {
        self.judge.may_list(Some(&holder(ROOT, key)), "data").await
    }

    async fn secret_of(&self, key: &str) -> String {
        let secret = self.access_keys.secret(&AccessKeyId::new(key).unwrap()).await.unwrap();
        secret.expose().to_owned()
    }
}

#[tokio::test]
async fn a_refused_file_still_revokes() {
    let names = ["disabled", "expired", "limited", "rotated", "blocked", "member", "stays"];
    let users = Map::from_iter(names.map(|name| (name.to_owned(), user(name))));
    let mut old = json!({ "users": users, "groups": { "staff": {} }, "buckets": { "data": {} } });
    old["users"]["member"]["groups"] = json!(["staff"]);
    let mut new = old.clone();
    let only_queues = document(json!({ "Effect": "Allow", "Action": "sqs:*", "Resource": "*" }));
    for (name, field, value) in [
        ("disabled", "disabled", json!(true)),
        ("disabled", "secret", json!("short")),
        ("disabled", "expires", json!("soon")),
        ("expired", "expires", json!("2020-01-01T00:00:00Z")),
        ("limited", "policy", only_queues),
        ("rotated", "secret", json!(NEW_SECRET)),
    ] {
        new["users"][name]["keys"][0][field] = value;
    }
    new["users"]["blocked"]["disabled"] = true.into();
    new["groups"]["staff"]["disabled"] = true.into();
    new["users"]["late"] = user("late");
    for mode in [RunMode::Apply, RunMode::Start] {
        let bed = TestBed::with(&old, mode).await;
        let refusal = bed.differences(&new).await.unwrap_err().to_string();
        assert!(
            refusal.contains("nothing was changed") && bed.lists("disabled").await,
            "{refusal}"
        );
        let refusal = bed.run(&new, mode).await.unwrap_err().to_string();
        assert!(refusal.contains("done: change key disabled: disabled"), "{refusal}");
        for name in names.into_iter().chain(["late"]) {
            assert_eq!(bed.lists(name).await, ["rotated", "stays"].contains(&name), "{name}");
        }
        assert_eq!(bed.secret_of("rotated").await, NEW_SECRET);
        assert_eq!(bed.secret_of("disabled").await, SECRET);
    }
}

#[tokio::test]
async fn a_revocation_survives_a_second_entry_of_its_key_and_a_renamed_tenant() {
    let tenant = json!({ "account": OTHER, "users": { "app": user("theirs") } });
    let old = json!({ "users": { "a": user("ours") }, "tenants": { "acme": tenant } });
    let bed = TestBed::with(&old, RunMode::Apply).await;
    let mut new = json!({ "users": { "a": user("ours"), "b": user("ours") }, "tenants": { "renamed": tenant } });
    new["users"]["a"]["keys"][0]["disabled"] = true.into();
    new["tenants"]["renamed"]["users"]["app"]["keys"][0]["disabled"] = true.into();
    bed.run(&new, RunMode::Apply).await.unwrap_err();
    for key in ["ours", "theirs"] {
        let listed = bed.access_keys.find(&AccessKeyId::new(key).unwrap()).await.unwrap();
        assert!(listed.unwrap().is_disabled, "{key}");
    }
}

#[tokio::test]
async fn a_revocation_is_the_first_change_and_finds_the_key_of_a_renamed_user() {
    let mut file = json!({ "users": { "app": user("app") }, "buckets": { "data": {} } });
    let bed = TestBed::with(&file, RunMode::Start).await;
    let operator = Actor::Operator(account(ROOT));
    bed.control
        .iam
        .rename(&operator, EntityKind::User.named("app"), Some("shop"), None)
        .await
        .unwrap();
    file["users"]["app"]["keys"][0]["secret"] = NEW_SECRET.into();
    bed.run(&file, RunMode::Start).await.unwrap();
    assert_eq!(bed.secret_of("app").await, NEW_SECRET);
    assert!(bed.lists("app").await);
    let refusal = bed.run(&file, RunMode::Apply).await.unwrap_err().to_string();
    assert!(refusal.contains("taken by the user shop"), "{refusal}");

    file["users"]["app"]["disabled"] = true.into();
    assert!(!bed.run_watched(&file, RunMode::Apply, async || RunFate::Killed).await);
    assert!(!bed.lists("app").await);
}

#[tokio::test]
async fn a_tenant_that_a_killed_run_has_closed_keeps_its_limit_and_opens_again() {
    let limit = document(json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" }));
    let file = |team: &str| {
        let mut member = user("app");
        member["tags"] = json!({ "team": team });
        let mut users = Map::from_iter(
            (0..8).map(|it| (format!("u{it}"), json!({ "tags": { "team": team } }))),
        );
        users.insert("app".to_owned(), member);
        json!({ "users": users, "queues": { "jobs": { "Tags": { "team": team } } }, "buckets": { "data": {} } })
    };
    let mut bed = TestBed::with(&json!({ "limit": limit }), RunMode::Apply).await;
    bed.run(&file("red"), RunMode::Apply).await.unwrap();
    bed.control.batch_max_ops = 16;
    let lines = bed.differences(&file("blue")).await.unwrap();
    assert!(
        lines.iter().any(|line| line.starts_with("change tenant root: access (closes")),
        "{lines:?}"
    );
    let kill_if_closed =
        async || if bed.lists("app").await { RunFate::Continues } else { RunFate::Killed };
    assert!(!bed.run_watched(&file("blue"), RunMode::Apply, kill_if_closed).await);
    let health = ClosedTenantsCheck::new(bed.control.kv.clone());
    let problems = async || health.findings().await.unwrap().problems;
    assert!(problems().await[0].contains("has closed tenant"));

    let scope = ExportScope { tenant: None, only_identities: true, secrets: KeySecrets::Omitted };
    let export = crate::export::export(&bed.control, &bed.faces, &scope).await.unwrap();
    assert!(export.notes.iter().any(|note| note.contains("has closed the tenant")), "{export:?}");
    let opening = "change tenant root: access (opens, after a run that did not finish)";
    assert_eq!(bed.differences(&file("red")).await.unwrap(), [opening]);
    bed.run(&file("red"), RunMode::Apply).await.unwrap();
    assert!(bed.lists("app").await);
    assert_eq!(problems().await, [""; 0]);
    assert_eq!(bed.differences(&json!({ "limit": limit })).await.unwrap(), [""; 0]);

    // No decision reads two users, so their pieces close nothing.
    let mut only_users = file("blue");
    only_users["queues"] = json!({});
    let stays_open =
        async || if bed.lists("app").await { RunFate::Continues } else { RunFate::Killed };
    assert!(bed.run_watched(&only_users, RunMode::Apply, stays_open).await);
}

#[tokio::test]
async fn a_start_sets_the_deny_of_a_policy_that_a_kept_block_refuses() {
    let public = |action| statement("Allow", "*", action, "arn:aws:s3:::data");
    let file = |users: Value, statements: Value| {
        let bucket = json!({ "public_access_block": {}, "policy": document(statements) });
        json!({ "users": users, "buckets": { "data": bucket } })
    };
    let old = file(json!({ "app": user("app") }), json!([public("s3:ListBucket")]));
    let bed = TestBed::with(&old, RunMode::Start).await;
    let block = json!({ "public_access_block": { "BlockPublicPolicy": true } });
    bed.run(&json!({ "buckets": { "data": block } }), RunMode::Apply).await.unwrap();
    let denial = statement("Deny", "arn:aws:iam::${account}:user/app", "s3:*", "arn:aws:s3:::data");
    let new = file(json!({ "app": user("app") }), json!([public("s3:*"), denial]));
    let report = bed.run(&new, RunMode::Start).await.unwrap();
    assert!(report.kept.iter().any(|line| line.contains("all but its new public")), "{report:?}");
    assert!(!bed.lists("app").await);
    assert!(bed.judge.may_list(None, "data").await);
    assert!(bed.differences(&new).await.unwrap().concat().contains(", policy"));
}

#[tokio::test]
async fn a_public_policy_opens_a_queue_to_other_tenants_but_no_role() {
    let policy = document(statement("Allow", "*", "sqs:SendMessage", "*"));
    let trust = document(
        json!({ "Effect": "Allow", "Principal": { "AWS": "*" }, "Action": "sts:AssumeRole" }),
    );
    let file = json!({
        "queues": { "jobs": { "Attributes": { "Policy": policy } } },
        "roles": { "open": { "trust": trust } },
        "users": { "own": user("own") },
        "tenants": { OTHER: { "keys": [{ "id": "stranger", "secret": SECRET }] } },
    });
    let judge = TestBed::with(&file, RunMode::Apply).await.judge;
    assert!(judge.may_send(&holder(OTHER, "stranger"), ROOT).await);
    assert!(!judge.may_assume(&holder(OTHER, "stranger"), ROOT, "open").await);
    assert!(judge.may_assume(&holder(ROOT, "own"), ROOT, "open").await);
}

#[tokio::test]
async fn a_plan_counts_the_queues_that_the_tenant_has() {
    let bed = TestBed::with(&json!({ "queues": { "jobs": {} } }), RunMode::Apply).await;
    let file = |count| json!({ "queues": Map::from_iter((0..count).map(|it| (format!("q{it}"), json!({})))) });
    assert_eq!(bed.differences(&file(999)).await.unwrap().len(), 999);
    let refusal = bed.differences(&file(1000)).await.unwrap_err().to_string();
    assert!(refusal.contains("would have 1001 queues"), "{refusal}");
}
