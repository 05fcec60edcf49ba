//! The plain API of tables: JSON documents under ids, `/v1/tenant/{tenant}/table/{table}/id/{id}`. It is a thin face over the engine that
//! DynamoDB's API has, too: each reads what the other has written.
//!
//! A request shows a token, or is signed as one for DynamoDB. What is done to tables needs a proof of `tenancy`, as everywhere; tenants are made
//! and removed by operators, through [`Operator`].

mod document;
mod entries;
mod routes;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use bytes::Bytes;
use front::signature::{Claim, Scope, SigningKeys};
use front::{BodyError, Budget, Reply, Share, receive};
use futures::future::BoxFuture;
use http_body::Body as HttpBody;
use runtime::Runtime;
use serde_json::{Value as Json, json};
use tables::asked::{Asked, KeyRole};
use tables::definition::KeyKind;
use tables::engine::{Description, Engine};
use tables::settings::Settings;
use tables::{CreateError, DeleteError, Failure, ReadError, WriteError};
use tenancy::account::Tenant;
use tenancy::action::Action;
use tenancy::{Authorized, Credentials, Gate, Principal, Refusal, TableRef};
use tokio::sync::Semaphore;
use types::{AccountId, TableName};

use api_admin::code_of;
use api_admin::{Ask, Operator};
use entries::{Act, Place};

/// Longest body: an item has at most 400 KB, and JSON may take six bytes for one.
const BODY_MAX_BYTES: usize = 3 << 20;
const BODY_WAIT: Duration = Duration::from_secs(60);
/// Memory for bodies that arrive, and how long a request waits for some.
const MEMORY_BYTES: usize = 128 << 20;
const MEMORY_WAIT: Duration = Duration::from_secs(10);
/// Writes under way that were answered already. When there are more, they are answered when they are durable.
const ASYNC_MAX: usize = 1024;
const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1000;
/// How long a request may wait for indexes to be filled, and how often it is looked.
const READY_WAIT: Duration = Duration::from_secs(30);
const READY_LOOK: Duration = Duration::from_millis(100);
/// The key of tables that are made here.
const ID: &str = "_id";
const SERVICE: &str = "dynamodb";

/// What the face is made of.
pub struct TablesConfig {
    /// Where the tables are.
    pub engine: Engine,
    /// Who may do what.
    pub gate: Gate,
    /// The access keys that may be used.
    pub credentials: Credentials,
    /// Makes and removes tenants.
    pub operator: Arc<dyn Operator>,
    /// The region that requests must be signed for, and the place in resource ids.
    pub region: String,
    /// The service in resource ids: `rid:SERVICE:tenant:region:table:name`.
    pub rid_service: String,
    /// Clock.
    pub runtime: Runtime,
    /// Of the program.
    pub version: &'static str,
}

/// Answers requests. A clone is another handle of the same.
#[derive(Clone)]
pub struct TablesFace(Arc<Face>);

struct Face {
    config: TablesConfig,
    memory: Budget,
    unfinished: Arc<Semaphore>,
    signing_keys: SigningKeys,
}

/// What a request says beside its path.
struct Given<'a> {
    query: &'a str,
    headers: &'a HeaderMap,
    body: &'a [u8],
}

/// Who asks.
enum Caller {
    Tenant(Principal),
    Operator,
}

/// Why something was not done.
#[derive(Debug)]
struct Problem {
    status: StatusCode,
    error: &'static str,
    message: String,
}

impl TablesFace {
    /// Over that configuration.
    pub fn new(config: TablesConfig) -> Self {
        let memory = Budget::new(MEMORY_BYTES, config.runtime.clock.clone(), MEMORY_WAIT);
        let unfinished = Arc::new(Semaphore::new(ASYNC_MAX));
        let signing_keys = SigningKeys::default();
        Self(Arc::new(Face { config, memory, unfinished, signing_keys }))
    }

