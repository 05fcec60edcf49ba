//! The two documents of Veeam's Smart Object Storage API, which every bucket appears to hold. A stored object of the same key hides one.
//! They describe the cluster, so only the owner's tenant sees them.

use http::{StatusCode, header};
use objects::{BucketCapacity, ChecksumAlgorithm, ChecksumValue, GetError, GetRequest};
use tenancy::action::GetObject;
use xml::Writer;

use crate::call::Call;
use crate::dates::http_date;
use crate::error::ApiResult;
use crate::features::permission;
use crate::mapping;
use crate::ops::Operation;
use crate::reply::{Reply, ReplyBody};

const FOLDER: &str = ".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c/";

/// One of the documents.
#[derive(Clone, Copy)]
pub(crate) enum VeeamDocument {
    System,
    Capacity,
}

impl VeeamDocument {
    /// The document that a request reads, if any.
    pub(crate) fn read_by(operation: Operation, call: &Call) -> Option<Self> {
        let document = match call.target.key()?.as_str().strip_prefix(FOLDER)? {
            "system.xml" => Self::System,
            "capacity.xml" => Self::Capacity,
            _ => return None,
        };
        let is_read = [Operation::GetObject, Operation::HeadObject].contains(&operation);
        (is_read && !call.query.has("versionId")).then_some(document)
    }

    /// Answers with the whole document, whatever range or conditions the request has.
    pub(crate) async fn answer(self, operation: Operation, call: Call) -> ApiResult<Reply> {
        let proof = call.may_object::<GetObject>().await?;
        if call.account().ok() != Some(proof.resource().bucket.owner) {
            return operation.run(call).await;
        }
        let stored = call.engine().head_object(proof, GetRequest::default()).await;
        if !matches!(stored, Err(GetError::NoSuchKey | GetError::DeleteMarker { .. })) {
            return operation.run(call).await;
        }
        let document = match self {
            Self::System => {
                permission::on_new_object::<GetObject>(&call, None).await?;
                system_info()
            }
            Self::Capacity => {
                let capacity = call.engine().bucket_capacity(call.may_object().await?).await;
                capacity_info(capacity.map_err(mapping::failure)?)
            }
        };
        let md5 = ChecksumValue::of(ChecksumAlgorithm::Md5, &document);
        let etag = types::hex::encode(md5.as_bytes());
        let mut reply = Reply::empty(StatusCode::OK);
        reply.set(header::ETAG, &format!("\"{etag}\""));
        reply.set(header::LAST_MODIFIED, &http_date(call.context.time));
        reply.headers.insert(header::CONTENT_LENGTH, document.len().into());
        reply.set_xml(document);
        if operation == Operation::HeadObject {
            reply.body = ReplyBody::Empty;
        }
        Ok(reply)
    }
}

/// Veeam expects the quotation marks as part of the two texts.
fn system_info() -> Vec<u8> {
    let mut xml = Writer::new();
    xml.markup(concat!(
        r#"<SystemInfo><ProtocolVersion>"1.0"</ProtocolVersion><ModelName>"Undercroft "#,
        env!("CARGO_PKG_VERSION"),
        r#""</ModelName><ProtocolCapabilities>"#,
    ));
    xml.flag("CapacityInfo", true);
    xml.flag("UploadSessions", false);
    xml.flag("IAMSTS", false);
    xml.markup("</ProtocolCapabilities></SystemInfo>");
    xml.finish()
}

fn capacity_info(BucketCapacity { used_bytes, available_bytes }: BucketCapacity) -> Vec<u8> {
    let mut xml = Writer::new();
    xml.open("CapacityInfo");
    xml.number("Capacity", used_bytes.saturating_add(available_bytes));
    xml.number("Available", available_bytes);
    xml.number("Used", used_bytes);
    xml.close("CapacityInfo");
    xml.finish()
}
