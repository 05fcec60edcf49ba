//! DeleteObjects: up to 1000 keys in one request, answered key by key.

use http::HeaderMap;
use objects::{DeleteConditions, EtagCondition, VersionName};
use tenancy::action::{DeleteObject, DeleteObjectVersion};
use types::limits;
use xml::{Element, Malformed, Writer};

use super::delete_object::{DeleteTarget, authorize};
use crate::address::parse_key;
use crate::call::{Call, check_checksum};
use crate::dates::parse_http_date;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::version;
use crate::headers::checksum_value;
use crate::reply::{BatchDelete, Reply};

/// Room for 1000 keys of 1024 bytes, each character escaped.
const DOCUMENT_MAX_BYTES: usize = 8 << 20;

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    // Ask before the document is read, so that a caller who may delete nothing costs no memory.
    match call.may_any_object::<DeleteObject>().await {
        Err(refusal) if refusal.code() == Code::AccessDenied => {
            call.may_any_object::<DeleteObjectVersion>().await?;
        }
        answer => answer?,
    }
    require_digest(&mut call)?;
    let document = call.document("Delete", DOCUMENT_MAX_BYTES, check_digest).await?;
    let mut order = Order::read(&*document.ok_or(Code::MalformedXml)?)?;
    let place = call.page_place().await?;
    let targets: Vec<_> = order.entries.iter().flat_map(|entry| &entry.target).collect();
    let answers = authorize(&call, &targets).await?;
    let requests = order.keep_allowed(answers);
    let mut results = call.engine().delete_objects(requests).await.into_iter();

    let mut xml = Writer::new();
    xml.open_root("DeleteResult");
    let mut deletes = Vec::with_capacity(order.entries.len());
    for entry in order.entries {
        let outcome = match &entry.target {
            Err(error) => Err(error.clone()),
            Ok(target) => target.judge(results.next().ok_or(Code::InternalError)?),
        };
        let error = outcome.as_ref().err().map(ApiError::code);
        if error.is_some() || !order.quiet {
            entry.write(&mut xml, outcome);
        }
        deletes.push(BatchDelete { key: entry.name, version: entry.version, error });
    }
    xml.close("DeleteResult");
    let mut reply = Reply { deletes, ..Reply::xml(xml.finish()) };
    place.attach(&mut reply);
    Ok(reply)
}

/// As on AWS, the body must carry a digest of its own.
fn require_digest(call: &mut Call) -> ApiResult<()> {
    let trailer = call.body.get_mut().as_ref().is_some_and(|body| body.trailer().is_some());
    let md5 = call.headers.contains_key("content-md5");
    if trailer || md5 || checksum_value(&call.headers)?.is_some() {
        return Ok(());
    }
    Err(ApiError::with(
        Code::InvalidRequest,
        "Missing required header for this request: Content-MD5 OR x-amz-checksum-*",
    ))
}

fn check_digest(headers: &HeaderMap, document: &[u8]) -> ApiResult<()> {
    match checksum_value(headers)? {
        Some(value) => check_checksum(&value, document),
        None => Ok(()),
    }
}

/// What is to be deleted.
struct Order {
    quiet: bool,
    entries: Vec<Entry>,
}

struct Entry {
    name: String,
    version: Option<String>,
    /// The delete, or its refusal.
    target: ApiResult<DeleteTarget>,
}

impl Order {
    fn read(document: &Element) -> ApiResult<Self> {
        let malformed = |_| ApiError::new(Code::MalformedXml);
        let quiet = match document.only("Quiet").map_err(malformed)?.map(str::trim) {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err(malformed(Malformed)),
        };
        let mut entries = Vec::new();
        for child in document.children.iter().filter(|c| c.name != "Quiet") {
            if child.name != "Object" || entries.len() == limits::LIST_PAGE_MAX_KEYS {
                return Err(malformed(Malformed));
            }
            entries.push(Entry::read(child).map_err(malformed)?);
        }
        if entries.is_empty() {
            return Err(malformed(Malformed));
        }
        Ok(Self { quiet, entries })
    }

    /// Takes the gate's answer for each valid key. Records each refusal in its entry and returns the proofs of the others.
    fn keep_allowed<P>(&mut self, answers: Vec<ApiResult<P>>) -> Vec<P> {
        let mut proofs = Vec::with_capacity(answers.len());
        for (entry, answer) in self.entries.iter_mut().filter(|e| e.target.is_ok()).zip(answers) {
            match answer {
                Ok(proof) => proofs.push(proof),
                Err(refusal) => entry.target = Err(refusal),
            }
        }
        proofs
    }
}

impl Entry {
    fn read(element: &Element) -> Result<Self, Malformed> {
        // Without its misspelled version or condition, the entry would delete the current object.
        let known = ["Key", "VersionId", "ETag", "Size", "LastModifiedTime"];
        if element.children.iter().any(|child| !known.contains(&child.name.as_str())) {
            return Err(Malformed);
        }
        let name = element.only("Key")?.filter(|key| !key.is_empty()).ok_or(Malformed)?;
        let version = element.only("VersionId")?.filter(|v| !v.is_empty());
        let conditions = conditions(element)?;
        let target = match version.map(|text| version::parse("VersionId", text)).transpose() {
            Ok(version) => {
                parse_key(name).and_then(|key| DeleteTarget::new(key, version, conditions))
            }
            // AWS answers this even for an id that DeleteObject refuses as malformed.
            Err(_) => Err(Code::NoSuchVersion.into()),
        };
        Ok(Self { name: name.to_owned(), version: version.map(str::to_owned), target })
    }

