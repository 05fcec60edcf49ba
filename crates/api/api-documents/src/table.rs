//! `/v1/tenant/{tenant}/table` and `/v1/tenant/{tenant}/table/{table}`.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::{Value as Json, json};
use tables::access::TableAccess;
use tables::definition::KeyKind;
use tables::engine::Description;
use tables::settings::Settings;
use tables::spec::{KeyRole, TableSpec};
use tenancy::{Principal, Requester};
use types::{AccountId, TableName};

use crate::problem::{Problem, wrong_method};
use crate::reply::{Response, reply_json};
use crate::request::{Given, Place, decode, table_name};
use crate::service::Shared;

/// How long a request may wait for indexes to be filled, and how often it checks.
const READY_WAIT: Duration = Duration::from_secs(30);
const READY_LOOK: Duration = Duration::from_millis(100);
/// The key attribute of the tables that this face creates.
const ID: &str = "_id";

impl Shared {
    /// A page of the tenant's tables.
    pub(crate) async fn list_tables(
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
        let limit = given.limit()?;
        let keys = &front::client_keys(given.headers);
        let requester = Requester { keys, ..Requester::new(principal, &given.context) };
        let proof = self.config.gate.authorize_request(requester, principal.account).await?;
        let listed = self.config.engine.list_tables(proof, after.as_ref(), limit).await;
        let (names, has_more) = listed?;
        let rid = |name: &TableName| json!({ "name": name.as_str(), "rid": self.rid(principal.account, name) });
        let next = names.last().filter(|_| has_more).map(|name| name.as_str());
        let tables: Vec<Json> = names.iter().map(rid).collect();
        Ok(reply_json(StatusCode::OK, &json!({ "tables": tables, "next": next })))
    }

    /// Describes, creates or deletes a table.
    pub(crate) async fn table(
        &self,
        principal: Principal,
        table: &str,
        method: &Method,
        given: &Given<'_>,
    ) -> Result<Response, Problem> {
        let place = Place::new(principal, table, given)?;
        let engine = &self.config.engine;
        let (status, description) = match *method {
            Method::GET => (StatusCode::OK, self.describe(&place, given.query("wait")).await?),
            Method::PUT => {
                let asked = asked(given.body)?;
                let access = TableAccess { is_creation: true, ..TableAccess::default() };
                let proof = self.may_access(&place, &access).await?;
                let made = engine.create_table(proof, &asked, Settings::default(), None).await?;
                (StatusCode::CREATED, made)
            }
            Method::DELETE => (StatusCode::OK, engine.delete_table(self.may(&place).await?).await?),
            _ => return Err(wrong_method(method)),
        };
        Ok(reply_json(status, &self.shown(place.principal.account, &description)))
    }

    async fn describe(&self, place: &Place, wait: Option<&str>) -> Result<Description, Problem> {
        let clock = &self.config.runtime.clock;
        let end = clock.monotonic() + READY_WAIT;
        loop {
            let description = self.config.engine.describe_table(self.may(place).await?).await?;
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

/// Whether all indexes are filled.
fn is_ready(of: &Description) -> bool {
    of.table.definition.indexes().all(|index| !index.is_filling)
}

/// Reads the specification of a new table.
fn asked(body: &[u8]) -> Result<TableSpec, Problem> {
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
    Ok(TableSpec {
        attributes: vec![(ID.to_owned(), kind)],
        keys: vec![(ID.to_owned(), KeyRole::Partition)],
        ..TableSpec::default()
    })
}
