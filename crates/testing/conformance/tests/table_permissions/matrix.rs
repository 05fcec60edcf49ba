//! Every operation of both APIs, by every kind of caller. The lists of operations come from the faces.

use super::*;

/// This world has no service of backups, so a permitted request ends at a missing backup, bucket or service.
const RECOVERY: [&str; 10] = [
    "CreateBackup",
    "DeleteBackup",
    "DescribeBackup",
    "DescribeExport",
    "DescribeImport",
    "ExportTableToPointInTime",
    "ImportTable",
    "RestoreTableFromBackup",
    "RestoreTableToPointInTime",
    "UpdateContinuousBackups",
];

fn recovery_request(operation: &str, arn: &str, table: &str) -> Json {
    let new = format!("{table}-new");
    let backup = format!("{arn}/backup/1");
    match operation {
        "CreateBackup" => json!({ "TableName": arn, "BackupName": "name" }),
        "DeleteBackup" | "DescribeBackup" => json!({ "BackupArn": backup }),
        "DescribeExport" => json!({ "ExportArn": format!("{arn}/export/1") }),
        "DescribeImport" => json!({ "ImportArn": format!("{arn}/import/1") }),
        "ExportTableToPointInTime" => json!({ "TableArn": arn, "S3Bucket": "absent" }),
        "ImportTable" => json!({
            "S3BucketSource": { "S3Bucket": "absent" },
            "InputFormat": "CSV",
            "TableCreationParameters": table_spec(&new, ["p", "s"]),
        }),
        "RestoreTableFromBackup" => json!({ "BackupArn": backup, "TargetTableName": new }),
        "RestoreTableToPointInTime" => {
            json!({ "SourceTableArn": arn, "TargetTableName": new, "UseLatestRestorableTime": true })
        }
        _ => {
            let recovery = json!({ "PointInTimeRecoveryEnabled": true });
            json!({ "TableName": arn, "PointInTimeRecoverySpecification": recovery })
        }
    }
}

impl TablesWorld {
    /// Callers of whom the last three have exactly `actions`; those before them lack the first action, or are not valid.
    async fn callers(&self, name: &str, actions: &[String]) -> [(&str, TestCaller); 8] {
        let exactly = json!({ "Effect": "Allow", "Action": actions, "Resource": "*" });
        let all_but = json!({ "Effect": "Allow", "NotAction": actions[0], "Resource": "*" });
        let [role, expired] = self.role(name, exactly.clone()).await;
        let bounded = self.user(&format!("{name}-b"), exactly.clone(), Some(all_but.clone())).await;
        [
            ("anonymous", TestCaller::default()),
            ("other tenant", self.other_root.clone()),
            ("user without", self.user(&format!("{name}-n"), all_but, None).await),
            ("expired session", expired),
            ("boundary", bounded),
            ("user with", self.user(name, exactly, None).await),
            ("role", role),
            ("root", self.root.clone()),
        ]
    }

