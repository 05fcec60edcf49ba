//! Fine-grained access: partitions, attributes, indexes, streams and tags.

use super::*;

pub(super) fn query(table: &str, key: &str, value: &str) -> Json {
    json!({
        "TableName": table,
        "KeyConditionExpression": format!("{key} = :v"),
        "ExpressionAttributeValues": { ":v": { "S": value } },
    })
}

fn allow_if(condition: Json) -> Json {
    json!({ "Effect": "Allow", "Action": "dynamodb:*", "Resource": "*", "Condition": condition })
}

fn own_partition() -> Json {
    allow_if(json!({
        "ForAllValues:StringEquals": { "dynamodb:LeadingKeys": "${aws:username}" },
        "BoolIfExists": { "dynamodb:FullTableScan": false },
    }))
}

fn on_notes(mut members: Json) -> Json {
    members["TableName"] = "notes".into();
    members
}

#[tokio::test]
async fn leading_keys_confine_every_kind_of_request() {
    let world = TablesWorld::new().await;
    let ann = world.user("ann", own_partition(), None).await;
    for (partition, expected) in [("ann", true), ("bob", false)] {
        let keyed =
            |partition| on_notes(json!({ "Key": item(partition), "Item": item(partition) }));
        let second = json!({ "p": { "S": partition }, "s": { "S": "2" } });
        let statement =
            |text: &str| json!({ "Statement": text.replace('?', &format!("'{partition}'")) });
        let mut by_index = query("notes", "g", partition);
        by_index["IndexName"] = "ByG".into();
        let puts = [keyed("ann"), on_notes(json!({ "Item": second }))];
        for (operation, body) in [
            ("PutItem", keyed(partition)),
            ("GetItem", keyed(partition)),
            ("UpdateItem", keyed(partition)),
            ("DeleteItem", keyed(partition)),
            ("Query", query("notes", "p", partition)),
            ("Query", by_index),
            (
                "BatchGetItem",
                json!({ "RequestItems": { "notes": { "Keys": [item("ann"), second] } } }),
            ),
            (
                "BatchWriteItem",
                json!({ "RequestItems": { "notes": puts.clone().map(|it| json!({ "PutRequest": it })) } }),
            ),
            ("TransactWriteItems", json!({ "TransactItems": puts.map(|it| json!({ "Put": it })) })),
            ("TransactGetItems", json!({ "TransactItems": [{ "Get": keyed(partition) }] })),
            ("ExecuteStatement", statement("SELECT * FROM notes WHERE p = 'ann' OR p = ?")),
            ("ExecuteStatement", statement("INSERT INTO notes VALUE {'p': ?, 's': '3'}")),
            (
                "BatchExecuteStatement",
                json!({ "Statements": [statement("UPDATE notes SET x = 1 WHERE p = ? AND s = '3'")] }),
            ),
            (
                "ExecuteTransaction",
                json!({ "TransactStatements": [statement("DELETE FROM notes WHERE p = ? AND s = '3'")] }),
            ),
        ] {
            assert_eq!(world.allows(&ann, operation, &body).await, expected, "{operation} {body}");
        }
        for method in ["PUT", "GET", "POST", "DELETE"] {
            let status = world
                .status(&ann, method, &format!("/v1/tenant/acme/table/notes/id/{partition}/9"))
                .await;
            assert_eq!((status < 300, status == 403), (expected, !expected), "{method}");
        }
    }
    let scanning = json!({ "Statement": "SELECT * FROM notes WHERE p = 'ann' OR s = '1'" });
    assert!(!world.allows(&ann, "ExecuteStatement", &scanning).await);
}

#[tokio::test]
async fn a_cached_schema_of_an_earlier_table_allows_nothing() {
    let world = TablesWorld::new().await;
    let (ann, entry) =
        (world.user("ann", own_partition(), None).await, "/v1/tenant/acme/table/notes/id/ann/bob");
    assert_eq!(world.status(&ann, "PUT", entry).await, 201);
    world.as_root("DeleteTable", on_notes(json!({}))).await;
    world.as_root("CreateTable", table_spec("notes", ["s", "p"])).await;
    // The documents face still takes `p` for the partition key, and would write into the partition `bob`.
    assert_eq!(world.status(&ann, "PUT", entry).await, 403);
    assert_eq!(world.status(&ann, "PUT", entry).await, 201);
    assert_eq!(world.as_root("Query", query("notes", "s", "bob")).await["Count"], 0);
}

