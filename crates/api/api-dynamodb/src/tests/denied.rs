//! Every kind of operation reports a refusal of the gate as DynamoDB does.

use tenancy::RequestContext;

use super::*;
use crate::call::Call;
use crate::error::{ApiResult, Code};

/// Runs an operation in a context in which the gate refuses everything, because it expects another owner.
async fn run(config: &Arc<Config>, operation: &str, body: &Json) -> ApiResult<Vec<u8>> {
    let call = Call {
        config: config.clone(),
        principal: config.credentials.find("KEY").expect("a key").principal(),
        context: RequestContext::default().expecting(AccountId::new(43)),
        body: body.to_string().into(),
        client: Default::default(),
        host: None,
    };
    crate::ops::run(&call, operation).await
}

#[tokio::test]
async fn a_refusal_names_the_action_and_the_table() {
    let (config, key) = (Arc::new(config().await), song("Ella", "Summertime"));
    let item = json!({ "TableName": "Music", "Key": key });
    let statement = json!({ "Statement": "DELETE FROM Music WHERE Artist = 'a' AND Song = 'b'" });
    let delete = json!({ "DeleteRequest": { "Key": key } });
    for (operation, action, body) in [
        ("ListTables", "ListTables", json!({})),
        ("DeleteTable", "DeleteTable", json!({ "TableName": "Music" })),
        ("Scan", "Scan", json!({ "TableName": "Music" })),
        ("GetItem", "GetItem", item.clone()),
        ("DeleteItem", "DeleteItem", item.clone()),
        ("BatchGetItem", "BatchGetItem", json!({ "RequestItems": { "Music": { "Keys": [key] } } })),
        ("BatchWriteItem", "BatchWriteItem", json!({ "RequestItems": { "Music": [delete] } })),
        ("TransactGetItems", "GetItem", json!({ "TransactItems": [{ "Get": item }] })),
        ("TransactWriteItems", "DeleteItem", json!({ "TransactItems": [{ "Delete": item }] })),
        ("ExecuteStatement", "PartiQLDelete", statement.clone()),
        ("ExecuteTransaction", "PartiQLDelete", json!({ "TransactStatements": [statement] })),
    ] {
        let error = run(&config, operation, &body).await.expect_err(operation);
        assert_eq!(error.code(), Code::AccessDenied, "{operation}");
        let reply = String::from_utf8(error.into_reply().1).expect("UTF-8");
        let table = if operation == "ListTables" { "*" } else { "Music" };
        let arn = format!("arn:aws:dynamodb:{REGION}:000000000042:table/{table}");
        assert!(reply.contains(&format!("dynamodb:{action} on resource: {arn}")), "{reply}");
    }
    let batch = run(&config, "BatchExecuteStatement", &json!({ "Statements": [statement] })).await;
    let batch: Json = serde_json::from_slice(&batch.expect("a reply")).expect("JSON");
    assert_eq!(batch["Responses"][0]["Error"]["Code"], "AccessDenied", "{batch}");
}
