//! What the listener for tables has beside DynamoDB's API: one list, from which the OpenAPI document and the page for people are made.

use http::Method;
use serde_json::{Map, Value, json};

/// One endpoint.
struct Endpoint {
    method: &'static str,
    path: &'static str,
    about: &'static str,
    /// What may stand in the query, and what for.
    query: &'static [(&'static str, &'static str)],
    /// What the body is, if there is one.
    body: Option<&'static str>,
}

const fn plain(method: &'static str, path: &'static str, about: &'static str) -> Endpoint {
    Endpoint { method, path, about, query: &[], body: None }
}

const ENTRY: &str = "/v1/tenant/{tenant}/table/{table}/id/{id}";
const ASYNC: (&str, &str) =
    ("durability", "async: answer 202 before it is durable. A crash may lose it then.");

const ENDPOINTS: &[Endpoint] = &[
    plain("GET", "/v1/tenant", "Your tenant; all of them for operators."),
    plain("GET", "/v1/tenant/{tenant}", "One tenant."),
    plain("PUT", "/v1/tenant/{tenant}", "Makes a tenant. For operators."),
    plain("DELETE", "/v1/tenant/{tenant}", "Removes a tenant that has nothing. For operators."),
    Endpoint {
        query: &[
            ("after", "Goes on behind this table."),
            ("limit", "At most so many: 1 to 1000, and 100 when it is left out."),
        ],
        ..plain("GET", "/v1/tenant/{tenant}/table", "The tenant's tables, by their names.")
    },
    Endpoint {
        query: &[("wait", "ready: answer once all its indexes are filled, or after 30 seconds.")],
        ..plain(
            "GET",
            "/v1/tenant/{tenant}/table/{table}",
            "What a table is, and about how much is in it.",
        )
    },
    Endpoint {
        body: Some(
            "{\"id_type\": \"string\", \"integer\" or \"bytes\"}; string when it is left out.",
        ),
        ..plain("PUT", "/v1/tenant/{tenant}/table/{table}", "Makes a table.")
    },
    plain("DELETE", "/v1/tenant/{tenant}/table/{table}", "Removes a table with all its entries."),
    Endpoint {
        query: &[
            ("after", "Goes on behind this entry: `next` of the page before."),
            ("limit", "At most so many: 1 to 1000, and 100 when it is left out."),
        ],
        ..plain(
            "GET",
            "/v1/tenant/{tenant}/table/{table}/id",
            "All entries, in no order that means anything, page by page.",
        )
    },
    plain("GET", ENTRY, "The document under this id. Its ETag is its version."),
    Endpoint {
        query: &[ASYNC],
        body: Some("Any JSON."),
        ..plain(
            "PUT",
            ENTRY,
            "Puts a document under this id. Conditional with If-Match or If-None-Match: *.",
        )
    },
    Endpoint {
        query: &[ASYNC],
        body: Some("What is to be different: null removes a field (RFC 7386)."),
        ..plain("POST", ENTRY, "Merges fields into the document under this id, or makes it.")
    },
    Endpoint {
        query: &[ASYNC],
        ..plain("DELETE", ENTRY, "Removes the document under this id, if there is one.")
    },
];

/// The name of a request's operation in metrics, logs and traces.
pub(super) fn operation_name(method: &Method, path: &str) -> Option<&'static str> {
    let mut segments = path.split('/').skip(1);
    let segments: [Option<&str>; 7] = std::array::from_fn(|_| segments.next());
    let (get, put, post, delete) = match segments {
        [Some(""), None, ..] => ("GetIndex", None, None, None),
        [Some("openapi.json"), None, ..] => ("GetOpenApi", None, None, None),
        [Some("v1"), Some("tenant"), rest @ ..] => match rest {
            [None, ..] => ("ListTenants", None, None, None),
            [_, None, ..] => ("GetTenant", Some("PutTenant"), None, Some("DeleteTenant")),
            [_, Some("table"), None, ..] => ("ListTables", None, None, None),
            [_, Some("table"), _, None, _] => {
                ("GetTable", Some("PutTable"), None, Some("DeleteTable"))
            }
            [_, Some("table"), _, Some("id"), None] => ("ListEntries", None, None, None),
            [_, Some("table"), _, Some("id"), _] => {
                ("GetEntry", Some("PutEntry"), Some("MergeEntry"), Some("DeleteEntry"))
            }
            _ => return None,
        },
        _ => return None,
    };
    match *method {
        Method::GET | Method::HEAD => Some(get),
        Method::PUT => put,
        Method::POST => post,
        Method::DELETE => delete,
        _ => None,
    }
}