    /// Writes the refusal, or the success with the delete marker that it concerns.
    fn write(&self, xml: &mut Writer, outcome: ApiResult<Option<VersionName>>) {
        let element = if outcome.is_ok() { "Deleted" } else { "Error" };
        xml.open(element);
        xml.text("Key", &self.name);
        xml.optional("VersionId", self.version.as_deref());
        match outcome {
            Ok(None) => {}
            Ok(Some(marker)) => {
                xml.flag("DeleteMarker", true);
                xml.text("DeleteMarkerVersionId", &version::text(marker));
            }
            Err(error) => {
                xml.text("Code", error.code().as_str());
                xml.text("Message", error.message());
            }
        }
        xml.close(element);
    }
}

fn conditions(element: &Element) -> Result<DeleteConditions, Malformed> {
    let field = |name| element.only(name).map(|text| text.map(str::trim));
    let if_match = match field("ETag")? {
        None => None,
        Some("") => return Err(Malformed),
        Some("*") => Some(EtagCondition::Any),
        Some(etag) => Some(EtagCondition::OneOf(vec![etag.trim_matches('"').to_owned()])),
    };
    let len = field("Size")?.map(|text| text.parse().map_err(|_| Malformed));
    let time = field("LastModifiedTime")?.map(|text| parse_http_date(text).ok_or(Malformed));
    Ok(DeleteConditions {
        if_match,
        len: len.transpose()?,
        last_modified: time.transpose()?,
        revision: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(inner: &str) -> Result<Order, Code> {
        let document = format!("<Delete>{inner}</Delete>");
        let element = Element::parse(document.as_bytes(), "Delete").expect("XML");
        Order::read(&element).map_err(|e| e.code())
    }

    #[test]
    fn keys_are_taken_as_they_are() {
        let order = ask("<Quiet>true</Quiet><Object><Key> a </Key></Object>\
             <Object><Key>../b&amp;&#x1F980;</Key><VersionId>null</VersionId></Object>\
             <Object><Key>c</Key><VersionId/></Object>")
        .expect("an order");
        assert!(order.quiet);
        let keys: Vec<_> =
            order.entries.iter().map(|e| e.target.as_ref().expect("a key").key.as_str()).collect();
        assert_eq!(keys, [" a ", "../b&🦀", "c"]);
    }

    #[test]
    fn one_bad_key_does_not_spoil_the_others() {
        let long = "k".repeat(1025);
        let order = ask(&format!(
            "<Object><Key>a</Key></Object><Object><Key>{long}</Key></Object>\
             <Object><Key>b</Key><VersionId>7</VersionId></Object>\
             <Object><Key>c</Key><VersionId>null</VersionId><ETag>x</ETag></Object>"
        ))
        .expect("an order");
        let codes: Vec<_> =
            order.entries.iter().map(|e| e.target.as_ref().err().map(ApiError::code)).collect();
        let expected = [Code::KeyTooLong, Code::NoSuchVersion, Code::NotImplemented];
        assert_eq!(codes[0], None);
        assert_eq!(codes[1..], expected.map(Some));
    }

    #[test]
    fn a_refusal_belongs_to_its_own_key() {
        let mut order = ask(
            "<Object><Key>a</Key><VersionId>7</VersionId></Object><Object><Key>b</Key></Object>\
             <Object><Key>c</Key></Object><Object><Key>d</Key></Object>",
        )
        .expect("an order");
        let proofs = order.keep_allowed(vec![Ok("b"), Err(Code::AccessDenied.into()), Ok("d")]);
        assert_eq!(proofs, ["b", "d"]);
        let codes: Vec<_> =
            order.entries.iter().map(|e| e.target.as_ref().err().map(ApiError::code)).collect();
        assert_eq!(codes, [Some(Code::NoSuchVersion), None, Some(Code::AccessDenied), None]);
    }

    #[test]
    fn bad_orders_are_refused() {
        for inner in [
            "",
            "<Quiet>true</Quiet>",
            "<Quiet>maybe</Quiet><Object><Key>a</Key></Object>",
            "<Object/>",
            "<Object><Key/></Object>",
            "<Object><Key>a</Key><Key>b</Key></Object>",
            "<Object><Key>a</Key><ETag/></Object>",
            "<Object><Key>a</Key><Size>-1</Size></Object>",
            "<Object><Key>a</Key><LastModifiedTime>now</LastModifiedTime></Object>",
            "<Else/>",
        ] {
            assert_eq!(ask(inner).map(|_| ()), Err(Code::MalformedXml), "{inner}");
        }
        let thousand = "<Object><Key>a</Key></Object>".repeat(1000);
        assert_eq!(ask(&thousand).map(|o| o.entries.len()), Ok(1000));
        let more = "<Object><Key>a</Key></Object>".repeat(1001);
        assert_eq!(ask(&more).map(|_| ()), Err(Code::MalformedXml));
    }
}