    /// The action that an operation needs, a request for it on `table`, and whether that request names a resource of `acme`.
    async fn request_for<'a>(&self, operation: &'a str, table: &str) -> (&'a str, Json, bool) {
        let (arn, (stream, for_iterator, iterator)) = (self.arn(table), self.stream(table).await);
        let keyed = json!({ "TableName": arn, "Key": item("a"), "Item": item("a") });
        let statement =
            json!({ "Statement": format!("DELETE FROM \"{arn}\" WHERE p = 'a' AND s = '1'") });
        let policy = json!({ "Effect": "Deny", "Principal": "*", "Action": "dynamodb:Scan", "Resource": arn });
        let (action, body) = match operation {
            "CreateTable" => {
                return (operation, table_spec(&format!("{table}-new"), ["p", "s"]), false);
            }
            "ListTables"
            | "ListStreams"
            | "ListBackups"
            | "ListBulkOperations"
            | "ListExports"
            | "ListImports"
            | "ListGlobalTables"
            | "ListContributorInsights"
            | "DescribeLimits"
            | "DescribeEndpoints" => return (operation, json!({}), false),
            "DescribeGlobalTable" | "DescribeGlobalTableSettings" => {
                return (operation, json!({ "GlobalTableName": "a" }), false);
            }
            _ if RECOVERY.contains(&operation) => {
                let names_table =
                    operation.ends_with("PointInTime") || !operation.starts_with(['D', 'R', 'I']);
                return (operation, recovery_request(operation, &arn, table), names_table);
            }
            "TransactGetItems" => ("GetItem", json!({ "TransactItems": [{ "Get": keyed }] })),
            "TransactWriteItems" => ("PutItem", json!({ "TransactItems": [{ "Put": keyed }] })),
            "ExecuteStatement" => ("PartiQLDelete", statement),
            "BatchExecuteStatement" => ("PartiQLDelete", json!({ "Statements": [statement] })),
            "ExecuteTransaction" => {
                let insert = format!("INSERT INTO \"{arn}\" VALUE {{'p': 'a', 's': '1'}}");
                ("PartiQLInsert", json!({ "TransactStatements": [{ "Statement": insert }] }))
            }
            "BatchGetItem" => {
                (operation, json!({ "RequestItems": { arn: { "Keys": [item("a")] } } }))
            }
            "BatchWriteItem" => {
                (operation, json!({ "RequestItems": { arn: [{ "PutRequest": keyed }] } }))
            }
            "Query" => (operation, super::condition_keys::query(&arn, "p", "a")),
            "UpdateTable" => {
                (operation, json!({ "TableName": arn, "DeletionProtectionEnabled": true }))
            }
            "UpdateTimeToLive" => {
                let ttl = json!({ "Enabled": true, "AttributeName": "t" });
                (operation, json!({ "TableName": arn, "TimeToLiveSpecification": ttl }))
            }
            "DescribeStream" => (operation, json!({ "StreamArn": stream })),
            "GetShardIterator" => (operation, for_iterator),
            // An iterator names its table as its holder sees it.
            "GetRecords" => return (operation, iterator, false),
            "TagResource" => {
                (operation, json!({ "ResourceArn": arn, "Tags": [{ "Key": "a", "Value": "b" }] }))
            }
            "UntagResource" => (operation, json!({ "ResourceArn": arn, "TagKeys": ["a"] })),
            "PutResourcePolicy" => {
                (operation, json!({ "ResourceArn": arn, "Policy": document(policy) }))
            }
            _ if operation.contains("Resource") => (operation, json!({ "ResourceArn": arn })),
            _ if operation.ends_with("Item") => (operation, keyed),
            _ => (operation, json!({ "TableName": arn })),
        };
        (action, body, true)
    }

    async fn revision(&self) -> types::Revision {
        self.kv.revision().await.expect("a revision")
    }
}

#[tokio::test]
async fn each_dynamodb_operation_needs_exactly_its_action() {
    let world = TablesWorld::new().await;
    for operation in api_dynamodb::OPERATIONS {
        let action = world.request_for(operation, "notes").await.0;
        let mut actions = vec![format!("dynamodb:{action}")];
        actions
            .extend(operation.starts_with("Restore").then(|| "dynamodb:BatchWriteItem".to_owned()));
        let callers = world.callers(operation, &actions).await;
        for (number, (who, caller)) in callers.iter().enumerate() {
            let (is_allowed, table) = (number >= 5, format!("{operation}{}", number.max(4)));
            if number == 0 || is_allowed {
                world.as_root("CreateTable", table_spec(&table, ["p", "s"])).await;
            }
            let (_, body, names_acme) = world.request_for(operation, &table).await;
            let before = world.revision().await;
            let reply = world.call(caller, operation, &body).await;
            let is_expected = match (*who, error_of(&reply)) {
                ("anonymous", error) => error == "MissingAuthenticationTokenException",
                ("expired session", error) => error == "ExpiredTokenException",
                // The request then concerns the caller's own tenant.
                ("other tenant", _) if !names_acme => {
                    assert!(
                        !reply.to_string().contains("notes") && reply["Records"].is_null(),
                        "{reply}"
                    );
                    continue;
                }
                (_, error) if is_allowed && RECOVERY.contains(operation) => {
                    error.starts_with("NotImplemented")
                        || error.ends_with("NotFoundException")
                        || reply.to_string().contains("absent")
                }
                // Global tables and the like do not exist, nor does a policy.
                (_, error) if is_allowed => {
                    error.is_empty()
                        || (error.ends_with("NotFoundException") && !error.starts_with("Resource"))
                }
                (_, error) => error.starts_with("AccessDenied"),
            };
            assert!(is_expected, "{operation} by {who}: {reply}");
            assert!(is_allowed || world.revision().await == before, "{operation} by {who} wrote");
        }
    }
}

