//! A table's keys and indexes, from DescribeTable and from forms.

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::faces::FaceClient;
use crate::fields::Fields;
use crate::problem::Problem;
use crate::visit::Visit;

const NAME_RULE: &str =
    "Use 3 to 255 letters, digits, underscores, dots and hyphens, without spaces.";

/// Attributes in DynamoDB's typed JSON.
pub(super) type TypedItem = Map<String, Value>;

/// Sends operations on one table.
pub(super) struct TableClient<'a> {
    pub(super) client: FaceClient,
    pub(super) name: &'a str,
}

#[derive(Serialize)]
pub(super) struct TableShape {
    pub(super) keys: KeySchema,
    pub(super) indexes: Vec<IndexShape>,
    created_ms: u64,
    /// The whole reply, for the facts that pages only print.
    pub(super) facts: Value,
}

#[derive(Serialize)]
pub(super) struct IndexShape {
    pub(super) name: String,
    pub(super) keys: KeySchema,
    is_global: bool,
    facts: Value,
}

/// A global index may have several attributes of each role.
#[derive(Default, Serialize)]
pub(super) struct KeySchema {
    pub(super) partition: Vec<KeyAttribute>,
    pub(super) sort: Vec<KeyAttribute>,
}

#[derive(Serialize)]
pub(super) struct KeyAttribute {
    pub(super) name: String,
    /// `S`, `N` or `B`.
    pub(super) kind: String,
}

pub(super) fn list_of(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn text_of(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// `table` is a name, or the ARN of another tenant's table.
pub(super) fn table_arn(visit: &Visit, table: &str) -> Result<String, Problem> {
    if table.starts_with("arn:") {
        return Ok(table.to_owned());
    }
    let region = visit.config.control.gate.region();
    Ok(format!("arn:aws:dynamodb:{region}:{}:table/{table}", visit.login()?.who.account))
}

/// Replaces DynamoDB's refusal of a malformed name, which quotes a regular expression.
pub(super) fn reworded(problem: Problem) -> Problem {
    let is_about = |member: &str| problem.message.contains(&format!("at '{member}' failed"));
    let noun = match (is_about("tableName"), is_about("indexName")) {
        (true, _) => "table",
        (_, true) => "index",
        _ => return problem,
    };
    Problem { message: format!("The name of the {noun} is not valid. {NAME_RULE}"), ..problem }
}

impl<'a> TableClient<'a> {
    pub(super) fn of(visit: &'a Visit) -> Result<Self, Problem> {
        Ok(Self { client: visit.client()?, name: visit.path.text("table") })
    }

    pub(super) async fn call(&self, operation: &str, mut input: Value) -> Result<Value, Problem> {
        input["TableName"] = self.name.into();
        Box::pin(self.client.dynamodb(operation, &input)).await.map_err(reworded)
    }

    pub(super) async fn describe(&self) -> Result<TableShape, Problem> {
        let facts = self.call("DescribeTable", json!({})).await?["Table"].take();
        let definitions = list_of(&facts["AttributeDefinitions"]);
        let mut indexes = Vec::new();
        for (list, is_global) in
            [("GlobalSecondaryIndexes", true), ("LocalSecondaryIndexes", false)]
        {
            indexes.extend(list_of(&facts[list]).iter().map(|index| IndexShape {
                name: text_of(&index["IndexName"]).to_owned(),
                keys: KeySchema::described(index, definitions),
                is_global,
                facts: index.clone(),
            }));
        }
        let created_ms = (facts["CreationDateTime"].as_f64().unwrap_or_default() * 1e3) as u64;
        Ok(TableShape {
            keys: KeySchema::described(&facts, definitions),
            indexes,
            created_ms,
            facts,
        })
    }
}

impl KeySchema {
    fn described(owner: &Value, definitions: &[Value]) -> Self {
        let of_role = |role: &str| {
            let elements = list_of(&owner["KeySchema"]).iter().filter(|it| it["KeyType"] == role);
            let attribute = |element: &Value| {
                let name = text_of(&element["AttributeName"]);
                let kind = defined_kind(definitions, name).unwrap_or_default();
                KeyAttribute { name: name.to_owned(), kind: kind.to_owned() }
            };
            elements.map(attribute).collect()
        };
        Self { partition: of_role("HASH"), sort: of_role("RANGE") }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &KeyAttribute> {
        self.partition.iter().chain(&self.sort)
    }

    /// `None` if the item lacks a part of it.
    pub(super) fn key_of(&self, item: &TypedItem) -> Option<TypedItem> {
        self.all().map(|part| Some((part.name.clone(), item.get(&part.name)?.clone()))).collect()
    }
}

fn defined_kind<'a>(definitions: &'a [Value], name: &str) -> Option<&'a str> {
    let definition = definitions.iter().find(|known| known["AttributeName"] == name)?;
    definition["AttributeType"].as_str()
}

/// Reads the fields `partition` and `sort` that begin with `start` as a `KeySchema`, and adds their types to `definitions`.
pub(super) fn typed_keys(
    form: &Fields,
    start: &str,
    definitions: &mut Vec<Value>,
) -> Result<Vec<Value>, Problem> {
    form.required(&format!("{start}partition"))?;
    let mut schema: Vec<Value> = Vec::new();
    for (field, role) in [("partition", "HASH"), ("sort", "RANGE")] {
        let field = format!("{start}{field}");
        let Some(name) = form.optional(&field) else { continue };
        let kind = form.optional(&format!("{field}_type")).unwrap_or("S");
        if schema.iter().any(|element| element["AttributeName"] == name) {
            return Err(Problem::invalid("The two keys need different attributes.").at(&field));
        }
        match defined_kind(definitions, name) {
            None => definitions.push(json!({ "AttributeName": name, "AttributeType": kind })),
            Some(known) if known == kind => {}
            Some(_) => {
                let message = "Another key has this attribute with another type. Choose that type.";
                return Err(Problem::invalid(message).at(&field));
            }
        }
        schema.push(json!({ "AttributeName": name, "KeyType": role }));
    }
    Ok(schema)
}

/// Reads the fields of a global index that holds whole items.
pub(super) fn typed_index(form: &Fields, definitions: &mut Vec<Value>) -> Result<Value, Problem> {
    Ok(json!({
        "IndexName": typed_name(form, "index")?,
        "KeySchema": typed_keys(form, "index_", definitions)?,
        "Projection": { "ProjectionType": "ALL" },
    }))
}

/// Tables, indexes and backups share the rule for names.
pub(super) fn typed_name<'a>(form: &'a Fields, field: &str) -> Result<&'a str, Problem> {
    let name = form.required(field)?;
    types::TableName::new(name).map(|_| name).map_err(|_| Problem::invalid(NAME_RULE).at(field))
}
