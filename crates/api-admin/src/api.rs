//! The operators' API: one table of endpoints, from which the routes and the OpenAPI document are made.
//!
//! Whoever asks shows the operators' token. Not here: what is done, which is behind [`Operator`].

use std::str::FromStr;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, RawPathParams};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use serde_json::{Map, Value, json};
use types::ErrorKind;

use crate::operator::{Ask, Operator, Wanted, Whose};
use crate::server::json_response;

/// Longest body.
const BODY_MAX_BYTES: usize = 64 << 10;

/// One endpoint.
pub(crate) struct Endpoint {
    pub(crate) method: &'static str,
    /// With `{id}` where one is named.
    pub(crate) path: &'static str,
    pub(crate) about: &'static str,
    /// What may stand in the body.
    fields: &'static [Field],
    /// What the answer has; a list has it for each of its entries.
    answer: Answer,
    ask: fn(&Given) -> Result<Ask, String>,
}

/// A field of a request or of an answer.
struct Field {
    name: &'static str,
    /// Of JSON.
    kind: &'static str,
    about: &'static str,
}

enum Answer {
    One(&'static [Field]),
    List(&'static [Field]),
}

const fn field(name: &'static str, kind: &'static str, about: &'static str) -> Field {
    Field { name, kind, about }
}

const FORCED: &[Field] = &[field(
    "forced",
    "boolean",
    "Gives up what it still has. What has too few copies elsewhere is lost.",
)];

const NODE: &[Field] = &[
    field("id", "string", "16 hexadecimal digits."),
    field("name", "string", "What people call it."),
    field(
        "state",
        "string",
        "What is wanted of it: joining, active, draining, disabled, banned or removed.",
    ),
    field("is_up", "boolean", "Whether it answers now."),
    field("zone", "string", "What fails together with it; may be empty."),
    field("roles", "array", "What it is for."),
    field("urls", "array", "Where other nodes reach it."),
    field("since_ms", "integer", "Since when it is in its state: milliseconds since 1970."),
];

const DRIVE: &[Field] = &[
    field("id", "string", "16 hexadecimal digits."),
    field("node", "string", "The node that it is attached to."),
    field("wanted", "string", "What it is for: active, draining, disabled, metadata or out."),
    field("state", "string", "How it is: up, suspect, full or away."),
    field("used_bytes", "integer", "Bytes of live shards."),
    field("capacity_bytes", "integer", "Its size."),
    field("path", "string", "Where it is, on its node."),
];

const TOKEN: &[Field] = &[
    field("id", "string", "Its name, which is no secret."),
    field("label", "string", "What it is for."),
    field("expires_at_ms", "integer", "From then on nobody joins by it: milliseconds since 1970."),
    field("used_by", "string", "The node that joined by it, or null."),
];

const CLASS: &[Field] = &[
    field("name", "string", "As requests name it in x-amz-storage-class."),
    field("geometry", "string", "Data and parity shards of new objects: 4+2."),
    field("follows_drives", "boolean", "Whether the geometry follows the number of drives."),
];

const TENANT: &[Field] = &[
    field("tenant", "string", "The number of its account: 12 digits."),
    field("name", "string", "What people call it, or null."),
    field("created_at_ms", "integer", "When it was made: milliseconds since 1970."),
];

const KEY: &[Field] = &[
    field("id", "string", "Its public part."),
    field("tenant", "string", "The account that it acts for."),
    field("label", "string", "What it is for."),
    field("is_disabled", "boolean", "Whether it cannot be used."),
    field("created_at_ms", "integer", "When it was made: milliseconds since 1970."),
];

const ROTATION: &[Field] = &[
    field("of", "string", "keyring, or the number of a tenant's account."),
    field("state", "string", "How far it is, in words."),
    field("began_at_ms", "integer", "Of a tenant: since when, in milliseconds since 1970."),
];

const UPGRADE: &[Field] = &[
    field("cluster", "integer", "The version of formats and messages that the cluster uses."),
    field("possible", "integer", "The newest one that every node speaks."),
    field("nodes", "array", "What each node speaks."),
];

const CLOCK: &[Field] = &[
    field("now_ms", "integer", "The time that the clock shows, in milliseconds since 1970."),
    field("certain_ms", "integer", "What expired before this is removed."),
    field(
        "is_believed",
        "boolean",
        "Whether the clock may be right. If not, what expired by it stays until a time server, other machines or an operator \
         confirm it.",
    ),
];

const STATUS: &[Field] = &[
    field("status", "string", "healthy, degraded or unhealthy, as in GET /health."),
    field("problems", "array", "A sentence for each thing that is not as it should be."),
    field(
        "drives_may_be_lost_now",
        "integer",
        "How many more drives may be lost without losing anything.",
    ),
    field("nodes", "array", "As GET /v1/nodes."),
    field("drives", "array", "As GET /v1/drives."),
    field(
        "draining",
        "array",
        "The drives that are being emptied: `drive`, `left_bytes` and `time_left_ms`, each null while it is not known.",
    ),
    field(
        "work",
        "array",
        "What repair, rebalance and the others are doing, how far, and how long still.",
    ),
];

/// All of them, as they are listed.
pub(crate) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        method: "GET",
        path: "/v1/status",
        about: "How the whole cluster is, and what is being done about it.",
        fields: &[],
        answer: Answer::One(STATUS),
        ask: |_| Ok(Ask::Status),
    },
    Endpoint {
        method: "GET",
        path: "/v1/nodes",
        about: "The machines of the cluster.",
        fields: &[],
        answer: Answer::List(NODE),
        ask: |_| Ok(Ask::Nodes),
    },
    Endpoint {
        method: "GET",
        path: "/v1/nodes/{id}",
        about: "One machine, with its drives.",
        fields: &[],
        answer: Answer::One(NODE),
        ask: |given| Ok(Ask::ShowNode { id: given.id()? }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/nodes/{id}/enable",
        about: "Lets a machine serve (again).",
        fields: &[],
        answer: Answer::One(NODE),
        ask: |given| given.node(Wanted::Enable),
    },
    Endpoint {
        method: "POST",
        path: "/v1/nodes/{id}/drain",
        about: "Moves all data of a machine to the others. It goes on serving meanwhile.",
        fields: &[],
        answer: Answer::One(NODE),
        ask: |given| given.node(Wanted::Drain),
    },
    Endpoint {
        method: "POST",
        path: "/v1/nodes/{id}/disable",
        about: "Sends nothing new to a machine that is worked on, and leaves what it has where it is.",
        fields: &[],
        answer: Answer::One(NODE),
        ask: |given| given.node(Wanted::Disable),
    },
    Endpoint {
        method: "POST",
        path: "/v1/nodes/{id}/ban",
        about: "Shuts a machine out; its data is made again on the others.",
        fields: &[],
        answer: Answer::One(NODE),
        ask: |given| given.node(Wanted::Ban),
    },
    Endpoint {
        method: "POST",
        path: "/v1/nodes/{id}/remove",
        about: "Takes a machine out of the cluster for ever. Refused while its drives have data.",
        fields: FORCED,
        answer: Answer::One(NODE),
        ask: |given| given.node(Wanted::Remove { forced: given.flag("forced")? }),
    },
    Endpoint {
        method: "GET",
        path: "/v1/drives",
        about: "All drives of the cluster.",
        fields: &[],
        answer: Answer::List(DRIVE),
        ask: |_| Ok(Ask::Drives),
    },
    Endpoint {
        method: "POST",
        path: "/v1/drives",
        about: "Makes an empty directory of the machine that is asked a drive.",
        fields: &[field("path", "string", "The directory; absolute.")],
        answer: Answer::One(DRIVE),
        ask: |given| Ok(Ask::AddDrive { path: given.text("path")?.ok_or("`path` is missing")? }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/drives/{id}/enable",
        about: "Lets a drive take new data (again).",
        fields: &[],
        answer: Answer::One(DRIVE),
        ask: |given| given.drive(Wanted::Enable),
    },
    Endpoint {
        method: "POST",
        path: "/v1/drives/{id}/drain",
        about: "Moves all data of a drive to the others.",
        fields: &[],
        answer: Answer::One(DRIVE),
        ask: |given| given.drive(Wanted::Drain),
    },
    Endpoint {
        method: "POST",
        path: "/v1/drives/{id}/disable",
        about: "Sends nothing new to a drive that is worked on, and leaves what it has where it is.",
        fields: &[],
        answer: Answer::One(DRIVE),
        ask: |given| given.drive(Wanted::Disable),
    },
    Endpoint {
        method: "POST",
        path: "/v1/drives/{id}/remove",
        about: "Takes a drive out of the cluster. Refused while it has data.",
        fields: FORCED,
        answer: Answer::One(DRIVE),
        ask: |given| given.drive(Wanted::Remove { forced: given.flag("forced")? }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/drives/{id}/replace",
        about: "Makes a lost drive of the machine that is asked anew, in the empty place where it was.",
        fields: &[],
        answer: Answer::One(DRIVE),
        ask: |given| Ok(Ask::ReplaceDrive { id: given.id()? }),
    },
    Endpoint {
        method: "GET",
        path: "/v1/tokens",
        about: "The tokens by which machines join, and who did.",
        fields: &[],
        answer: Answer::List(TOKEN),
        ask: |_| Ok(Ask::Tokens),
    },
    Endpoint {
        method: "POST",
        path: "/v1/tokens",
        about: "Makes a token by which one machine can join. It is shown now or never.",
        fields: &[
            field("valid_s", "integer", "For how many seconds; an hour when it is left out."),
            field("label", "string", "What it is for, in a word."),
        ],
        answer: Answer::One(&[
            field("id", "string", "Its name."),
            field("token", "string", "The token: treat it as a password."),
        ]),
        ask: |given| {
            let valid_s = given.number("valid_s")?.unwrap_or(3600);
            Ok(Ask::CreateToken { valid_s, label: given.text("label")?.unwrap_or_default() })
        },
    },
    Endpoint {
        method: "DELETE",
        path: "/v1/tokens/{id}",
        about: "Makes a token worthless.",
        fields: &[],
        answer: Answer::One(&[field("revoked", "string", "Its name.")]),
        ask: |given| Ok(Ask::RevokeToken { id: given.id()? }),
    },
    Endpoint {
        method: "GET",
        path: "/v1/classes",
        about: "The storage classes, and how their objects are cut.",
        fields: &[],
        answer: Answer::List(CLASS),
        ask: |_| Ok(Ask::Classes),
    },
    Endpoint {
        method: "POST",
        path: "/v1/classes/{id}",
        about: "Makes a storage class, or changes how its new objects are cut.",
        fields: &[field("geometry", "string", "Data and parity shards: 4+2.")],
        answer: Answer::List(CLASS),
        ask: |given| {
            let geometry = given.text("geometry")?.ok_or("`geometry` is missing")?;
            Ok(Ask::SetClass { name: given.id()?, geometry })
        },
    },
    Endpoint {
        method: "DELETE",
        path: "/v1/classes/{id}",
        about: "Removes a storage class. Refused while it is that of a bucket. Its objects stay as they are.",
        fields: &[],
        answer: Answer::List(CLASS),
        ask: |given| Ok(Ask::RemoveClass { name: given.id()? }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/buckets/{id}/class",
        about: "Chooses the storage class of a bucket's new objects whose requests name none.",
        fields: &[field("class", "string", "Its name.")],
        answer: Answer::One(&[
            field("bucket", "string", "Its name."),
            field("class", "string", "What its objects have from now on."),
        ]),
        ask: |given| {
            let class = given.text("class")?.ok_or("`class` is missing")?;
            Ok(Ask::SetBucketClass { bucket: given.id()?, class })
        },
    },
    Endpoint {
        method: "GET",
        path: "/v1/tenants",
        about: "The tenants: accounts that have buckets and tables of their own.",
        fields: &[],
        answer: Answer::List(TENANT),
        ask: |_| Ok(Ask::Tenants),
    },
    Endpoint {
        method: "GET",
        path: "/v1/tenants/{id}",
        about: "One tenant, by its number or its name.",
        fields: &[],
        answer: Answer::One(TENANT),
        ask: |given| Ok(Ask::ShowTenant { tenant: given.id()? }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/tenants/{id}",
        about: "Makes a tenant, with this name or this number.",
        fields: &[],
        answer: Answer::One(TENANT),
        ask: |given| Ok(Ask::CreateTenant { tenant: given.id()? }),
    },
    Endpoint {
        method: "DELETE",
        path: "/v1/tenants/{id}",
        about: "Removes a tenant. Refused while it has buckets, tables or access keys.",
        fields: &[],
        answer: Answer::One(TENANT),
        ask: |given| Ok(Ask::RemoveTenant { tenant: given.id()? }),
    },
    Endpoint {
        method: "GET",
        path: "/v1/keys",
        about: "The access keys that were made here or with undercroft key create. Those of a file of keys are not listed.",
        fields: &[field("tenant", "string", "Only those of this tenant.")],
        answer: Answer::List(KEY),
        ask: |given| Ok(Ask::Keys { tenant: given.text("tenant")? }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/keys",
        about: "Makes an access key, and its tenant if there is none. Its secrets are shown now or never.",
        fields: &[
            field("tenant", "string", "By its number or its name."),
            field("label", "string", "What it is for, in a word."),
        ],
        answer: Answer::One(&[
            field("access_key_id", "string", "Its public part."),
            field("secret_access_key", "string", "For signing requests."),
            field("bearer_token", "string", "For the plain API of tables: Authorization: Bearer."),
            field("tenant", "string", "The account that it acts for."),
        ]),
        ask: |given| {
            let tenant = given.text("tenant")?.ok_or("`tenant` is missing")?;
            Ok(Ask::CreateKey { tenant, label: given.text("label")?.unwrap_or_default() })
        },
    },
    Endpoint {
        method: "POST",
        path: "/v1/keys/{id}/disable",
        about: "Lets an access key be used no more, until it is enabled.",
        fields: &[],
        answer: Answer::List(KEY),
        ask: |given| Ok(Ask::SwitchKey { id: given.id()?, is_disabled: true }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/keys/{id}/enable",
        about: "Lets an access key be used (again).",
        fields: &[],
        answer: Answer::List(KEY),
        ask: |given| Ok(Ask::SwitchKey { id: given.id()?, is_disabled: false }),
    },
    Endpoint {
        method: "DELETE",
        path: "/v1/keys/{id}",
        about: "Removes an access key for ever.",
        fields: &[],
        answer: Answer::List(KEY),
        ask: |given| Ok(Ask::RemoveKey { id: given.id()? }),
    },
    Endpoint {
        method: "GET",
        path: "/v1/rotations",
        about: "The keys that are being replaced, and how far that is. What is not listed is done.",
        fields: &[],
        answer: Answer::List(ROTATION),
        ask: |_| Ok(Ask::Rotations),
    },
    Endpoint {
        method: "POST",
        path: "/v1/rotations",
        about: "Replaces keys that tables and secrets are sealed under, while everything goes on. Takes one of the three.",
        fields: &[
            field("tenant", "string", "Those of this tenant's tables, by its number or its name."),
            field("all_tenants", "boolean", "Those of all tenants' tables."),
            field(
                "keyring",
                "boolean",
                "Those in keyring.json, and with them those of all tenants.",
            ),
        ],
        answer: Answer::List(ROTATION),
        ask: |given| {
            let (all, keyring) = (given.flag("all_tenants")?, given.flag("keyring")?);
            let whose = match (given.text("tenant")?, all, keyring) {
                (Some(tenant), false, false) => Whose::Tenant(tenant),
                (None, true, false) => Whose::AllTenants,
                (None, false, true) => Whose::Keyring,
                _ => return Err("say one of `tenant`, `all_tenants` and `keyring`".to_owned()),
            };
            Ok(Ask::Rotate { whose })
        },
    },
    Endpoint {
        method: "GET",
        path: "/v1/clock",
        about: "The clock of this machine.",
        fields: &[],
        answer: Answer::One(CLOCK),
        ask: |_| Ok(Ask::Clock { is_right: false }),
    },
    Endpoint {
        method: "POST",
        path: "/v1/clock/confirm",
        about: "Confirms the clock of this machine. Workers then remove what has expired by it.",
        fields: &[],
        answer: Answer::One(CLOCK),
        ask: |_| Ok(Ask::Clock { is_right: true }),
    },
    Endpoint {
        method: "GET",
        path: "/v1/upgrade",
        about: "Which version of formats and messages the nodes speak, and the cluster uses.",
        fields: &[],
        answer: Answer::One(UPGRADE),
        ask: |_| Ok(Ask::Upgrade),
    },
    Endpoint {
        method: "POST",
        path: "/v1/upgrade/finalize",
        about: "Lets the cluster use what only the newer release understands. There is no way back.",
        fields: &[],
        answer: Answer::One(UPGRADE),
        ask: |_| Ok(Ask::FinalizeUpgrade),
    },
];

/// What a request says.
struct Given {
    id: Option<String>,
    body: Map<String, Value>,
}

impl Given {
    fn new(id: Option<String>, body: &[u8], fields: &[Field]) -> Result<Self, String> {
        let body = match body.trim_ascii() {
            [] => Map::new(),
            text => match serde_json::from_slice(text) {
                Ok(Value::Object(body)) => body,
                _ => return Err("the body is no JSON object".to_owned()),
            },
        };
        let unknown = body.keys().find(|name| !fields.iter().any(|field| field.name == **name));
        match unknown {
            Some(name) => Err(format!("`{name}` is not known here; see GET /openapi.json")),
            None => Ok(Self { id, body }),
        }
    }

    fn id<T: FromStr<Err: std::fmt::Display>>(&self) -> Result<T, String> {
        let id = self.id.as_deref().unwrap_or_default();
        id.parse().map_err(|error: T::Err| error.to_string())
    }

    fn node(&self, order: Wanted) -> Result<Ask, String> {
        Ok(Ask::Node { id: self.id()?, order })
    }

    fn drive(&self, order: Wanted) -> Result<Ask, String> {
        Ok(Ask::Drive { id: self.id()?, order })
    }

    fn find<T>(&self, name: &str, read: fn(&Value) -> Option<T>) -> Result<Option<T>, String> {
        let Some(value) = self.body.get(name) else { return Ok(None) };
        read(value).map(Some).ok_or_else(|| format!("`{name}` is of the wrong kind"))
    }

    fn flag(&self, name: &str) -> Result<bool, String> {
        Ok(self.find(name, Value::as_bool)?.unwrap_or(false))
    }

    fn number(&self, name: &str) -> Result<Option<u64>, String> {
        self.find(name, Value::as_u64)
    }

    fn text(&self, name: &str) -> Result<Option<String>, String> {
        self.find(name, |value| value.as_str().map(str::to_owned))
    }
}

/// A router with all of them.
pub(crate) fn router(operator: &Arc<dyn Operator>) -> Router {
    let mut router = Router::new();
    for endpoint in ENDPOINTS {
        let operator = operator.clone();
        let handler = async move |params: RawPathParams, headers: HeaderMap, body: Bytes| {
            let id = params.iter().next().map(|(_, id)| id.to_owned());
            answer(&*operator, endpoint, id, &headers, &body).await
        };
        let method = match endpoint.method {
            "GET" => MethodFilter::GET,
            "DELETE" => MethodFilter::DELETE,
            _ => MethodFilter::POST,
        };
        router = router.route(endpoint.path, on(method, handler));
    }
    router.layer(DefaultBodyLimit::max(BODY_MAX_BYTES))
}

async fn answer(
    operator: &dyn Operator,
    endpoint: &Endpoint,
    id: Option<String>,
    headers: &HeaderMap,
    body: &[u8],
) -> Response {
    let token = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token = token.and_then(|value| value.strip_prefix("Bearer "));
    if !token.is_some_and(|token| operator.admits(token)) {
        let message = "show the operators' token: Authorization: Bearer TOKEN (admin.token in the metadata directory)";
        return refuse(StatusCode::UNAUTHORIZED, "unauthorized", message);
    }
    let ask = Given::new(id, body, endpoint.fields).and_then(|given| (endpoint.ask)(&given));
    let ask = match ask {
        Ok(ask) => ask,
        Err(message) => return refuse(StatusCode::BAD_REQUEST, "invalid", &message),
    };
    match operator.carry_out(ask).await {
        Ok(done) => json_response(StatusCode::OK, &done),
        Err(refused) => {
            let (code, error) = code_of(refused.kind);
            refuse(code, error, &refused.message)
        }
    }
}

fn refuse(code: StatusCode, error: &str, message: &str) -> Response {
    json_response(code, &json!({ "error": error, "message": message }))
}

/// The HTTP status and the error code of an error kind.
pub fn code_of(kind: ErrorKind) -> (StatusCode, &'static str) {
    match kind {
        ErrorKind::Invalid => (StatusCode::BAD_REQUEST, "invalid"),
        ErrorKind::NotFound => (StatusCode::NOT_FOUND, "not_found"),
        ErrorKind::Conflict => (StatusCode::CONFLICT, "conflict"),
        ErrorKind::Denied => (StatusCode::FORBIDDEN, "denied"),
        ErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        ErrorKind::Full => (StatusCode::INSUFFICIENT_STORAGE, "full"),
        ErrorKind::Unknown => (StatusCode::SERVICE_UNAVAILABLE, "unknown"),
        ErrorKind::NotImplemented => (StatusCode::NOT_IMPLEMENTED, "not_implemented"),
        ErrorKind::Corrupt | ErrorKind::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
    }
}

/// The document that describes the API to programs (<https://spec.openapis.org/oas/v3.1.0>).
pub(crate) fn openapi(version: &str) -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for endpoint in ENDPOINTS {
        let methods = paths.entry(endpoint.path).or_insert_with(|| json!({}));
        methods[endpoint.method.to_ascii_lowercase()] = operation(endpoint);
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Undercroft, for operators", "version": version },
        "paths": paths,
        "security": [{ "token": [] }],
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "schemas": { "Error": object(&[
                field("error", "string", "What kind of error it is, in a word."),
                field("message", "string", "What happened, what was kept and what to do."),
            ]) },
        },
    })
}

fn operation(endpoint: &Endpoint) -> Value {
    let schema = match &endpoint.answer {
        Answer::One(fields) => object(fields),
        Answer::List(fields) => json!({ "type": "array", "items": object(fields) }),
    };
    let error = json!({ "$ref": "#/components/schemas/Error" });
    let body = |schema: &Value| json!({ "application/json": { "schema": schema } });
    let mut operation = json!({
        "summary": endpoint.about,
        "responses": {
            "200": { "description": "Done.", "content": body(&schema) },
            "default": { "description": "Not done.", "content": body(&error) },
        },
    });
    if endpoint.path.contains("{id}") {
        let schema = json!({ "type": "string" });
        operation["parameters"] =
            json!([{ "name": "id", "in": "path", "required": true, "schema": schema }]);
    }
    if !endpoint.fields.is_empty() {
        operation["requestBody"] = json!({ "content": body(&object(endpoint.fields)) });
    }
    operation
}

fn object(fields: &[Field]) -> Value {
    let property = |field: &Field| {
        (field.name.to_owned(), json!({ "type": field.kind, "description": field.about }))
    };
    let properties: Map<String, Value> = fields.iter().map(property).collect();
    json!({ "type": "object", "properties": properties })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_is_read_strictly() {
        let ask = |method: &str, path: &str, id: &str, body: &str| {
            let endpoint = ENDPOINTS.iter().find(|e| (e.method, e.path) == (method, path));
            let endpoint = endpoint.expect("an endpoint");
            let given = Given::new(Some(id.to_owned()), body.as_bytes(), endpoint.fields)?;
            (endpoint.ask)(&given)
        };
        let (id, node) = ("000000000000000a", types::NodeId::new(10));
        let remove = "/v1/nodes/{id}/remove";
        let forced = |forced| Ask::Node { id: node, order: Wanted::Remove { forced } };
        assert_eq!(ask("POST", remove, id, ""), Ok(forced(false)));
        assert_eq!(ask("POST", remove, id, r#"{"forced": true}"#), Ok(forced(true)));
        for (id, body) in
            [("10", ""), (id, "true"), (id, r#"{"force": true}"#), (id, r#"{"forced": "yes"}"#)]
        {
            assert!(ask("POST", remove, id, body).is_err(), "{id} {body}");
        }
        let token = Ask::CreateToken { valid_s: 3600, label: String::new() };
        assert_eq!(ask("POST", "/v1/tokens", "", "{}"), Ok(token));
        assert!(ask("POST", "/v1/drives", "", "").is_err());
        let rotate = |body| ask("POST", "/v1/rotations", "", body);
        let whose = |whose| Ok(Ask::Rotate { whose });
        assert_eq!(rotate(r#"{"tenant": "acme"}"#), whose(Whose::Tenant("acme".to_owned())));
        assert_eq!(rotate(r#"{"all_tenants": true}"#), whose(Whose::AllTenants));
        assert_eq!(rotate(r#"{"keyring": true}"#), whose(Whose::Keyring));
        for wrong in ["", r#"{"tenant": "acme", "keyring": true}"#, r#"{"keyring": false}"#] {
            assert!(rotate(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_document_has_every_endpoint() {
        let document = openapi("1");
        for endpoint in ENDPOINTS {
            let operation = &document["paths"][endpoint.path][endpoint.method.to_ascii_lowercase()];
            assert_eq!(operation["summary"], endpoint.about);
            assert_eq!(operation["parameters"].is_array(), endpoint.path.contains("{id}"));
        }
        let states = document["paths"]["/v1/drives"]["get"]["responses"]["200"].to_string();
        assert!(states.contains("capacity_bytes"));
    }
}