    /// Answers one request. Never fails: what goes wrong is a reply, too.
    pub async fn handle<B>(&self, request: Request<B>) -> Response
    where
        B: HttpBody<Data = Bytes> + Send,
    {
        let (head, body) = request.into_parts();
        let begun = self.0.config.runtime.clock.monotonic();
        let response = self.answer(&head, body).await.unwrap_or_else(Problem::reply);
        let ms = (self.0.config.runtime.clock.monotonic() - begun).as_secs_f64() * 1000.0;
        let (method, path, status) = (&head.method, head.uri.path(), response.status().as_u16());
        tracing::info!(target: "api_http::access", %method, path, status, ms);
        response
    }

    async fn answer<B>(&self, head: &Parts, body: B) -> Result<Response, Problem>
    where
        B: HttpBody<Data = Bytes> + Send,
    {
        let face = &self.0;
        match (&head.method, head.uri.path()) {
            (&Method::GET, "/") => {
                return Ok(Html(routes::page(face.config.version)).into_response());
            }
            (&Method::GET, "/openapi.json") => {
                return Ok(reply_json(StatusCode::OK, &routes::openapi(face.config.version)));
            }
            _ => {}
        }
        let (caller, body, held) = face.receive(head, body).await?;
        self.route(head, caller, body, held).await
    }

    /// Boxed, so that all behind it is compiled once, here, and not wherever a request may come from.
    fn route<'a>(
        &'a self,
        head: &'a Parts,
        caller: Caller,
        body: Bytes,
        held: Share,
    ) -> BoxFuture<'a, Result<Response, Problem>> {
        Box::pin(self.find_route(head, caller, body, held))
    }

    async fn find_route(
        &self,
        head: &Parts,
        caller: Caller,
        body: Bytes,
        held: Share,
    ) -> Result<Response, Problem> {
        let face = &self.0;
        let segments = head.uri.path().split('/').skip(1).map(decode);
        let segments: Vec<String> = segments.collect::<Result<_, _>>()?;
        let query = head.uri.query().unwrap_or_default();
        let given = Given { query, headers: &head.headers, body: &body };
        let names: Vec<&str> = segments.iter().map(String::as_str).collect();
        match names.as_slice() {
            ["v1", "tenant"] => face.tenants(&caller, &head.method, None).await,
            ["v1", "tenant", tenant] => face.tenants(&caller, &head.method, Some(tenant)).await,
            ["v1", "tenant", tenant, "table", rest @ ..] => {
                let principal = face.principal(caller, tenant).await?;
                match rest {
                    [] => face.list_tables(&principal, &head.method, &given).await,
                    [table] => face.table(principal, table, &head.method, &given).await,
                    [table, "id", id @ ..] => {
                        let place = Place { principal, table: table_name(table)? };
                        let id: Vec<String> = id.iter().map(|&part| part.to_owned()).collect();
                        self.entry(place, id, &head.method, &given, (body.clone(), held)).await
                    }
                    _ => Err(unknown(head)),
                }
            }
            _ => Err(unknown(head)),
        }
    }

    async fn entry(
        &self,
        place: Place,
        id: Vec<String>,
        method: &Method,
        given: &Given<'_>,
        (body, held): (Bytes, Share),
    ) -> Result<Response, Problem> {
        let act = match *method {
            Method::GET | Method::HEAD if id.is_empty() => {
                return self.0.list_entries(&place, given).await;
            }
            Method::GET | Method::HEAD => {
                return self.0.read_entry(&place, &id, given.headers).await;
            }
            Method::PUT if !id.is_empty() => Act::Put,
            Method::POST if !id.is_empty() => Act::Merge,
            Method::DELETE if !id.is_empty() => Act::Delete,
            _ => return Err(wrong_method(method)),
        };
        let is_async = match given.query("durability") {
            None => false,
            Some("async") => true,
            Some(_) => return Err(Problem::invalid("durability is async, or left out")),
        };
        let is_conditional = [header::IF_MATCH, header::IF_NONE_MATCH];
        if is_async && is_conditional.iter().any(|name| given.headers.contains_key(name)) {
            return Err(Problem::invalid(
                "a write that is answered before it is made cannot be conditional",
            ));
        }
        let unfinished = is_async.then(|| self.0.unfinished.clone().try_acquire_owned().ok());
        match unfinished.flatten() {
            Some(permit) => {
                let (face, headers) = (self.0.clone(), given.headers.clone());
                // What can be told now is told now.
                face.config.engine.known_table(face.may(&place)).await?;
                if act != Act::Delete {
                    document::parse(&body).map_err(|error| Problem::invalid(&error.to_string()))?;
                }
                tokio::spawn(async move {
                    let given = Given { query: "", headers: &headers, body: &body };
                    if let Err(problem) = face.write_entry(&place, &id, act, &given).await {
                        let (table, message) = (&place.table, problem.message);
                        tracing::warn!(%table, message, "a write was not done that was answered before");
                    }
                    drop((permit, held));
                });
                Ok(reply(StatusCode::ACCEPTED, None))
            }
            None => self.0.write_entry(&place, &id, act, given).await,
        }
    }
}

