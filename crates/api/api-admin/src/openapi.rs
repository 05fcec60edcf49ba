//! The OpenAPI 3.1 document (<https://spec.openapis.org/oas/v3.1.0>), generated from the routes and their types.

use control::health::Health;
use control::process::workers::{WorkerList, WorkerStatus};
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

use crate::arguments::Arguments;
use crate::reply::{Index, Liveness, Problem, Readiness};
use crate::routes::{Action, ROUTES, Route};

/// The document for the program's `version`.
pub(crate) fn document(version: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let settings =
        settings.with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut schemas = settings.into_generator();
    let mut paths = json!({});
    for route in ROUTES.iter() {
        paths[route.path][route.method.as_str().to_ascii_lowercase()] =
            operation(route, &mut schemas);
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Undercroft, for operators", "version": version },
        "paths": paths,
        "security": [{ "token": [] }],
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "schemas": schemas.take_definitions(true),
        },
    })
}

fn operation(route: &Route, schemas: &mut SchemaGenerator) -> Value {
    let (reply, error) = (reply_schema(&route.action, schemas), schemas.subschema_for::<Problem>());
    let media_type = match route.action {
        Action::Metrics => "text/plain",
        _ => "application/json",
    };
    let mut operation = json!({
        "operationId": route.name,
        "summary": route.summary,
        "responses": {
            "200": { "description": "Done.", "content": { media_type: { "schema": reply } } },
            "default": { "description": "Not done.", "content": json_content(json!(error)) },
        },
    });
    if let Action::Health | Action::Ready = route.action {
        let content = json_content(json!({ "anyOf": [reply, error] }));
        operation["responses"]["503"] =
            json!({ "description": "Out of service, or starting.", "content": content });
    }
    match &route.action {
        Action::Operation(_, _, arguments) => describe_arguments(&mut operation, arguments),
        _ => {
            operation["security"] = match route.action {
                Action::Steer(_) => json!([{ "token": [] }, {}]),
                _ => json!([]),
            };
            if let Some(name) = route.parameter() {
                operation["parameters"] =
                    json!([parameter(name, "path", true, &json!({ "type": "string" }))]);
            }
        }
    }
    operation
}

fn reply_schema(action: &Action, schemas: &mut SchemaGenerator) -> Schema {
    match action {
        Action::Index => schemas.subschema_for::<Index>(),
        Action::Health => schemas.subschema_for::<Health>(),
        Action::Live => schemas.subschema_for::<Liveness>(),
        Action::Ready => schemas.subschema_for::<Readiness>(),
        Action::Metrics => schemas.subschema_for::<String>(),
        Action::Workers => schemas.subschema_for::<WorkerList>(),
        Action::Steer(_) => schemas.subschema_for::<WorkerStatus>(),
        Action::OpenApi => json_schema!({ "type": "object" }),
        Action::Operation(_, route, _) => (route.reply)(schemas),
    }
}

fn describe_arguments(operation: &mut Value, arguments: &Arguments) {
    let Arguments { in_path, fields, required, takes_query, .. } = arguments;
    let mut parameters: Vec<Value> =
        in_path.iter().map(|(_, schema)| parameter("id", "path", true, schema)).collect();
    if *takes_query {
        parameters.extend(
            fields
                .iter()
                .map(|(name, schema)| parameter(name, "query", required.contains(name), schema)),
        );
    } else if !fields.is_empty() {
        let schema = json!({ "type": "object", "properties": fields, "required": required, "additionalProperties": false });
        operation["requestBody"] =
            json!({ "required": !required.is_empty(), "content": json_content(schema) });
    }
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
}

fn parameter(name: &str, place: &str, is_required: bool, schema: &Value) -> Value {
    json!({ "name": name, "in": place, "required": is_required, "schema": schema })
}

fn json_content(schema: Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_has_every_route_with_its_parameter() {
        let document = document("1");
        for route in ROUTES.iter() {
            let operation =
                &document["paths"][route.path][route.method.as_str().to_ascii_lowercase()];
            assert_eq!(operation["summary"], route.summary);
            let first = &operation["parameters"][0];
            let in_path = first["name"].as_str().filter(|_| first["in"] == "path");
            assert_eq!(in_path, route.parameter(), "{}", route.name);
        }
        let drive = &document["components"]["schemas"]["DriveInfo"];
        assert_eq!(drive["properties"]["capacity_bytes"]["type"], "integer");
    }
}