/// The actions that a route needs; `None` for a route of operators.
fn actions_of(method: &str, path: &str) -> Option<&'static [&'static str]> {
    Some(match (method, path.rsplit('/').next().unwrap_or_default()) {
        ("GET", "tenant" | "{tenant}") => &["iam:GetAccountSummary"],
        ("PUT" | "DELETE", "{tenant}") => return None,
        ("GET", "table") => &["dynamodb:ListTables"],
        ("GET", "{table}") => &["dynamodb:DescribeTable"],
        ("PUT", "{table}") => &["dynamodb:CreateTable"],
        ("DELETE", "{table}") => &["dynamodb:DeleteTable"],
        ("GET", "id") => &["dynamodb:Scan"],
        ("GET", "{id}") => &["dynamodb:GetItem"],
        ("PUT", "{id}") => &["dynamodb:PutItem"],
        ("POST", "{id}") => &["dynamodb:PutItem", "dynamodb:GetItem"],
        ("DELETE", "{id}") => &["dynamodb:DeleteItem"],
        _ => panic!("the matrix lacks {method} {path}"),
    })
}

#[tokio::test]
async fn each_route_of_documents_needs_exactly_its_actions() {
    let world = TablesWorld::new().await;
    let request = http::Request::get("/openapi.json");
    let (_, api) =
        world.send(&world.documents, &TestCaller::default(), request, String::new()).await;
    let routes = api["paths"].as_object().expect("paths").iter().flat_map(|(path, methods)| {
        methods
            .as_object()
            .expect("methods")
            .keys()
            .map(move |method| (method.to_uppercase(), path))
    });
    for (route, (method, template)) in routes.enumerate() {
        let needed = actions_of(&method, template);
        let actions: Vec<String> =
            needed.unwrap_or(&["*"]).iter().map(|it| it.to_string()).collect();
        for (number, (who, caller)) in
            world.callers(&format!("r{route}"), &actions).await.iter().enumerate()
        {
            let table = format!("table-{route}-{number}");
            let fill = |path: &str| {
                path.replace("{tenant}", "acme").replace("{table}", &table).replace("{id}", "1")
            };
            if needed != Some(&["dynamodb:CreateTable"]) {
                for path in ["/v1/tenant/acme/table/{table}", "/v1/tenant/acme/table/{table}/id/1"]
                {
                    assert_eq!(world.status(&world.root, "PUT", &fill(path)).await, 201);
                }
            }
            let expected = match *who {
                "anonymous" | "expired session" => 401..=401,
                "other tenant" if !template.contains("{tenant}") => 200..=200,
                _ if number >= 5 && needed.is_some() => 200..=204,
                _ => 403..=403,
            };
            let (path, before) = (fill(template), world.revision().await);
            let status = world.status(caller, &method, &path).await;
            assert!(expected.contains(&status), "{method} {template} by {who}: {status}");
            if status >= 400 {
                let early =
                    world.status(caller, &method, &format!("{path}?durability=async")).await;
                assert_eq!(
                    (early, world.revision().await),
                    (status, before),
                    "{method} {template} by {who}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_refusal_names_the_caller_and_hides_whether_the_table_exists() {
    let world = TablesWorld::new().await;
    let condition = json!({ "StringEquals": { "aws:ResourceTag/team": "red" } });
    let tagged =
        json!({ "Effect": "Allow", "Action": "*", "Resource": "*", "Condition": condition });
    let ann = world.user("ann", tagged, None).await;
    for table in ["notes", "missing"] {
        let reply = world.call(&ann, "Scan", &json!({ "TableName": table })).await;
        let (acme, arn) = (world.acme, world.arn(table));
        let expected = format!(
            "User: arn:aws:iam::{acme}:user/ann is not authorized to perform: dynamodb:Scan on resource: {arn}"
        );
        assert_eq!(
            reply["message"].as_str().or(reply["Message"].as_str()),
            Some(expected.as_str())
        );
        for method in ["GET", "PUT", "DELETE"] {
            let path = format!("/v1/tenant/acme/table/{table}/id/too/many/parts");
            assert_eq!(world.status(&ann, method, &path).await, 403, "{method} {table}");
        }
    }
}