impl Face {
    /// Who asks, and the body. Nothing is read for a stranger.
    async fn receive<B>(&self, head: &Parts, body: B) -> Result<(Caller, Bytes, Share), Problem>
    where
        B: HttpBody<Data = Bytes> + Send,
    {
        let config = &self.config;
        let given = head.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let bearer = given.and_then(|given| given.strip_prefix("Bearer "));
        let receive = async || {
            let received = receive(body, BODY_MAX_BYTES, BODY_WAIT, &self.memory).await;
            received.map_err(Problem::from)
        };
        if let Some(token) = bearer {
            let caller = match config.credentials.find_token(token) {
                Some(key) => Caller::Tenant(key.principal()),
                None if config.operator.admits(token) => Caller::Operator,
                None => return Err(Problem::stranger("nobody knows this token")),
            };
            let (body, held) = receive().await?;
            return Ok((caller, body, held));
        }
        let (scope, now) =
            (Scope { region: &config.region, service: SERVICE }, config.runtime.clock.now());
        let unsigned = |error: front::signature::SignatureError| {
            Problem::stranger(&format!("{error} (or show a token: Authorization: Bearer TOKEN)"))
        };
        let claim = Claim::read(&head.headers, scope, now).map_err(unsigned)?;
        let key = config.credentials.find(claim.access_key());
        let key = key.ok_or_else(|| Problem::stranger("nobody knows this access key"))?;
        let (body, held) = receive().await?;
        claim.verify(head, &body, &key.secret, &self.signing_keys).map_err(unsigned)?;
        Ok((Caller::Tenant(key.principal()), body, held))
    }

    /// The caller, if it is this tenant.
    async fn principal(&self, caller: Caller, tenant: &str) -> Result<Principal, Problem> {
        let Caller::Tenant(principal) = caller else {
            let message = "operators make and remove tenants; what a tenant has is its own";
            return Err(Problem::new(StatusCode::FORBIDDEN, "denied", message.to_owned()));
        };
        let tenant: Tenant =
            tenant.parse().map_err(|error| Problem::invalid(&format!("{error}")))?;
        match self.config.gate.is_tenant(&principal, &tenant).await {
            Ok(()) => Ok(principal),
            Err(Refusal::Kv(error)) => Err(Failure::from(error).into()),
            Err(refusal) => Err(Problem::new(StatusCode::FORBIDDEN, "denied", refusal.to_string())),
        }
    }