/// The document that describes the endpoints to programs (<https://spec.openapis.org/oas/v3.1.0>).
pub(super) fn openapi(version: &str) -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for endpoint in ENDPOINTS {
        let methods = paths.entry(endpoint.path).or_insert_with(|| json!({}));
        methods[endpoint.method.to_ascii_lowercase()] = operation(endpoint);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Undercroft tables",
            "version": version,
            "description": "Documents under ids. DynamoDB's API is on the same address, and sees the same tables.",
        },
        "paths": paths,
        "security": [{ "token": [] }],
        "components": { "securitySchemes": { "token": {
            "type": "http",
            "scheme": "bearer",
            "description": "The token that `undercroft key create` printed. Or sign requests for the service dynamodb (AWS Signature Version 4).",
        } } },
    })
}

fn operation(endpoint: &Endpoint) -> Value {
    let text = json!({ "type": "string" });
    let named =
        endpoint.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path =
        named.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": text }));
    let in_query = endpoint.query.iter().map(
        |(name, about)| json!({ "name": name, "in": "query", "schema": text, "description": about }),
    );
    let parameters: Vec<Value> = in_path.chain(in_query).collect();
    let mut operation = json!({
        "summary": endpoint.about,
        "parameters": parameters,
        "responses": {
            "2XX": { "description": "Done." },
            "default": {
                "description": "Not done. `error` is what kind of error it is, and `message` says what happened.",
                "content": { "application/json": { "schema": { "type": "object" } } },
            },
        },
    });
    if let Some(about) = endpoint.body {
        operation["requestBody"] =
            json!({ "description": about, "content": { "application/json": { "schema": {} } } });
    }
    operation
}

/// A page for people, without scripts.
pub(super) fn page(version: &str) -> String {
    let escape = |text: &str| xml::EscapeStyle::Quoted.escape(text);
    let row = |endpoint: &Endpoint| {
        let query = endpoint
            .query
            .iter()
            .map(|(name, about)| format!("<br><code>?{name}=</code> {}", escape(about)));
        let body = endpoint.body.map(|about| format!("<br>Body: {}", escape(about)));
        format!(
            "<tr><td><code>{}</code></td><td><code>{}</code></td><td>{}{}{}</td></tr>\n",
            endpoint.method,
            escape(endpoint.path),
            escape(endpoint.about),
            query.collect::<String>(),
            body.unwrap_or_default(),
        )
    };
    let rows: String = ENDPOINTS.iter().map(row).collect();
    format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>Undercroft tables</title>\n\
         <style>body{{font:16px/1.5 system-ui;margin:2em auto;max-width:70em;padding:0 1em}}\
         td{{padding:.4em 1em .4em 0;vertical-align:top;border-top:1px solid #ccc}}</style>\n\
         <h1>Undercroft tables</h1>\n<p>Version {}. Show the token that <code>undercroft key create</code> printed \
         (<code>Authorization: Bearer TOKEN</code>), or sign requests for the service <code>dynamodb</code>. DynamoDB's API is on this \
         address, too, and sees the same tables. For programs: <a href=\"/openapi.json\">openapi.json</a>.</p>\n<table>\n{rows}</table>\n",
        escape(version),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_endpoint_has_an_operation_name_of_its_own() {
        let name = |endpoint: &Endpoint| {
            let method = endpoint.method.parse().expect("a method");
            operation_name(&method, endpoint.path).expect(endpoint.path)
        };
        let names: std::collections::HashSet<_> = ENDPOINTS.iter().map(name).collect();
        assert_eq!(names.len(), ENDPOINTS.len());
        assert_eq!(operation_name(&Method::GET, "/v1/tenant/acme/bucket"), None);
    }

    #[test]
    fn the_document_and_the_page_have_every_endpoint() {
        let (document, page) = (openapi("1"), page("1"));
        for endpoint in ENDPOINTS {
            let operation = &document["paths"][endpoint.path][endpoint.method.to_ascii_lowercase()];
            assert_eq!(operation["summary"], endpoint.about);
            assert!(page.contains(endpoint.path), "{}", endpoint.path);
        }
        assert_eq!(document["paths"][ENTRY]["get"]["parameters"].as_array().map(Vec::len), Some(3));
    }
}
