//! GetObjectAttributes: what HeadObject and ListParts say together, chosen by name.

use http::{HeaderMap, header};
use objects::{ObjectAttributes, PartsAfter};
use tenancy::action;
use types::limits;
use xml::Writer;

use super::object_reply::checksum_elements;
use crate::address::clip;
use crate::call::Call;
use crate::dates::http_date;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::{encryption, version};
use crate::headers::{checksum_element, only_header, read_conditions};
use crate::mapping;
use crate::reply::Reply;

const ATTRIBUTES: &str = "x-amz-object-attributes";

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let wanted = Wanted::read(&call.headers)?;
    let conditions = read_conditions(&call.headers, "")?;
    let page = wanted.parts.then(|| page(&call.headers));
    // As on AWS, the caller needs both permissions.
    let attributes = call.may_version::<action::GetObjectAttributes>().await?;
    let proof = call.may_version::<action::GetObject>().await?;
    let key = encryption::reader_key(&call)?;
    let found = call.engine().object_attributes(proof, conditions, page, key.as_ref()).await;
    let found = found.map_err(|error| mapping::get(error, None))?;
    if !attributes.allows(&found.info) {
        return Err(Code::AccessDenied.into());
    }
    let mut reply = Reply::xml(document(&wanted, page, &found));
    reply.set(header::LAST_MODIFIED, &http_date(found.info.last_modified));
    version::describe(&mut reply, version::HEADER, found.info.version);
    Ok(reply)
}

/// The attributes that a client asks for.
#[derive(Debug, Default, PartialEq, Eq)]
struct Wanted {
    etag: bool,
    checksum: bool,
    parts: bool,
    class: bool,
    size: bool,
}

impl Wanted {
    fn read(headers: &HeaderMap) -> ApiResult<Self> {
        let mut wanted = Self::default();
        // AWS's SDK for Go sends one header per attribute.
        let values = headers.get_all(ATTRIBUTES).iter();
        let lists: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        let text = lists.join(",");
        for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let flag = match name {
                "ETag" => &mut wanted.etag,
                "Checksum" => &mut wanted.checksum,
                "ObjectParts" => &mut wanted.parts,
                "StorageClass" => &mut wanted.class,
                "ObjectSize" => &mut wanted.size,
                other => {
                    let message = "Invalid attribute name specified.";
                    return Err(ApiError::argument(ATTRIBUTES, clip(other), message));
                }
            };
            *flag = true;
        }
        if wanted == Self::default() {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing \
                 or empty",
            ));
        }
        Ok(wanted)
    }
}

/// Which parts are listed. What is not a number is ignored, as on AWS.
fn page(headers: &HeaderMap) -> PartsAfter {
    let number = |name| -> Option<u64> { only_header(headers, name).ok()??.parse().ok() };
    let most = limits::LIST_PAGE_MAX_KEYS as u64;
    let max = number("x-amz-max-parts").unwrap_or(most).min(most);
    let last = u64::from(limits::PART_NUMBER_MAX);
    let after = number("x-amz-part-number-marker").unwrap_or(0).min(last);
    PartsAfter { after: after as u16, max: max as usize }
}

fn document(wanted: &Wanted, page: Option<PartsAfter>, found: &ObjectAttributes) -> Vec<u8> {
    let info = &found.info;
    let mut xml = Writer::new();
    xml.open_root("GetObjectAttributesResponse");
    if wanted.etag {
        // Without the quotes that it has everywhere else.
        xml.text("ETag", &info.etag);
    }
    if let Some(checksum) = info.checksum.as_ref().filter(|_| wanted.checksum) {
        xml.open("Checksum");
        // Here a composite one does not say of how many parts it is.
        checksum_elements(&mut xml, checksum, &checksum.value.to_base64());
        xml.close("Checksum");
    }
    if let (Some(page), Some(count)) = (page, info.parts) {
        write_parts(&mut xml, page, count, found);
    }
    if wanted.class {
        xml.text("StorageClass", info.class.as_str());
    }
    if wanted.size {
        xml.number("ObjectSize", info.len);
    }
    xml.close("GetObjectAttributesResponse");
    xml.finish()
}

fn write_parts(xml: &mut Writer, page: PartsAfter, count: u32, found: &ObjectAttributes) {
    xml.open("ObjectParts");
    xml.number("PartsCount", u64::from(count));
    xml.number("PartNumberMarker", u64::from(page.after));
    let last = found.parts.last().map_or(page.after, |part| part.number.get());
    xml.number("NextPartNumberMarker", u64::from(last));
    xml.number("MaxParts", page.max as u64);
    xml.flag("IsTruncated", found.more_parts);
    for part in &found.parts {
        xml.open("Part");
        xml.number("PartNumber", u64::from(part.number.get()));
        xml.number("Size", part.len);
        if let Some(value) = &part.checksum {
            xml.text(checksum_element(value.algorithm()), &value.to_base64());
        }
        xml.close("Part");
    }
    xml.close("ObjectParts");
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(n, v)| ((*n).parse().expect("a name"), HeaderValue::from_static(v)))
            .collect()
    }

    #[test]
    fn attributes_are_named_exactly() {
        let ask = |text| Wanted::read(&headers(&[(ATTRIBUTES, text)])).map_err(|e| e.code());
        let expected = Wanted { etag: true, size: true, ..Wanted::default() };
        assert_eq!(ask("ETag, ObjectSize"), Ok(expected));
        assert_eq!(ask("ETag,etag"), Err(Code::InvalidArgument));
        assert_eq!(ask(" , "), Err(Code::InvalidRequest));
        let none = Wanted::read(&HeaderMap::new()).map_err(|e| e.code());
        assert_eq!(none, Err(Code::InvalidRequest));
    }

    #[test]
    fn pages_are_within_limits() {
        let ask = |max, after| {
            let page =
                page(&headers(&[("x-amz-max-parts", max), ("x-amz-part-number-marker", after)]));
            (page.max, page.after)
        };
        assert_eq!(ask("7", "3"), (7, 3));
        assert_eq!(ask("-1", "x"), (1000, 0));
        assert_eq!(ask("100000", "99999999"), (1000, 10_000));
    }
}
