//! CreateBucket.

use std::marker::PhantomData;

use http::{HeaderMap, StatusCode, header};
use objects::{BUCKET_TAGS_MAX, BucketSetup, Tags};
use tenancy::NewBucket;
use tenancy::action::{self, Action, CreateBucket, Unconditional};
use tenancy::policy::KeyValues;
use tenancy::policy::acl::{Acl, ObjectOwnership};
use tenancy::sharing::BucketAccess;
use xml::{Element, Malformed};

use super::bucket_acl::parse_ownership;
use super::strict_document::fields;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::acl::RequestedAcl;
use crate::features::tags::{self, DOCUMENT_MAX_BYTES};
use crate::features::{dialect, snapshot};
use crate::headers::only_header;
use crate::reply::Reply;
use crate::{address, condition_keys, mapping};

const LOCK_HEADER: &str = "x-amz-bucket-object-lock-enabled";
const OWNERSHIP_HEADER: &str = "x-amz-object-ownership";

/// The action `A` on a bucket that does not exist yet.
struct OnNewBucket<A>(PhantomData<A>);

impl<A: Action> Action for OnNewBucket<A> {
    type Resource = NewBucket;
    type Depends = Unconditional;
    const NAME: &'static str = A::NAME;
    const EFFECT: tenancy::action::Effect = A::EFFECT;
}

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    let name = call.bucket()?.clone();
    let early = call.may_early::<CreateBucket>(name.clone(), call.context).await?;
    let tags = read_configuration(&mut call).await?;
    let proof = match early {
        Some(proof) => proof,
        None => call.may::<CreateBucket>(name.clone()).await?,
    };
    let (has_lock, is_versioned) =
        (is_set(&call.headers, LOCK_HEADER)?, is_set(&call.headers, snapshot::ENABLE)?);
    if has_lock {
        require::<action::PutBucketObjectLockConfiguration>(&call).await?;
    }
    if has_lock || is_versioned {
        require::<action::PutBucketVersioning>(&call).await?;
    }
    if !tags.is_empty() {
        require::<action::S3TagResource>(&call).await?;
    }
    let access = Some(Box::pin(requested_access(&call, proof.resource())).await?);
    let setup = BucketSetup { has_lock, is_versioned, is_internal: false, tags, access };
    match only_header(&call.headers, snapshot::FORK_SOURCE)? {
        Some(source) => Box::pin(super::snapshots::fork(&call, proof, setup, source)).await?,
        None if call.headers.contains_key(snapshot::FORK_SNAPSHOT) => {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "A fork needs X-Tigris-Fork-Source-Bucket.",
            ));
        }
        None => drop(
            call.engine().create_bucket_with(proof, setup).await.map_err(mapping::create_bucket)?,
        ),
    }
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(header::LOCATION, &format!("/{name}"));
    Ok(reply)
}

/// As on AWS, each setting of the new bucket needs the permission that would change it later.
async fn require<A: Action>(call: &Call) -> ApiResult<()> {
    Box::pin(call.may::<OnNewBucket<A>>(call.bucket()?.clone())).await.map(drop)
}

/// Reads the document, gives the call its condition keys, and returns its tags.
async fn read_configuration(call: &mut Call) -> ApiResult<Tags> {
    let document =
        call.document("CreateBucketConfiguration", DOCUMENT_MAX_BYTES, |_, _| Ok(())).await?;
    let (mut tags, mut keys) = (Tags::new(), KeyValues::new());
    if let Some(configuration) = document {
        let config = &call.shared.config;
        let region = (!config.any_region).then_some(config.region.as_str());
        let location = check_configuration(&configuration, region)?;
        if let [_, Some(set)] = fields(&configuration, ["LocationConstraint", "Tags"])? {
            tags = tags::from_element(set, BUCKET_TAGS_MAX)?;
        }
        keys = condition_keys::of_bucket_tags(&tags);
        if let Some(location) = location {
            keys.push("s3:LocationConstraint", location);
        }
    }
    call.late_keys = Some(keys);
    Ok(tags)
}

/// The ownership and the ACL that the headers ask for, over the defaults of the tenant.
async fn requested_access(call: &Call, bucket: &NewBucket) -> ApiResult<BucketAccess> {
    let of_tenant =
        if dialect::is_on(call) { BucketAccess::unblocked } else { BucketAccess::of_new_bucket };
    let mut access = of_tenant(&bucket.tenant);
    if let Some(text) = only_header(&call.headers, OWNERSHIP_HEADER)? {
        let message =
            "The ownership must be BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter.";
        let unknown = || ApiError::argument(OWNERSHIP_HEADER, address::clip(text), message);
        access.ownership = Some(parse_ownership(text).ok_or_else(unknown)?);
        require::<action::PutBucketOwnershipControls>(call).await?;
    }
    let Some(requested) = RequestedAcl::from_headers(&call.headers)? else { return Ok(access) };
    if dialect::is_on(call) && access.ownership == Some(ObjectOwnership::BucketOwnerEnforced) {
        return Ok(access);
    }
    let (owner, private) = (bucket.owner, Acl::private(bucket.owner));
    if !requested.has_emails() && requested.to_acl(Some(owner), owner)? == private {
        return Ok(access);
    }
    require::<action::PutBucketAcl>(call).await?;
    let requested = requested.resolve_emails(call).await?;
    access.acl = Some(requested.to_acl(Some(owner), owner)?);
    let sharing = access.sharing(bucket.tenant.public_access_block);
    if access.has_idle_grants() {
        return Err(Code::InvalidBucketAclWithOwnership.into());
    }
    if requested.is_public() && sharing.block.blocks_acls {
        return Err(Code::InvalidBucketAclWithBlock.into());
    }
    requested.check_grantees(call, sharing).await?;
    Ok(access)
}

fn is_set(headers: &HeaderMap, name: &'static str) -> ApiResult<bool> {
    let text = only_header(headers, name)?.unwrap_or("false");
    let invalid =
        |_| ApiError::argument(name, address::clip(text), "The value must be true or false.");
    text.to_ascii_lowercase().parse().map_err(invalid)
}

/// Returns the location that the document asks for. Without `region`, any is accepted.
fn check_configuration<'e>(
    configuration: &'e Element,
    region: Option<&str>,
) -> ApiResult<Option<&'e str>> {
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
        None | Some("") => return Ok(None),
        Some("EU") => "eu-west-1",
        Some(asked) => asked,
    };
    if region.is_none_or(|region| region == asked) {
        return Ok(Some(asked));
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
            check_configuration(&element, Some("eu-west-1")).map(drop).map_err(|e| e.code())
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
