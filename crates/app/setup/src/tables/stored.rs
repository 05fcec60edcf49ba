//! Reads the tables of a tenant in the form of a file, without what has its default.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use setup_file::{PolicyDocument, TableSetup};
use types::AccountId;

use crate::accounts::AccountNumbers;
use crate::faces::{FaceRequest, OperatorFaces};
use crate::failure::{StepFailure, StepResult, unless_code};

const ACTIVE: &str = "ACTIVE";

pub(super) struct StoredTable {
    pub(super) setup: TableSetup,
    /// Cleared while it is restored, imported or deleted. Its settings are then not read.
    pub(super) is_active: bool,
}

fn arn(faces: &OperatorFaces, account: AccountId, name: &str) -> String {
    format!("arn:aws:dynamodb:{}:{account}:table/{name}", faces.region)
}

pub(super) async fn names(faces: &OperatorFaces, account: AccountId) -> StepResult<Vec<String>> {
    let mut names = Vec::new();
    let mut input = json!({});
    loop {
        let mut page = faces.ask(account, &FaceRequest::table("ListTables", &input)).await?;
        let listed = serde_json::from_value::<Vec<String>>(page["TableNames"].take());
        names.extend(listed.map_err(StepFailure::internal)?);
        match page["LastEvaluatedTableName"].take() {
            Value::Null => return Ok(names),
            last => input["ExclusiveStartTableName"] = last,
        }
    }
}

/// The members of `object` that have these names and a value.
fn pick(object: &Value, names: &[&str]) -> Value {
    let found =
        names.iter().filter_map(|name| Some(((*name).to_owned(), object.get(name)?.clone())));
    Value::Object(found.filter(|(_, value)| !value.is_null()).collect())
}

/// The definition and the capacity of a table or an index.
fn definition(described: &Value, names: &[&str], is_provisioned: bool) -> Value {
    let mut definition = pick(described, names);
    if is_provisioned && described["ProvisionedThroughput"]["ReadCapacityUnits"].as_u64() > Some(0)
    {
        definition["ProvisionedThroughput"] =
            pick(&described["ProvisionedThroughput"], &["ReadCapacityUnits", "WriteCapacityUnits"]);
    }
    definition
}

fn of_description(table: &Value) -> Value {
    let mode = table["BillingModeSummary"]["BillingMode"].as_str().unwrap_or("PROVISIONED");
    let is_provisioned = mode == "PROVISIONED";
    let own = ["KeySchema", "AttributeDefinitions", "OnDemandThroughput", "StreamSpecification"];
    let mut setup = definition(table, &own, is_provisioned);
    setup["BillingMode"] = mode.into();
    setup["TableClass"] = table["TableClassSummary"]["TableClass"].clone();
    for list in ["LocalSecondaryIndexes", "GlobalSecondaryIndexes"] {
        let Some(indexes) = table[list].as_array() else { continue };
        let members = ["IndexName", "KeySchema", "Projection", "OnDemandThroughput"];
        setup[list] = indexes.iter().map(|it| definition(it, &members, is_provisioned)).collect();
    }
    if table["DeletionProtectionEnabled"] == true {
        setup["DeletionProtectionEnabled"] = true.into();
    }
    if table["SSEDescription"].is_object() {
        setup["SSESpecification"] = json!({ "Enabled": true });
    }
    setup
}

impl StoredTable {
    pub(super) async fn read(
        faces: &OperatorFaces,
        account: AccountId,
        name: &str,
    ) -> StepResult<Option<Self>> {
        let by_name = json!({ "TableName": name });
        let by_arn = json!({ "ResourceArn": arn(faces, account, name) });
        let ask = |operation: &str, input: &Value| {
            let request = FaceRequest::table(operation, input);
            async move { faces.ask(account, &request).await }
        };
        let described =
            unless_code(ask("DescribeTable", &by_name).await, &["ResourceNotFoundException"])?;
        let Some(described) = described else { return Ok(None) };
        let mut setup = of_description(&described["Table"]);
        let is_active = described["Table"]["TableStatus"] == ACTIVE;
        let mut policy = None;
        if is_active {
            let expiry = &ask("DescribeTimeToLive", &by_name).await?["TimeToLiveDescription"];
            if let Some(attribute) = expiry.get("AttributeName") {
                setup["TimeToLiveSpecification"] =
                    json!({ "Enabled": true, "AttributeName": attribute });
            }
            let backups =
                &ask("DescribeContinuousBackups", &by_name).await?["ContinuousBackupsDescription"];
            if let Some(days) =
                backups["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays")
            {
                setup["PointInTimeRecoverySpecification"] =
                    json!({ "PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": days });
            }
            let tags = ask("ListTagsOfResource", &by_arn).await?["Tags"].take();
            if tags.as_array().is_some_and(|tags| !tags.is_empty()) {
                setup["Tags"] = tags;
            }
            let found =
                unless_code(ask("GetResourcePolicy", &by_arn).await, &["PolicyNotFoundException"])?;
            policy = found.and_then(|found| found["Policy"].as_str().map(PolicyDocument::of_text));
        }
        let setup = serde_json::from_value(setup).map_err(StepFailure::internal)?;
        Ok(Some(Self { setup: TableSetup { resource_policy: policy, ..setup }, is_active }))
    }
}

pub(crate) async fn export(
    faces: &OperatorFaces,
    numbers: AccountNumbers,
    notes: &mut Vec<String>,
) -> StepResult<BTreeMap<String, TableSetup>> {
    let mut tables = BTreeMap::new();
    for name in names(faces, numbers.own).await? {
        match Box::pin(StoredTable::read(faces, numbers.own, &name)).await? {
            Some(StoredTable { mut setup, is_active: true }) => {
                setup.resource_policy =
                    setup.resource_policy.map(|it| numbers.portable_policy(&it.text()));
                tables.insert(name, setup);
            }
            Some(_) => notes.push(format!("table {name}, which is being filled or deleted")),
            None => {}
        }
    }
    Ok(tables)
}