    async fn tenants(
        &self,
        caller: &Caller,
        method: &Method,
        tenant: Option<&str>,
    ) -> Result<Response, Problem> {
        let given = tenant.map(str::to_owned);
        let ask = match (caller, method, given) {
            (Caller::Operator, &Method::GET, None) => Ask::Tenants,
            (Caller::Operator, &Method::GET, Some(tenant)) => Ask::ShowTenant { tenant },
            (Caller::Operator, &Method::PUT, Some(tenant)) => Ask::CreateTenant { tenant },
            (Caller::Operator, &Method::DELETE, Some(tenant)) => Ask::RemoveTenant { tenant },
            (Caller::Tenant(principal), &Method::GET, tenant) => {
                let account = principal.account.to_string();
                if let Some(tenant) = &tenant {
                    self.principal(Caller::Tenant(principal.clone()), tenant).await?;
                }
                let own = self.carry_out(Ask::ShowTenant { tenant: account }).await?;
                let shown = if tenant.is_some() { own } else { json!([own]) };
                return Ok(reply_json(StatusCode::OK, &shown));
            }
            (Caller::Tenant(_), &Method::PUT | &Method::DELETE, Some(_)) => {
                let message = "only operators make and remove tenants".to_owned();
                return Err(Problem::new(StatusCode::FORBIDDEN, "denied", message));
            }
            _ => return Err(wrong_method(method)),
        };
        let is_new = matches!(ask, Ask::CreateTenant { .. });
        let done = self.carry_out(ask).await?;
        Ok(reply_json(if is_new { StatusCode::CREATED } else { StatusCode::OK }, &done))
    }

    async fn carry_out(&self, ask: Ask) -> Result<Json, Problem> {
        self.config.operator.carry_out(ask).await.map_err(|refused| {
            let (status, error) = code_of(refused.kind);
            Problem::new(status, error, refused.message)
        })
    }

    /// That the caller may do `A` to the table.
    fn may<A: Action<Resource = TableRef>>(&self, place: &Place) -> Authorized<A> {
        self.config.gate.table(&place.principal, place.table.clone())
    }

    async fn list_tables(
        &self,
        principal: &Principal,
        method: &Method,
        given: &Given<'_>,
    ) -> Result<Response, Problem> {
        if method != Method::GET {
            return Err(wrong_method(method));
        }
        let after = given.query("after").map(decode).transpose()?;
        let after = after.map(|after| table_name(&after)).transpose()?;
        let limit = given.limit(PAGE_DEFAULT, PAGE_MAX)?;
        let proof = self.config.gate.own_account(principal);
        let listed = self.config.engine.list_tables(proof, after.as_ref(), limit).await;
        let (names, has_more) = listed?;
        let rid = |name: &TableName| json!({ "name": name.as_str(), "rid": self.rid(principal.account, name) });
        let next = names.last().filter(|_| has_more).map(|name| name.as_str());
        let tables: Vec<Json> = names.iter().map(rid).collect();
        Ok(reply_json(StatusCode::OK, &json!({ "tables": tables, "next": next })))
    }

    async fn table(
        &self,
        principal: Principal,
        table: &str,
        method: &Method,
        given: &Given<'_>,
    ) -> Result<Response, Problem> {
        let place = Place { principal, table: table_name(table)? };
        let engine = &self.config.engine;
        let (status, description) = match *method {
            Method::GET => (StatusCode::OK, self.describe(&place, given.query("wait")).await?),
            Method::PUT => {
                let asked = asked(given.body)?;
                let made = engine
                    .create_table(self.may(&place), &asked, Settings::default(), None)
                    .await?;
                (StatusCode::CREATED, made)
            }
            Method::DELETE => (StatusCode::OK, engine.delete_table(self.may(&place)).await?),
            _ => return Err(wrong_method(method)),
        };
        Ok(reply_json(status, &self.shown(place.principal.account, &description)))
    }

