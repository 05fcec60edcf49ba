//! Entries of a table: documents under ids.

use std::convert::identity;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use front::BodyError;
use http::{HeaderMap, HeaderName, StatusCode, header};
use serde_json::json;
use tables::access::TableAccess;
use tables::definition::{KeyAttribute, KeyKind, Keys};
use tables::engine::{Selection, Written};
use tables::expression::{Condition, Path};
use tables::value::item_size;
use tables::{Item, ReadError, Value, WriteError};
use tenancy::TableRef;
use tenancy::action::{Action, DeleteItem, GetItem, PutItem};

use crate::document::{merge, of_item, parse, to_item, to_text};
use crate::problem::Problem;
use crate::reply::{Response, reply, reply_text, tagged};
use crate::request::{Given, Place, decode, encode};
use crate::service::Shared;

/// Bytes of JSON that a byte of an item comes to at most: a control character takes six.
const TEXT_FACTOR: usize = 6;
/// How often a document is read again because others changed it meanwhile.
const ATTEMPTS_MAX: u32 = 64;

/// What the client wants to be there before anything is written.
enum Wish {
    Anything,
    /// `If-None-Match: *`
    Nothing,
    /// `If-Match: *`
    Something,
    /// `If-Match`, with one of these ETags.
    OneOf(Vec<String>),
}

/// What a request does to a document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Act {
    Put,
    Merge,
    Delete,
}

/// What a write is based on.
struct Basis {
    keys: Arc<Keys>,
    key: Item,
    /// What was there, where that matters.
    before: Option<Item>,
    condition: Option<Condition>,
}

impl Basis {
    /// What is to be there, when this was sent.
    fn document(&self, act: Act, sent: &Value) -> Value {
        match act {
            Act::Put | Act::Delete => sent.clone(),
            Act::Merge => {
                merge(self.before.as_ref().map(|item| of_item(item, &self.keys)), sent.clone())
            }
        }
    }
}

impl Wish {
    fn read(headers: &HeaderMap) -> Result<Self, Problem> {
        let text = |name: HeaderName| {
            let values =
                headers.get_all(name).iter().map(|value| value.to_str().unwrap_or_default());
            let values: Vec<&str> = values.collect();
            (!values.is_empty()).then(|| values.join(","))
        };
        let (is, is_not) = (text(header::IF_MATCH), text(header::IF_NONE_MATCH));
        // One that is there and says nothing is a mistake, and not a wish for anything.
        match (is.as_deref().map(str::trim), is_not.as_deref().map(str::trim)) {
            (None, None) => Ok(Self::Anything),
            (None, Some("*")) => Ok(Self::Nothing),
            (Some("*"), None) => Ok(Self::Something),
            (Some(tags), None) if tags.contains('"') => {
                Ok(Self::OneOf(tags.split(',').map(|tag| tag.trim().to_owned()).collect()))
            }
            _ => Err(Problem::invalid(
                "a write takes If-Match with an ETag or *, or If-None-Match: *, and not both",
            )),
        }
    }
}

impl Shared {
    /// The document under an id.
    pub(super) async fn read_entry(
        &self,
        place: &Place,
        id: &[String],
        headers: &HeaderMap,
    ) -> Result<Response, Problem> {
        let (keys, item) = self.find(place, id).await?;
        let item = item.ok_or_else(|| no_entry(id))?;
        let held = self.memory_for(place).reserve(TEXT_FACTOR * item_size(&item)).await;
        let held = held.map_err(|busy| Problem::from(BodyError::from(busy)))?;
        let text = to_text(&of_item(&item, &keys));
        let tag = etag(&text);
        let known = headers.get_all(header::IF_NONE_MATCH).iter();
        let mut known =
            known.filter_map(|value| value.to_str().ok()).flat_map(|all| all.split(','));
        if known.any(|one| matches!(one.trim(), "*") || one.trim() == tag) {
            return Ok(reply(StatusCode::NOT_MODIFIED, Some(&tag)));
        }
        Ok(tagged(reply_text(StatusCode::OK, text, held), Some(&tag)))
    }

