//! Reads the documents of tags, locks and encryption. An element that is not expected is an error, so that no request is half understood.

use http::HeaderMap;
use xml::Element;

use crate::call::{Call, Document, check_checksum};
use crate::error::{ApiResult, Code};
use crate::headers::checksum_value;

/// The request's document with this root, verified against any digest that the request declares.
pub(super) async fn read(call: &mut Call, root: &str, max_bytes: usize) -> ApiResult<Document> {
    Ok(call.document(root, max_bytes, verify).await?.ok_or(Code::MalformedXml)?)
}

/// Checks a body against the checksum in the headers, if there is one.
pub(super) fn verify(headers: &HeaderMap, bytes: &[u8]) -> ApiResult<()> {
    checksum_value(headers)?.map_or(Ok(()), |declared| check_checksum(&declared, bytes))
}

/// The children with these names. Any other child, and a repeated one, is `MalformedXML`.
pub(super) fn fields<'e, const N: usize>(
    parent: &'e Element,
    names: [&str; N],
) -> ApiResult<[Option<&'e Element>; N]> {
    let found = names.map(|name| parent.children.iter().find(|child| child.name == name));
    let is_all = found.iter().flatten().count() == parent.children.len();
    if is_all { Ok(found) } else { Err(Code::MalformedXml.into()) }
}

/// The trimmed text of a field that must be present and have no children.
pub(super) fn text(field: Option<&Element>) -> ApiResult<&str> {
    Ok(field.filter(|field| field.children.is_empty()).ok_or(Code::MalformedXml)?.text.trim())
}
