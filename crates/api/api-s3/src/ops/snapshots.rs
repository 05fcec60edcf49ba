//! Takes, lists and deletes snapshots, and makes forks. Tigris spells them as CreateBucket, ListBuckets and DeleteBucket.

use std::time::Duration;

use http::StatusCode;
use objects::BucketSetup;
use tenancy::Authorized;
use tenancy::action::{
    CreateBucket, CreateBucketSnapshot, DeleteBucketSnapshot, ListBucketSnapshots,
};
use types::{BucketId, percent};
use xml::Writer;

use super::listing::owner;
use crate::address::{clip, parse_bucket};
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::dates::iso8601_millis;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::snapshot::{self, FORK_SNAPSHOT, SNAPSHOT, VERSION, WORK_IN_REQUEST};
use crate::headers::only_header;
use crate::mapping;
use crate::reply::Reply;

const HEADER_FORMS: &str = "Write `true`, or `true; name=NAME` with a name in ASCII, or \
    `true; name*=UTF-8''NAME` with any name, percent-encoded.";

/// The name in the header that takes a snapshot, which is empty if there is none. `None` if the header is malformed.
fn requested_name(header: &str) -> Option<String> {
    let (flag, parameter) = header.split_once(';').unwrap_or((header, "name="));
    if !flag.trim().eq_ignore_ascii_case("true") {
        return None;
    }
    match parameter.trim().split_once('=')? {
        // Clients disagree on the encoding of other bytes in a header.
        ("name", name) if name.is_ascii() => Some(name.to_owned()),
        // The form of RFC 8187, without a language.
        ("name*", value) => {
            let (charset, name) = value.split_once("''")?;
            percent::decode(name).filter(|_| charset.eq_ignore_ascii_case("UTF-8"))
        }
        _ => None,
    }
}

pub(super) async fn create(call: Call) -> ApiResult<Reply> {
    let text = only_header(&call.headers, SNAPSHOT)?.unwrap_or_default();
    let name = requested_name(text)
        .ok_or_else(|| ApiError::argument(SNAPSHOT, clip(text), HEADER_FORMS))?;
    let proof = call.may_bucket::<CreateBucketSnapshot>().await?;
    let taken = call.engine().create_snapshot(proof, &name).await.map_err(mapping::failure)?;
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set_amz(VERSION, &taken.id.to_string());
    Ok(reply)
}

/// Each snapshot stands in the place of a bucket, named `ID` or `ID; name=NAME`.
pub(super) async fn list(call: Call) -> ApiResult<Reply> {
    let bucket = parse_bucket(only_header(&call.headers, SNAPSHOT)?.unwrap_or_default())?;
    let proof = call.may::<ListBucketSnapshots>(bucket).await?;
    let mut xml = Writer::new();
    xml.open_root("ListAllMyBucketsResult");
    owner(&mut xml, "Owner", proof.resource().owner);
    xml.open("Buckets");
    for taken in call.engine().list_snapshots(proof).await.map_err(mapping::failure)? {
        xml.open("Bucket");
        match taken.name.as_str() {
            "" => xml.number("Name", taken.id),
            name => xml.text("Name", &format!("{}; name={name}", taken.id)),
        }
        xml.text("CreationDate", &iso8601_millis(taken.created_at()));
        xml.close("Bucket");
    }
    xml.close("Buckets");
    xml.close("ListAllMyBucketsResult");
    Ok(Reply::xml(xml.finish()))
}

pub(super) async fn delete(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<DeleteBucketSnapshot>().await?;
    let (bucket, named) = (proof.resource().id, snapshot::named(&call)?.unwrap_or_default());
    call.engine().delete_snapshot(proof, named).await.map_err(mapping::failure)?;
    begin_work(&call, bucket, Duration::from_secs(1)).await;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// The rest of a CreateBucket that names a source.
pub(super) async fn fork(
    call: &Call,
    proof: Authorized<CreateBucket>,
    setup: BucketSetup,
    source: &str,
) -> ApiResult<()> {
    let keys = call.keys(KeyScope::Listing(""));
    let engine = call.engine();
    let gate = &call.shared.config.gate;
    let snapshot = only_header(&call.headers, FORK_SNAPSHOT)?;
    let author =
        gate.author(call.requester(&call.context, &keys)).await.map_err(mapping::refusal)?;
    let name = proof.resource().name.clone();
    let source = gate
        .authorize_fork(&author, parse_bucket(source)?, name, call.context.time)
        .await
        .map_err(|refusal| match refusal {
            tenancy::Refusal::AccessDenied => ApiError::with(
                Code::AccessDenied,
                "Access Denied. A fork needs the right to list and read all versions of its source. Any Deny of \
                 reading their tags, or of s3:PutBucketVersioning, s3:PutObject or s3:PutObjectTagging on the fork, \
                 also refuses it.",
            ),
            other => mapping::refusal(other),
        })?;
    let source_id = source.resource().id;
    let fork = engine
        .fork_bucket(proof, setup, source, snapshot, Some(&author))
        .await
        .map_err(mapping::create_bucket)?;
    let last_error = engine.finish_snapshot_work(fork.id, gate, WORK_IN_REQUEST).await.err();
    engine.conclude_fork(fork.id, last_error.as_ref()).await.map_err(mapping::failure)?;
    begin_work(call, source_id, Duration::from_secs(1)).await;
    Ok(())
}

/// The request has succeeded, and the job `snapshots` continues the work and reports its errors.
async fn begin_work(call: &Call, bucket: BucketId, time: Duration) {
    if let Err(error) =
        call.engine().finish_snapshot_work(bucket, &call.shared.config.gate, time).await
    {
        tracing::debug!(%bucket, %error, "the work on snapshots is left to its job");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_form_with_a_star_is_decoded() {
        let cases = [
            ("true", Some("")),
            ("TRUE; name=a=b; 50%25", Some("a=b; 50%25")),
            ("true; name*=UTF-8''Fr%C3%BChling%2050%25", Some("Frühling 50%")),
            ("true;name*=utf-8''a+b", Some("a+b")),
            ("true; name=Frühling", None),
            ("true; name*=Fr%C3%BChling", None),
            ("true; name*=ISO-8859-1''a", None),
            ("true; name*=UTF-8''Fr%FChling", None),
            ("false; name=a", None),
            ("true; title=a", None),
        ];
        for (header, name) in cases {
            assert_eq!(requested_name(header).as_deref(), name, "{header}");
        }
    }
}
