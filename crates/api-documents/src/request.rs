//! Reads the parts of a request: path, query and limits.

use http::HeaderMap;
use tenancy::{Principal, RequestContext};
use types::TableName;

use crate::problem::Problem;

const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1000;

/// The table that a request names, and its caller.
pub(crate) struct Place {
    pub(crate) principal: Principal,
    pub(crate) context: RequestContext,
    pub(crate) table: TableName,
}

/// A request's query, headers, body and circumstances.
pub(crate) struct Given<'a> {
    pub(crate) query: &'a str,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) body: &'a [u8],
    pub(crate) context: RequestContext,
}

impl Given<'_> {
    /// A parameter of the query, still percent-encoded.
    pub(crate) fn query(&self, name: &str) -> Option<&str> {
        let fields = self.query.split('&').filter_map(|field| field.split_once('='));
        fields.into_iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// The size of a page.
    pub(crate) fn limit(&self) -> Result<usize, Problem> {
        let Some(text) = self.query("limit") else { return Ok(PAGE_DEFAULT) };
        let limit = text.parse().ok().filter(|limit| (1..=PAGE_MAX).contains(limit));
        limit.ok_or_else(|| Problem::invalid(&format!("limit is a number from 1 to {PAGE_MAX}")))
    }
}

pub(crate) fn table_name(text: &str) -> Result<TableName, Problem> {
    TableName::new(text).map_err(|_| {
        Problem::invalid(
            "a table has a name of 3 to 255 letters, digits, hyphens, dots and underscores",
        )
    })
}

/// Percent-decodes a segment of a path.
pub(crate) fn decode(text: &str) -> Result<String, Problem> {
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

/// Percent-encodes a segment of a path.
pub(crate) fn encode(text: &str) -> String {
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
            char::from(byte).to_string()
        }
        byte => format!("%{byte:02X}"),
    };
    text.bytes().map(letter).collect()
}
