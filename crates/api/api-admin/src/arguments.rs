//! Where an operation's arguments are in an HTTP request: one in the path, the others in the JSON body or, for `GET`, in the query.

use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

use crate::reply::Problem;

/// The fields of a request type, from its schema.
pub(crate) struct Arguments {
    /// The type's doc comment.
    pub(crate) summary: String,
    /// The name and the schema of the field in the path.
    pub(crate) in_path: Option<(String, Value)>,
    /// The schemas of the other fields.
    pub(crate) fields: Map<String, Value>,
    /// The names of the required ones among them.
    pub(crate) required: Vec<String>,
    /// Whether they may be in the query.
    pub(crate) takes_query: bool,
}

impl Arguments {
    pub(crate) fn of(route: &control::Route) -> Self {
        let settings =
            SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
        let schema = (route.request)(&mut settings.into_generator()).to_value();
        let mut fields = schema["properties"].as_object().cloned().unwrap_or_default();
        let in_path =
            route.path.contains("{id}").then(|| fields.remove_entry(route.path_field)).flatten();
        let required =
            schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
        Self {
            summary: schema["description"].as_str().unwrap_or_default().to_owned(),
            in_path,
            required: required
                .filter(|name| fields.contains_key(*name))
                .map(str::to_owned)
                .collect(),
            fields,
            takes_query: route.method == control::Method::Get,
        }
    }

    /// Gathers the arguments of a request into one object. Unknown fields in the body are refused, so that a misspelled one has no silent effect.
    pub(crate) fn gather(
        &self,
        path_value: &str,
        query: &str,
        body: &[u8],
    ) -> Result<Value, Problem> {
        let mut arguments = match body.trim_ascii() {
            [] => Map::new(),
            text => serde_json::from_slice(text)
                .map_err(|_| Problem::invalid("the body is no JSON object"))?,
        };
        if let Some(name) = arguments.keys().find(|name| !self.fields.contains_key(*name)) {
            return Err(Problem::invalid(format!(
                "`{name}` is not known here; see GET /openapi.json"
            )));
        }
        let names_tenant = query.split('&').any(|pair| pair.starts_with("tenant="));
        let has_tenant = arguments.contains_key("tenant");
        if !self.takes_query && names_tenant && !has_tenant && self.fields.contains_key("tenant") {
            // Ignoring `?tenant=` would apply the change to the root account.
            return Err(Problem::invalid(
                "a change takes `tenant` in its JSON body, not in the query",
            ));
        }
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        for (name, value) in
            pairs.filter(|(name, _)| self.takes_query && self.fields.contains_key(*name))
        {
            let text = percent_decode(value)?;
            let is_number =
                self.fields.get(name).is_some_and(|field| field.get("minimum").is_some());
            let number = text.parse::<u64>().ok().filter(|_| is_number);
            arguments.insert(name.to_owned(), number.map_or_else(|| text.into(), Value::from));
        }
        if let Some((name, _)) = &self.in_path {
            arguments.insert(name.clone(), percent_decode(path_value)?.into());
        }
        Ok(arguments.into())
    }
}

pub(crate) fn percent_decode(text: &str) -> Result<String, Problem> {
    types::percent::decode(text)
        .ok_or_else(|| Problem::invalid("the URL has a malformed escape, or is not UTF-8"))
}

#[cfg(test)]
mod tests {
    use crate::routes::{self, Action};

    /// The `Debug` form of the request that `line` and `body` make; `None` if they are refused.
    fn parse(line: &str, body: &str) -> Option<String> {
        let (method, target) = line.split_once(' ').expect("a method");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (route, id) = routes::find(&method.parse().expect("a method"), path).expect("a route");
        let Action::Operation(entry, _, arguments) = &route.action else { panic!("no operation") };
        let arguments = arguments.gather(id, query, body.as_bytes()).ok()?;
        Some(format!("{:?}", entry.parse(&arguments).ok()?))
    }

    #[test]
    fn arguments_come_from_path_query_and_body() {
        let remove = "POST /v1/nodes/000000000000000a/remove";
        let removal =
            |forced| format!("RemoveNode {{ id: NodeId(000000000000000a), forced: {forced} }}");
        assert_eq!(parse(remove, ""), Some(removal(false)));
        assert_eq!(parse(remove, r#"{"forced": true}"#), Some(removal(true)));
        assert_eq!(parse(&format!("{remove}?forced=true"), ""), Some(removal(false)));
        for (line, body, request) in [
            ("GET /v1/status", "{}", "GetStatus"),
            ("POST /v1/tokens", "{}", r#"CreateToken { valid_s: 3600, label: "" }"#),
            ("GET /v1/keys", "", "ListKeys { tenant: None }"),
            ("GET /v1/keys?x=1&tenant=a%2Db", "", r#"ListKeys { tenant: Some("a-b") }"#),
            ("GET /v1/keys", r#"{"tenant": "a"}"#, r#"ListKeys { tenant: Some("a") }"#),
            ("POST /v1/tenants/%61cme", "", r#"CreateTenant { tenant: "acme", email: None }"#),
            (
                "POST /v1/rotations",
                r#"{"keyring": true}"#,
                "Rotate { tenant: None, all_tenants: false, keyring: true, all: false }",
            ),
        ] {
            assert_eq!(parse(line, body).as_deref(), Some(request), "{line}");
        }
    }

    #[test]
    fn wrong_arguments_are_refused() {
        let remove = "POST /v1/nodes/000000000000000a/remove";
        for (line, body) in [
            ("POST /v1/nodes/10/remove", ""),
            (remove, "true"),
            (remove, r#"{"force": true}"#),
            (remove, r#"{"forced": "yes"}"#),
            (remove, r#"{"id": "000000000000000b"}"#),
            ("POST /v1/drives", ""),
            ("DELETE /v1/users/alice?tenant=acme", ""),
            ("POST /v1/keys", r#"{"tenant": "acme", "user": "alice"}"#),
            ("GET /v1/status", r#"{"verbose": true}"#),
            ("GET /v1/tenants/%zz", ""),
            ("GET /v1/tenants/%ff", ""),
            ("GET /v1/tenants/a%6", ""),
        ] {
            assert_eq!(parse(line, body), None, "{line} {body}");
        }
    }
}
