//! Members that no model has yet, and members that act only together. `conformance` walks those of AWS's models.

use super::*;

#[tokio::test]
async fn an_unknown_member_is_refused_at_any_depth_unless_it_is_empty() {
    let service = service().await;
    let keys = json!([{ "AttributeName": "k", "KeyType": "HASH" }]);
    let projection = json!({ "ProjectionType": "ALL" });
    let mut table = json!({
        "TableName": "Later",
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{ "AttributeName": "k", "AttributeType": "S" }],
        "KeySchema": keys,
        "GlobalSecondaryIndexes": [{ "IndexName": "all", "KeySchema": keys, "Projection": projection }],
    });
    for (parent, name) in [
        ("", "Next"),
        ("/KeySchema/0", "KeySchema.0.Next"),
        ("/GlobalSecondaryIndexes/0/Projection", "GlobalSecondaryIndexes.0.Projection.Next"),
    ] {
        for value in [json!(0), json!(true), json!("a"), json!([{}]), json!({ "On": true })] {
            table.pointer_mut(parent).expect("a member")["Next"] = value;
            let (code, message) = refused(&service, "CreateTable", table.clone()).await;
            assert_eq!(code, "NotImplementedException");
            assert!(message.contains(&format!("member {name} of")), "{message}");
        }
        let empty = json!({ "A": null, "B": false, "C": "", "D": [], "E": {} });
        table.pointer_mut(parent).expect("a member")["Next"] = empty;
    }
    // The name is still free, so no refused request has made the table.
    fine(&service, "CreateTable", table).await;
}

#[tokio::test]
async fn an_index_update_that_creates_and_deletes_is_refused() {
    let service = with_music().await;
    let index = json!({
        "IndexName": "new",
        "KeySchema": [{ "AttributeName": "n", "KeyType": "HASH" }],
        "Projection": { "ProjectionType": "ALL" },
    });
    let update = json!({
        "TableName": "Music",
        "AttributeDefinitions": [{ "AttributeName": "n", "AttributeType": "S" }],
        "GlobalSecondaryIndexUpdates": [{ "Create": index, "Delete": { "IndexName": "old" } }],
    });
    assert_eq!(refused(&service, "UpdateTable", update).await.0, "ValidationException");
}

#[tokio::test]
async fn the_streams_of_one_table_come_in_pages() {
    let service = with_music().await;
    let on = json!({ "StreamEnabled": true, "StreamViewType": "KEYS_ONLY" });
    for stream in [on.clone(), json!({ "StreamEnabled": false }), on] {
        let update = json!({ "TableName": "Music", "StreamSpecification": stream });
        fine(&service, "UpdateTable", update).await;
    }
    let mut request = json!({ "TableName": "Music" });
    let all = fine(&service, "ListStreams", request.clone()).await;
    request["Limit"] = json!(1);
    let first = fine(&service, "ListStreams", request.clone()).await;
    assert_eq!(first["Streams"], json!([all["Streams"][0]]));
    request["ExclusiveStartStreamArn"] = first["LastEvaluatedStreamArn"].clone();
    let second = fine(&service, "ListStreams", request).await;
    assert_eq!(second, json!({ "Streams": [all["Streams"][1]] }));
}