    async fn describe(&self, place: &Place, wait: Option<&str>) -> Result<Description, Problem> {
        let clock = &self.config.runtime.clock;
        let end = clock.monotonic() + READY_WAIT;
        loop {
            let description = self.config.engine.describe_table(self.may(place)).await?;
            match wait {
                None => return Ok(description),
                Some("ready") if is_ready(&description) || clock.monotonic() >= end => {
                    return Ok(description);
                }
                Some("ready") => clock.sleep(READY_LOOK).await,
                Some(_) => return Err(Problem::invalid("wait is ready, or left out")),
            }
        }
    }

    fn shown(&self, account: AccountId, of: &Description) -> Json {
        let keys = &of.table.definition.keys;
        let kind = |kind: KeyKind| match kind {
            KeyKind::String => "string",
            KeyKind::Number => "integer",
            KeyKind::Binary => "bytes",
        };
        let mut shown = json!({
            "rid": self.rid(account, &of.name),
            "name": of.name.as_str(),
            "version": of.version.0,
            "is_ready": is_ready(of),
            "quantity": of.items,
            "bytes": of.bytes,
            "created_at_ms": of.table.created_at_ms,
        });
        let members = [("id_type", "id_attribute"), ("sort_type", "sort_attribute")];
        for (key, (of_kind, of_name)) in keys.all().zip(members) {
            shown[of_kind] = kind(key.kind).into();
            shown[of_name] = key.name.clone().into();
        }
        shown
    }

    fn rid(&self, account: AccountId, table: &TableName) -> String {
        format!("rid:{}:{account}:{}:table:{table}", self.config.rid_service, self.config.region)
    }
}

/// Whether nothing of it is still being made.
fn is_ready(of: &Description) -> bool {
    of.table.definition.indexes().all(|index| !index.is_filling)
}

/// What a table is to be.
fn asked(body: &[u8]) -> Result<Asked, Problem> {
    let body: Json = match body.trim_ascii() {
        [] => json!({}),
        text => serde_json::from_slice(text)
            .map_err(|error| Problem::invalid(&format!("the body is no JSON: {error}")))?,
    };
    let fields = body.as_object().ok_or_else(|| Problem::invalid("the body is no JSON object"))?;
    if let Some(unknown) = fields.keys().find(|name| *name != "id_type") {
        return Err(Problem::invalid(&format!("`{unknown}` is not known here; see /openapi.json")));
    }
    let kind = match fields.get("id_type").map(|kind| kind.as_str().unwrap_or_default()) {
        None => KeyKind::String,
        Some(name) => match name.to_ascii_lowercase().as_str() {
            "string" => KeyKind::String,
            "integer" => KeyKind::Number,
            "bytes" => KeyKind::Binary,
            _ => return Err(Problem::invalid("`id_type` is string, integer or bytes")),
        },
    };
    Ok(Asked {
        attributes: vec![(ID.to_owned(), kind)],
        keys: vec![(ID.to_owned(), KeyRole::Partition)],
        ..Asked::default()
    })
}

fn table_name(text: &str) -> Result<TableName, Problem> {
    TableName::new(text).map_err(|_| {
        Problem::invalid(
            "a table has a name of 3 to 255 letters, digits, hyphens, dots and underscores",
        )
    })
}

impl Given<'_> {
    /// A parameter of the query, as it stands there.
    fn query(&self, name: &str) -> Option<&str> {
        let fields = self.query.split('&').filter_map(|field| field.split_once('='));
        fields.into_iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// How many are wanted at most.
    fn limit(&self, default: usize, most: usize) -> Result<usize, Problem> {
        let Some(text) = self.query("limit") else { return Ok(default) };
        let limit = text.parse().ok().filter(|limit| (1..=most).contains(limit));
        limit.ok_or_else(|| Problem::invalid(&format!("limit is a number from 1 to {most}")))
    }
}

impl Problem {
    fn new(status: StatusCode, error: &'static str, message: String) -> Self {
        Self { status, error, message }
    }

    fn invalid(message: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", message.to_owned())
    }

    fn stranger(message: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthorized", message.to_owned())
    }

