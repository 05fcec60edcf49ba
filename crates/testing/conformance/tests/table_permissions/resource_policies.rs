//! The policy of a table, and access from another tenant.

use super::*;

impl TablesWorld {
    fn policy_for(&self, effect: &str, principal: &str) -> String {
        let (principal, resource) = (json!({ "AWS": principal }), self.arn("notes*"));
        document(
            json!({ "Effect": effect, "Principal": principal, "Action": "dynamodb:*", "Resource": resource }),
        )
    }

    async fn on_policy(&self, verb: &str, policy: &str, expected: Json) -> Json {
        let body = json!({ "ResourceArn": self.arn("notes"), "Policy": policy, "ExpectedRevisionId": expected });
        self.call(&self.root, &format!("{verb}ResourcePolicy"), &body).await
    }
}

#[tokio::test]
async fn a_policy_has_revisions_and_root_can_always_remove_it() {
    let world = TablesWorld::new().await;
    let (shared, locked) =
        (world.policy_for("Allow", &world.other.to_string()), world.policy_for("Deny", "*"));
    for (policy, message) in [
        (world.policy_for("Allow", "*"), "unbounded access"),
        (world.policy_for("Allow", "999999999999"), "Invalid principal"),
        (shared.replace("dynamodb:*", "s3:*"), "Statement.Action"),
    ] {
        let reply = world.on_policy("Put", &policy, Json::Null).await;
        assert!(
            error_of(&reply) == "ValidationException" && reply.to_string().contains(message),
            "{reply}"
        );
    }
    let first = world.on_policy("Put", &shared, "NO_POLICY".into()).await["RevisionId"].take();
    assert_eq!(world.on_policy("Put", &shared, Json::Null).await["RevisionId"], first);
    assert_eq!(
        world.on_policy("Get", "", Json::Null).await,
        json!({ "Policy": shared, "RevisionId": first })
    );
    let second = world.on_policy("Put", &locked, first.clone()).await["RevisionId"].take();
    assert!(!world.allows(&world.root, "Scan", &json!({ "TableName": "notes" })).await);
    for (verb, stale) in [("Put", "NO_POLICY".into()), ("Put", first.clone()), ("Delete", first)] {
        assert_eq!(
            error_of(&world.on_policy(verb, &shared, stale).await),
            "PolicyNotFoundException"
        );
    }
    assert_eq!(world.on_policy("Delete", "", second.clone()).await["RevisionId"], second);
    assert_eq!(world.on_policy("Delete", "", Json::Null).await, json!({}));
    world.set_format(1).await;
    assert!(
        world.on_policy("Put", &shared, Json::Null).await.to_string().contains("upgrade finalize")
    );
}

#[tokio::test]
async fn another_tenant_reaches_a_shared_table_by_its_arn_until_it_is_deleted() {
    let world = TablesWorld::new().await;
    let (arn, guest, notes) =
        (world.arn("notes"), &world.other_root, json!({ "TableName": "notes" }));
    world.as_root("DeleteTable", notes.clone()).await;
    let mut spec = table_spec("notes", ["p", "s"]);
    assert!(world.allows(guest, "CreateTable", &spec).await);
    spec["ResourcePolicy"] = world.policy_for("Allow", &world.other.to_string()).into();
    world.as_root("CreateTable", spec).await;

    // Both tenants use one token, and the guest writes to both tables of that name.
    let put =
        |table: &str, partition| json!({ "Put": { "TableName": table, "Item": item(partition) } });
    let transaction = |parts: Json| json!({ "ClientRequestToken": "t", "TransactItems": parts });
    world.as_root("TransactWriteItems", transaction(json!([put("notes", "owner")]))).await;
    let both = transaction(json!([put(&arn, "guest"), put("notes", "guest")]));
    assert!(world.allows(guest, "TransactWriteItems", &both).await);
    assert_eq!(world.as_root("Scan", notes.clone()).await["Count"], 2);
    assert_eq!(world.call(guest, "Scan", &notes).await["Count"], 1);
    let shared = json!({ "TableName": arn });
    assert_eq!(world.call(guest, "DescribeTable", &shared).await["Table"]["TableArn"], arn);
    assert!(!world.allows(guest, "DeleteResourcePolicy", &json!({ "ResourceArn": arn })).await);

    let iterator = world.call(guest, "GetShardIterator", &world.stream("notes").await.1).await;
    let records = world.call(guest, "GetRecords", &iterator).await;
    assert_eq!(records["Records"].as_array().map(Vec::len), Some(2), "{records}");

    world.as_root("DeleteTable", notes).await;
    world.as_root("CreateTable", table_spec("notes", ["p", "s"])).await;
    assert!(!world.allows(guest, "Scan", &shared).await);
    assert!(!world.allows(guest, "GetRecords", &iterator).await);
    assert_eq!(error_of(&world.on_policy("Get", "", Json::Null).await), "PolicyNotFoundException");
}