#[tokio::test]
async fn a_hidden_attribute_cannot_be_read_tested_copied_or_returned() {
    let world = TablesWorld::new().await;
    let condition = json!({
        "ForAllValues:StringEquals": { "dynamodb:Attributes": ["p", "s", "open"] },
        "StringEqualsIfExists": {
            "dynamodb:Select": "SPECIFIC_ATTRIBUTES",
            "dynamodb:ReturnValues": ["NONE", "UPDATED_NEW"],
        },
    });
    let ann = world.user("ann", allow_if(condition), None).await;
    let (shown, names) = ("ProjectionExpression", json!({ "#o": "open" }));
    let remove = |name: &str, value: &str| json!({ "UpdateExpression": "REMOVE #o", name: value });
    for (operation, mut body, expected) in [
        ("GetItem", json!({ shown: "#o" }), true),
        ("GetItem", json!({ shown: "#o, secret.part" }), false),
        ("GetItem", json!({}), false),
        ("Scan", json!({ shown: "#o" }), true),
        ("Scan", json!({ shown: "#o", "FilterExpression": "size(secret) > size(p)" }), false),
        ("UpdateItem", remove("ReturnValues", "UPDATED_NEW"), true),
        ("UpdateItem", remove("ReturnValues", "ALL_NEW"), false),
        ("UpdateItem", remove("ReturnValuesOnConditionCheckFailure", "ALL_OLD"), false),
        ("UpdateItem", remove("ConditionExpression", "attribute_exists(secret)"), false),
        ("UpdateItem", json!({ "UpdateExpression": "SET #o = if_not_exists(#o, secret)" }), false),
        ("ExecuteStatement", json!({ "Statement": "SELECT \"open\" FROM notes" }), true),
        ("ExecuteStatement", json!({ "Statement": "SELECT * FROM notes" }), false),
        ("ExecuteStatement", json!({ "Statement": "SELECT p FROM notes WHERE secret = 1" }), false),
    ] {
        if body.to_string().contains("#o") {
            body["ExpressionAttributeNames"] = names.clone();
        }
        body["Key"] = item("a");
        assert_eq!(
            world.allows(&ann, operation, &on_notes(body.clone())).await,
            expected,
            "{body}"
        );
    }
    assert_eq!(world.status(&ann, "GET", "/v1/tenant/acme/table/notes/id/a/1").await, 403);
}

#[tokio::test]
async fn indexes_and_streams_have_arns_of_their_own() {
    let world = TablesWorld::new().await;
    let (stream, _, records) = world.stream("notes").await;
    let (whole, index) = (on_notes(json!({})), on_notes(json!({ "IndexName": "ByG" })));
    for (name, resource, expected) in [
        ("table", world.arn("notes").into(), [true, false, false]),
        ("index", world.arn("notes/index/ByG").into(), [false, true, false]),
        ("stream", stream, [false, false, true]),
    ] {
        let allow = json!({ "Effect": "Allow", "Action": "*", "Resource": resource });
        let user = world.user(name, allow, None).await;
        let found = [
            world.allows(&user, "Scan", &whole).await,
            world.allows(&user, "Scan", &index).await,
            world.allows(&user, "GetRecords", &records).await,
        ];
        assert_eq!(found, expected, "{name}");
    }
}

#[tokio::test]
async fn tags_transactions_and_headers_are_condition_keys() {
    let world = TablesWorld::new().await;
    let tags = |value: &str| json!({ "ResourceArn": world.arn("notes"), "Tags": [{ "Key": "team", "Value": value }] });
    let put = on_notes(json!({ "Item": item("a") }));
    let transaction = json!({ "TransactItems": [{ "Put": put }] });
    for (number, (key, value, operation, body, expected)) in [
        ("aws:ResourceTag/team", "red", "PutItem", &put, false),
        ("aws:RequestTag/team", "red", "TagResource", &tags("blue"), false),
        ("aws:RequestTag/team", "red", "TagResource", &tags("red"), true),
        ("aws:ResourceTag/team", "red", "PutItem", &put, true),
        ("aws:TagKeys", "cost", "TagResource", &tags("red"), false),
        ("dynamodb:EnclosingOperation", "TransactWriteItems", "PutItem", &put, false),
        (
            "dynamodb:EnclosingOperation",
            "TransactWriteItems",
            "TransactWriteItems",
            &transaction,
            true,
        ),
        ("dynamodb:ReturnConsumedCapacity", "NONE", "PutItem", &put, true),
        ("aws:UserAgent", "tests", "ListTables", &json!({}), true),
        ("aws:UserAgent", "browser", "PutItem", &put, false),
    ]
    .into_iter()
    .enumerate()
    {
        let user = world
            .user(&format!("u{number}"), allow_if(json!({ "StringEquals": { key: value } })), None)
            .await;
        assert_eq!(world.allows(&user, operation, body).await, expected, "row {number}");
    }
}

#[tokio::test]
async fn writeonly_puts_items_but_not_in_a_transaction() {
    let world = TablesWorld::new().await;
    let canned = tenancy::identity::canned::find("writeonly").expect("it is canned");
    let mut policy: Json = serde_json::from_str(canned.text).expect("JSON");
    let ann = world.user("ann", policy["Statement"].take(), None).await;
    let put = on_notes(
        json!({ "Item": item("a"), "ConditionExpression": "attribute_not_exists(secret)" }),
    );
    assert!(world.allows(&ann, "PutItem", &put).await);
    assert!(
        !world
            .allows(&ann, "TransactWriteItems", &json!({ "TransactItems": [{ "Put": put }] }))
            .await
    );
}
