//! A verified request on its way to its operation, and what operations ask of it.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tables::engine::Engine;
use tenancy::policy::KeyValues;
use tenancy::{Principal, RequestContext};
use types::{AccountId, TableName};

use crate::config::Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::names::{self, NamedTable};
use crate::validation::Breaches;
use crate::wire::Text;

/// A verified request.
pub(crate) struct Call {
    /// What the face is made of.
    pub(crate) config: Arc<Config>,
    /// Who signed it.
    pub(crate) principal: Principal,
    /// Its circumstances, for the gate.
    pub(crate) context: RequestContext,
    /// The condition keys of its headers.
    pub(crate) client: KeyValues,
    /// What was sent.
    pub(crate) body: Bytes,
    /// The host that it was sent to, as the client says.
    pub(crate) host: Option<String>,
}

impl Call {
    /// The engine.
    pub(crate) fn engine(&self) -> &Engine {
        &self.config.engine
    }

    /// The Amazon Resource Name of a table.
    pub(crate) fn arn(&self, owner: AccountId, table: &str) -> String {
        format!("arn:aws:dynamodb:{}:{owner}:table/{table}", self.config.region)
    }

    /// The account in an ARN of this region, and the text after `table/`.
    pub(crate) fn split_arn<'a>(&self, arn: &'a str) -> Option<(AccountId, &'a str)> {
        let rest = arn.strip_prefix("arn:aws:dynamodb:")?.strip_prefix(&self.config.region)?;
        let (owner, rest) = rest.strip_prefix(':')?.split_once(":table/")?;
        Some((owner.parse().ok()?, rest))
    }

    /// The table of this account and name.
    pub(crate) fn table_of(&self, owner: AccountId, name: TableName) -> NamedTable {
        front::trace_table(&name);
        let is_foreign = owner != self.principal.account;
        NamedTable { foreign_arn: is_foreign.then(|| self.arn(owner, name.as_str())), owner, name }
    }

    /// The table that a request for items names, by its name or its ARN.
    pub(crate) fn table(&self, given: Option<&str>) -> ApiResult<NamedTable> {
        self.named(given, names::refused_for_items)
    }

    /// The same of a request for the table itself.
    pub(crate) fn table_itself(&self, given: Option<&str>) -> ApiResult<NamedTable> {
        self.named(given, names::refused)
    }

    fn named(&self, given: Option<&str>, refused: fn(&str) -> ApiError) -> ApiResult<NamedTable> {
        let Some(given) = given else {
            return Err(Breaches::one("null", "tableName", "Member must not be null"));
        };
        let (owner, name) = self.split_arn(given).unwrap_or((self.principal.account, given));
        if name.is_empty() {
            let constraint = "Member must have length greater than or equal to 1";
            return Err(Breaches::one("''", "tableName", constraint));
        }
        Ok(self.table_of(owner, TableName::new(name).map_err(|_| refused(name))?))
    }
}

/// No table has that name.
pub(crate) fn not_found() -> ApiError {
    ApiError::new(Code::NotFound, "Requested resource not found")
}

/// Objects and lists in each other that are read of a body. Each of the 32 levels that a value may have takes two, and some lie around it.
const LEVELS_MAX: usize = 100;

/// Room for a reply without its written items.
const REPLY_USUAL_BYTES: usize = 512;

/// Refuses a list, which the parser would take for the members of a request in their order.
pub(crate) fn require_object(body: &[u8]) -> ApiResult<()> {
    if body.trim_ascii_start().first() != Some(&b'{') {
        return Err(ApiError::new(Code::Serialization, "The body is no JSON object"));
    }
    Ok(())
}

/// What a body asks for.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8]) -> ApiResult<T> {
    require_object(body)?;
    let asked = serde_json::from_slice(body).or_else(|error| match shallow(body) {
        Some(shallow) => serde_json::from_slice(&shallow),
        None => Err(error),
    });
    asked.map_err(|error| ApiError::new(Code::Serialization, error))
}

/// The bytes of some JSON, and whether each is part of a text.
pub(crate) fn with_texts(body: &[u8]) -> impl Iterator<Item = (u8, bool)> {
    let (mut is_text, mut is_escaped) = (false, false);
    body.iter().map(move |byte| {
        let before = is_text;
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_text,
            b'"' => is_text = !is_text,
            _ => {}
        }
        (*byte, before || is_text)
    })
}

/// A body without what lies so deep in it that no reader takes it: enough is left to tell what is wrong. `None` when nothing does.
fn shallow(body: &[u8]) -> Option<Vec<u8>> {
    let (mut level, mut kept) = (0_usize, Vec::new());
    for (byte, is_text) in with_texts(body) {
        let before = level;
        match byte {
            b'{' | b'[' if !is_text => level += 1,
            b'}' | b']' if !is_text => level = level.saturating_sub(1),
            _ => {}
        }
        if level.min(before) < LEVELS_MAX {
            kept.push(byte);
        }
    }
    (kept.len() < body.len()).then_some(kept)
}

/// Items that were written as they were read.
pub(crate) fn written(items: impl IntoIterator<Item = Text>) -> ApiResult<Vec<Box<RawValue>>> {
    let items = items.into_iter().collect::<serde_json::Result<_>>();
    items.map_err(|error| ApiError::new(Code::Internal, error))
}

/// The body of a reply.
pub(crate) fn write(reply: &impl Serialize) -> ApiResult<Vec<u8>> {
    write_with_items(reply, 0)
}

/// The same for a reply that has `item_bytes` of written items. Its buffer then need not grow.
pub(crate) fn write_with_items(reply: &impl Serialize, item_bytes: usize) -> ApiResult<Vec<u8>> {
    let mut body = Vec::with_capacity(item_bytes + REPLY_USUAL_BYTES);
    serde_json::to_writer(&mut body, reply)
        .map_err(|error| ApiError::new(Code::Internal, error))?;
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_too_deep_is_cut_out() {
        let lists = |levels| "[".repeat(levels) + &"]".repeat(levels);
        let read = |text: &str| shallow(text.as_bytes()).map(String::from_utf8);
        assert_eq!(read(&lists(LEVELS_MAX)), None);
        assert_eq!(read(&lists(LEVELS_MAX + 1)), Some(Ok(lists(LEVELS_MAX))));
        assert_eq!(read(&lists(100_000)), Some(Ok(lists(LEVELS_MAX))));
        assert_eq!(read(&format!(r#"{{"a\"{}":1}}"#, "[".repeat(1000))), None);
    }
}
