//! The payer of each kind of request to tables, and the refusals of a rate limit.

use std::sync::mpsc;

use front::RateLimits;
use tenancy::metering::{MeteredRequest, Payer, RateLimit, RequestMeter, Resource};

use super::*;

struct PayerMeter(mpsc::Sender<(Option<Payer>, bool)>);

impl RequestMeter for PayerMeter {
    fn count(&self, request: &MeteredRequest<'_>) {
        let _ = self.0.send((request.payer.cloned(), request.is_write));
    }
}

#[tokio::test]
async fn the_owner_of_a_table_pays_for_each_request_that_it_allows() {
    let (meter, counted) = mpsc::channel();
    let traffic = TenantTraffic::new(vec![Arc::new(PayerMeter(meter))], RateLimits::default());
    let world = TablesWorld::metered(traffic).await;
    let counted = || counted.try_iter().collect::<Vec<_>>();
    let tenant = |tenant| Some(Payer { tenant, resource: Resource::Tenant });
    let resource = Resource::Table(types::TableName::new("notes").expect("a name"));
    let notes = Some(Payer { tenant: world.acme, resource });
    let (acme, other, arn) = (tenant(world.acme), tenant(world.other), world.arn("notes"));
    assert_eq!(counted(), [(acme.clone(), true)], "CreateTable");

    let (root, stranger) = (&world.root, &world.other_root);
    let key = |table: &str| json!({ "TableName": table, "Key": item("a") });
    let sql = |text: &str| json!({ "Statement": text });
    let keys = json!({ "Keys": [item("a"), item("b")] });
    let policy = document(json!({
        "Effect": "Allow", "Action": "dynamodb:GetItem", "Resource": arn, "Principal": { "AWS": world.other },
    }));
    let sharing = json!({ "ResourceArn": arn, "Policy": policy });
    let both = json!({ "RequestItems": { "notes": keys, "more": keys } });
    for (caller, operation, body, payer, is_write) in [
        (root, "CreateTable", table_spec("more", ["p", "s"]), &acme, true),
        (root, "ListTables", json!({}), &acme, false),
        (root, "DeleteItem", key("notes"), &notes, true),
        (root, "GetItem", key("missing"), &acme, false),
        (root, "ExecuteStatement", sql("SELECT * FROM notes"), &notes, false),
        (root, "ExecuteStatement", sql("DELETE FROM notes WHERE p='a' AND s='1'"), &notes, true),
        (root, "BatchGetItem", json!({ "RequestItems": { "notes": keys } }), &notes, false),
        (root, "BatchGetItem", both, &acme, false),
        (root, "PutResourcePolicy", sharing, &notes, true),
        (stranger, "GetItem", key(&arn), &notes, false),
        (stranger, "DeleteItem", key(&arn), &other, true),
        (&TestCaller::default(), "GetItem", key(&arn), &None, false),
    ] {
        let reply = world.call(caller, operation, &body).await;
        assert_eq!(counted(), [(payer.clone(), is_write)], "{operation} {body}: {reply}");
    }
    for (caller, method, table, payer) in [
        (root, "PUT", "notes", &notes),
        (root, "GET", "notes", &notes),
        (root, "GET", "missing", &acme),
        (stranger, "GET", "notes", &other),
    ] {
        world.status(caller, method, &format!("/v1/tenant/acme/table/{table}/id/a/1")).await;
        assert_eq!(counted(), [(payer.clone(), method == "PUT")], "{method} {table}");
    }
}

#[tokio::test]
async fn each_api_of_tables_refuses_with_its_own_throttling_error() {
    let limits = RateLimits::default();
    let world = TablesWorld::metered(TenantTraffic::new(Vec::new(), limits.clone())).await;
    limits.set([(world.acme, RateLimit { requests: Some(1), bytes: None })].into());
    let mut answers = Vec::new();
    for _ in 0..20 {
        let reply = world.call(&world.root, "ListTables", &json!({})).await;
        let status = world.status(&world.root, "GET", "/v1/tenant/acme/table").await;
        answers.push((error_of(&reply).to_owned(), status));
    }
    assert!(answers.contains(&("ThrottlingException".to_owned(), 429)), "{answers:?}");
}