    /// What is there is not what the client expects.
    fn changed() -> Self {
        let message =
            "what is there is not what If-Match or If-None-Match expect: nothing was written";
        Self::new(StatusCode::PRECONDITION_FAILED, "changed", message.to_owned())
    }

    fn contended() -> Self {
        Failure::Contended.into()
    }

    fn reply(self) -> Response {
        reply_json(self.status, &json!({ "error": self.error, "message": self.message }))
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        let (status, error) = match failure {
            Failure::Throttled(_) => (StatusCode::TOO_MANY_REQUESTS, "throttled"),
            _ => code_of(failure.kind()),
        };
        let message = match failure {
            Failure::NoTable => "there is no such table".to_owned(),
            other => other.to_string(),
        };
        Self::new(status, error, message)
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Self {
        let (status, code) = match error {
            BodyError::TooLong => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            BodyError::Broken => (StatusCode::BAD_REQUEST, "invalid"),
            BodyError::Late => (StatusCode::REQUEST_TIMEOUT, "late"),
            BodyError::Busy(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        };
        Self::new(status, code, error.to_string())
    }
}

impl From<CreateError> for Problem {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::Definition(_) => Self::invalid(&error.to_string()),
            CreateError::Exists(_) => {
                Self::new(StatusCode::CONFLICT, "conflict", error.to_string())
            }
            CreateError::Failure(failure) => failure.into(),
        }
    }
}

impl From<DeleteError> for Problem {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::Protected => {
                Self::new(StatusCode::CONFLICT, "conflict", error.to_string())
            }
            DeleteError::Failure(failure) => failure.into(),
        }
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Failure(failure) => failure.into(),
            other => Self::invalid(&other.to_string()),
        }
    }
}

impl From<WriteError> for Problem {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Failure(failure) => failure.into(),
            WriteError::Condition(_) => Self::changed(),
            WriteError::TooLarge => {
                let message = "the document is larger than 400 KB".to_owned();
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
            }
            other => Self::invalid(&other.to_string()),
        }
    }
}

fn unknown(head: &Parts) -> Problem {
    let message = format!("there is no {} {}; see GET /", head.method, head.uri.path());
    Problem::new(StatusCode::NOT_FOUND, "not_found", message)
}

fn wrong_method(method: &Method) -> Problem {
    let message = format!("{method} is not taken here; see GET /");
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message)
}

/// A reply without a body.
fn reply(status: StatusCode, tag: Option<&str>) -> Response {
    tagged(status.into_response(), tag)
}

/// The same reply with this ETag.
fn tagged(mut response: Response, tag: Option<&str>) -> Response {
    if let Some(tag) = tag.and_then(|tag| HeaderValue::from_str(tag).ok()) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}

/// A reply with a text of JSON, and the memory that was set aside for it.
fn reply_text(status: StatusCode, text: String, held: Share) -> Response {
    let kind = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    (status, kind, Body::new(Reply::new(text, held))).into_response()
}

fn reply_json(status: StatusCode, body: &Json) -> Response {
    reply_text(status, format!("{body}\n"), Share::default())
}

/// A part of a path, as it was before it was written there.
fn decode(text: &str) -> Result<String, Problem> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'%' => {
                let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
                let (high, low) = (digit(rest.next()), digit(rest.next()));
                let byte = high.zip(low).and_then(|(high, low)| u8::try_from(16 * high + low).ok());
                byte.ok_or_else(|| Problem::invalid("a % in the path has no two digits behind it"))?
            }
            byte => byte,
        });
    }
    String::from_utf8(bytes).map_err(|_| Problem::invalid("the path is no text"))
}

/// What [`decode`] gives back, for one part of a path.
fn encode(text: &str) -> String {
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
            char::from(byte).to_string()
        }
        byte => format!("%{byte:02X}"),
    };
    text.bytes().map(letter).collect()
}

#[cfg(test)]
mod tests;
