//! CreateBucket.

use http::{HeaderMap, StatusCode, header};
use objects::{BUCKET_TAGS_MAX, BucketSetup, Tags};
use tenancy::action::CreateBucket;

use super::strict_document::fields;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::tags::{self, DOCUMENT_MAX_BYTES};
use crate::headers::only_header;
use crate::reply::Reply;
use crate::xml::{Element, Malformed};
use crate::{address, mapping};

const LOCK_HEADER: &str = "x-amz-bucket-object-lock-enabled";

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    let document =
        call.document("CreateBucketConfiguration", DOCUMENT_MAX_BYTES, |_, _| Ok(())).await?;
    let mut setup = BucketSetup { has_lock: asks_for_lock(&call.headers)?, tags: Tags::new() };
    if let Some(configuration) = document {
        let config = &call.shared.config;
        check_configuration(&configuration, (!config.any_region).then_some(&config.region))?;
        if let [_, Some(set)] = fields(&configuration, ["LocationConstraint", "Tags"])? {
            setup.tags = tags::from_element(set, BUCKET_TAGS_MAX)?;
        }
    }
    let name = call.bucket()?.clone();
    let location = format!("/{name}");
    let proof = call.may::<CreateBucket>(name).await?;
    call.engine().create_bucket_with(proof, setup).await.map_err(mapping::create_bucket)?;
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(header::LOCATION, &location);
    Ok(reply)
}

fn asks_for_lock(headers: &HeaderMap) -> ApiResult<bool> {
    let text = only_header(headers, LOCK_HEADER)?.unwrap_or("false");
    let invalid = |_| {
        ApiError::argument(LOCK_HEADER, address::clip(text), "The value must be true or false.")
    };
    text.to_ascii_lowercase().parse().map_err(invalid)
}

/// Without `region`, any location is accepted.
fn check_configuration(configuration: &Element, region: Option<&str>) -> ApiResult<()> {
    for child in &configuration.children {
        match child.name.as_str() {
            "LocationConstraint" | "Tags" => {}
            "Bucket" | "Location" => {
                return Err(ApiError::unbuilt(&format!(
                    "CreateBucketConfiguration/{}",
                    child.name
                )));
            }
            _ => return Err(Code::MalformedXml.into()),
        }
    }
    let constraint =
        configuration.only("LocationConstraint").map_err(|Malformed| Code::MalformedXml)?;
    let asked = match constraint.map(str::trim) {
        None | Some("") => return Ok(()),
        Some("EU") => "eu-west-1",
        Some(asked) => asked,
    };
    if region.is_none_or(|region| region == asked) {
        return Ok(());
    }
    let asked = address::clip(asked);
    Err(ApiError::with(
        Code::IllegalLocationConstraint,
        format!(
            "The {asked} location constraint is incompatible for the region specific endpoint this request was \
             sent to."
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_location_must_be_this_region() {
        let check = |inner: &str| {
            let document =
                format!("<CreateBucketConfiguration>{inner}</CreateBucketConfiguration>");
            let element =
                Element::parse(document.as_bytes(), "CreateBucketConfiguration").expect("XML");
            check_configuration(&element, Some("eu-west-1")).map_err(|e| e.code())
        };
        assert_eq!(check(""), Ok(()));
        assert_eq!(check("<LocationConstraint/>"), Ok(()));
        assert_eq!(check("<LocationConstraint>eu-west-1</LocationConstraint>"), Ok(()));
        assert_eq!(check("<LocationConstraint>EU</LocationConstraint>"), Ok(()));
        assert_eq!(
            check("<LocationConstraint>us-east-2</LocationConstraint>"),
            Err(Code::IllegalLocationConstraint)
        );
        assert_eq!(check("<Location/>"), Err(Code::NotImplemented));
        assert_eq!(check("<Else/>"), Err(Code::MalformedXml));
    }
}