    /// Puts, changes or removes the document under an id.
    pub(super) async fn write_entry(
        &self,
        place: &Place,
        id: &[String],
        act: Act,
        given: &Given<'_>,
    ) -> Result<Response, Problem> {
        let wish = Wish::read(given.headers)?;
        let document = sent(act, given.body)?;
        for attempt in 0..ATTEMPTS_MAX {
            let basis = self.basis(place, id, act, &wish, attempt == 0).await?;
            let (key, condition) = (basis.key.clone(), basis.condition.clone());
            let engine = &self.config.engine;
            let written = match &document {
                None => {
                    let proof = self.may_access(place, &writing(&key)).await?;
                    engine.delete_item(proof, key, condition).await
                }
                Some(document) => {
                    let item = to_item(basis.document(act, document), &basis.keys, key);
                    let proof = self.may_access(place, &writing(&item)).await?;
                    engine.put_item(proof, item, condition).await
                }
            };
            match written {
                Ok(written) => return Ok(done(&written, &basis.keys, act)),
                // What the client wants is not so; or somebody was faster, and it is looked at again.
                Err(WriteError::Condition(now)) => match wish {
                    Wish::Nothing if now.is_some() => return Err(Problem::changed()),
                    Wish::Something if now.is_none() => return Err(Problem::changed()),
                    _ => {}
                },
                // By what the table was: it may be another one by now.
                Err(WriteError::Key(_)) if attempt == 0 => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(Problem::contended())
    }

    /// Reports the errors that need no write, a refusal among them, for a write that is answered before it is made.
    pub(super) async fn check_write(
        &self,
        place: &Place,
        id: &[String],
        act: Act,
        body: &[u8],
    ) -> Result<(), Problem> {
        let document = sent(act, body)?;
        let basis = self.basis(place, id, act, &Wish::Anything, true).await?;
        let Some(document) = document else {
            return self.may_access::<DeleteItem>(place, &writing(&basis.key)).await.map(drop);
        };
        let item = to_item(basis.document(act, &document), &basis.keys, basis.key.clone());
        self.may_access::<PutItem>(place, &writing(&item)).await.map(drop)
    }

    /// What a write is based on. Only what is compared, or changed, is read.
    async fn basis(
        &self,
        place: &Place,
        id: &[String],
        act: Act,
        wish: &Wish,
        as_known: bool,
    ) -> Result<Basis, Problem> {
        let is_read = act == Act::Merge || matches!(wish, Wish::OneOf(_));
        let (keys, before) = match (is_read, act) {
            (true, _) => self.find(place, id).await?,
            (false, Act::Delete) => (self.keys::<DeleteItem>(place, id, as_known).await?, None),
            (false, _) => (self.keys::<PutItem>(place, id, as_known).await?, None),
        };
        let mut conditions = match wish {
            Wish::Anything => vec![],
            Wish::Nothing => vec![Condition::Not(Box::new(is_there(&keys)))],
            Wish::Something => vec![is_there(&keys)],
            Wish::OneOf(tags) => {
                let tag = before.as_ref().map(|item| etag(&to_text(&of_item(item, &keys))));
                if !tag.is_some_and(|tag| tags.contains(&tag)) {
                    return Err(Problem::changed());
                }
                vec![]
            }
        };
        if is_read {
            conditions.push(Condition::Is(before.clone().unwrap_or_default()));
        }
        let condition = (!conditions.is_empty()).then_some(Condition::And(conditions));
        Ok(Basis { key: key_of(&keys, id)?, keys, before, condition })
    }

    /// A page of entries.
    pub(super) async fn list_entries(
        &self,
        place: &Place,
        given: &Given<'_>,
    ) -> Result<Response, Problem> {
        let proof = self.may_access(place, &reading(TableAccess::default())).await?;
        let table = self.config.engine.current_table(self.case(place).await?.own_schema()).await?;
        let keys = &table.definition.keys;
        let after = match given.query("after") {
            None => None,
            Some(after) => {
                let id =
                    URL_SAFE_NO_PAD.decode(after).ok().and_then(|id| String::from_utf8(id).ok());
                let id = id.ok_or_else(|| Problem::invalid("`after` is `next` of another page"))?;
                let id: Vec<String> = id.split('/').map(decode).collect::<Result<_, _>>()?;
                Some(key_of(keys, &id)?)
            }
        };
        let limit = Some(given.limit()?);
        let selection = Selection { after, limit, ..Selection::default() };
        let found = self.config.engine.scan(proof, None, &selection, identity).await?;
        let held = self
            .memory_for(place)
            .reserve(TEXT_FACTOR * (found.bytes + 64 * found.looked_at))
            .await;
        let held = held.map_err(|busy| Problem::from(BodyError::from(busy)))?;
        let entries = found.items.iter().map(|item| {
            let ids: Vec<String> =
                keys.all().filter_map(|key| item.get(&key.name)).map(to_text).collect();
            let id =
                if let [id] = ids.as_slice() { id.clone() } else { format!("[{}]", ids.join(",")) };
            format!("{{\"id\":{id},\"value\":{}}}", to_text(&of_item(item, keys)))
        });
        let entries = entries.collect::<Vec<_>>().join(",");
        // So that no client encodes it once more.
        let next =
            found.last.as_ref().map(|last| json!(URL_SAFE_NO_PAD.encode(id_text(last, keys))));
        let next = next.unwrap_or_default();
        let text = format!("{{\"entries\":[{entries}],\"next\":{next}}}\n");
        Ok(reply_text(StatusCode::OK, text, held))
    }

    /// What is under an id.
    async fn find(
        &self,
        place: &Place,
        id: &[String],
    ) -> Result<(Arc<Keys>, Option<Item>), Problem> {
        for is_first in [true, false] {
            let keys = self.keys::<GetItem>(place, id, is_first).await?;
            let key = key_of(&keys, id)?;
            let proof = self.may_access(place, &reading(TableAccess::of_item(&key))).await?;
            match self.config.engine.get_item(proof, &key, true).await {
                Ok(item) => return Ok((keys, item)),
                Err(ReadError::Key(_)) if is_first => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(Problem::contended())
    }

    /// The key schema that `id` fits: the cached one, or the current one. Only a caller who may perform `A` learns that the table is missing
    /// or that the id does not fit.
    async fn keys<A: Action<Resource = TableRef>>(
        &self,
        place: &Place,
        id: &[String],
        as_known: bool,
    ) -> Result<Arc<Keys>, Problem> {
        let (engine, proof) = (&self.config.engine, self.case(place).await?.own_schema());
        let table = match as_known {
            true => engine.known_table(proof).await,
            false => engine.current_table(proof).await,
        };
        let keys = table.map_err(Problem::from).and_then(|table| {
            key_of(&table.definition.keys, id)?;
            Ok(Arc::new(table.definition.keys.clone()))
        });
        if keys.is_err() {
            self.may::<A>(place).await?;
        }
        keys
    }
}

/// The document in the body of a write; `None` for a deletion.
fn sent(act: Act, body: &[u8]) -> Result<Option<Value>, Problem> {
    let document = (act != Act::Delete).then(|| parse(body)).transpose();
    document.map_err(|error| Problem::invalid(&error.to_string()))
}

/// A read of whole documents, as policies see it.
fn reading(access: TableAccess<'_>) -> TableAccess<'_> {
    TableAccess { select: Some("ALL_ATTRIBUTES"), ..access }
}

/// A write of an item, or the removal of a key, as policies see it.
fn writing(item: &Item) -> TableAccess<'_> {
    TableAccess { return_values: Some("NONE"), ..TableAccess::of_item(item) }
}

/// What became of a document.
fn done(written: &Written, keys: &Keys, act: Act) -> Response {
    let tag = written.new.as_ref().map(|item| etag(&to_text(&of_item(item, keys))));
    let status = match (act, &written.old) {
        (Act::Delete, _) => StatusCode::NO_CONTENT,
        (_, None) => StatusCode::CREATED,
        (_, Some(_)) => StatusCode::OK,
    };
    reply(status, tag.as_deref())
}

fn is_there(keys: &Keys) -> Condition {
    let exists = |key: &KeyAttribute| {
        Condition::Exists(Path { attribute: key.name.clone(), steps: Vec::new() })
    };
    Condition::And(keys.all().map(exists).collect())
}

/// The version of a document: 128 bits of SHA-256 of what is shown of it.
fn etag(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    let hash = types::hex::encode(&hash.as_ref()[..16]);
    format!("\"{hash}\"")
}

/// The key that an id stands for: as many parts as the table has keys.
fn key_of(keys: &Keys, id: &[String]) -> Result<Item, Problem> {
    let attributes: Vec<&KeyAttribute> = keys.all().collect();
    if attributes.len() != id.len() {
        let parts =
            if attributes.len() == 1 { "one part" } else { "two parts, /id/PARTITION/SORT" };
        return Err(Problem::invalid(&format!("an id of this table has {parts}")));
    }
    let part = |(attribute, text): (&KeyAttribute, &String)| {
        let wrong = |what: &str| Problem::invalid(&format!("ids of this table are {what}"));
        let value = match attribute.kind {
            KeyKind::String => Value::String(text.clone()),
            KeyKind::Number => Value::Number(text.parse().map_err(|_| wrong("numbers"))?),
            KeyKind::Binary => {
                let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('='));
                Value::Binary(bytes.map_err(|_| wrong("bytes, in base64url"))?.into())
            }
        };
        Ok((attribute.name.clone(), value))
    };
    attributes.into_iter().zip(id).map(part).collect()
}

/// An id as it stands in a path.
fn id_text(item: &Item, keys: &Keys) -> String {
    let part = |attribute: &KeyAttribute| {
        let text = match item.get(&attribute.name)? {
            Value::Binary(bytes) => URL_SAFE_NO_PAD.encode(bytes),
            Value::Number(number) => number.to_string(),
            Value::String(text) => text.clone(),
            _ => return None,
        };
        Some(encode(&text))
    };
    keys.all().filter_map(part).collect::<Vec<_>>().join("/")
}

fn no_entry(id: &[String]) -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        "not_found",
        format!("there is nothing under {}", id.join("/")),
    )
}
