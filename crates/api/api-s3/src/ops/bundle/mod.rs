//! `POST /bucket?bundle`: many objects as one tar, in the order of the request, by the contract of Tigris.

mod stream;

use front::signature::VendorHeader;
use futures::{StreamExt as _, TryStreamExt as _};
use http::{StatusCode, header};
use objects::{GetRequest, ReadProof};
use serde::Deserialize;
use tenancy::ObjectRef;
use tenancy::action::{GetObject, GetObjectVersion, ListBucket};
use types::ObjectKey;

use self::stream::{BundleStream, Compressor, SKIPPED_NAME};
use super::strict_document::verify;
use crate::address::{clip, parse_key};
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::{encryption, snapshot};
use crate::headers::only_header;
use crate::mapping;
use crate::reply::{Reply, ReplyBody};

const KEYS_MAX: usize = 5000;
const DOCUMENT_MAX_BYTES: usize = 6 << 20;
const HEADS_AT_ONCE: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BundleRequest {
    keys: Vec<String>,
}

/// A key, and the permission to read it or the reason to skip it.
type BundleEntry = (ObjectKey, ApiResult<ReadProof>);

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    option(&call, VendorHeader::BundleFormat, &["tar"])?;
    let compression = option(&call, VendorHeader::BundleCompression, &["none", "gzip", "zstd"])?;
    let is_strict = option(&call, VendorHeader::BundleOnError, &["skip", "fail"])? == "fail";
    match snapshot::named(&call)? {
        None => call.may_any_object::<GetObject>().await?,
        Some(_) => call.may_any_object::<GetObjectVersion>().await?,
    }
    let request =
        GetRequest { customer_key: encryption::reader_key(&call)?, ..GetRequest::default() };
    let body =
        call.whole_body(DOCUMENT_MAX_BYTES, verify).await?.ok_or(Code::MissingRequestBody)?;
    let keys = read_keys(&body.bytes)?;
    let mut reply = Reply::empty(StatusCode::OK);
    if is_strict {
        let bytes = Box::pin(require_all(&call, &keys, &request)).await?;
        reply.set_amz("x-tigris-bundle-count", &keys.len().to_string());
        reply.set_amz("x-tigris-bundle-bytes", &bytes.to_string());
        reply.set_amz("x-tigris-bundle-skipped", "0");
    }
    let entries = authorize(&call, &keys).await?;
    let read = |(key, proof): &BundleEntry| {
        Some(ObjectRef { bucket: proof.as_ref().ok()?.bucket().clone(), key: key.clone() })
    };
    front::note_reads(entries.iter().filter_map(read).collect());
    let (compressor, media_type) =
        Compressor::named(compression).map_err(|_| Code::InternalError)?;
    // The keys stay in memory, so the body keeps its share.
    let mut bundle = BundleStream::new(call, entries, request, (compressor, is_strict), body);
    let first = bundle.next_piece().await?;
    let rest = futures::stream::try_unfold(bundle, |mut bundle| async move {
        let piece = Box::pin(bundle.next_piece())
            .await
            .map_err(|error| std::io::Error::other(error.message().to_owned()))?;
        Ok::<_, std::io::Error>(piece.map(|piece| (piece, bundle)))
    });
    reply.set(header::CONTENT_TYPE, media_type);
    reply.body = ReplyBody::open_stream(futures::stream::iter(first.map(Ok)).chain(rest));
    Ok(reply)
}

/// The value of a header, of which the first of `values` is the default.
fn option(call: &Call, header: VendorHeader, values: &[&'static str]) -> ApiResult<&'static str> {
    let name = header.name();
    let text = only_header(&call.headers, name)?.unwrap_or(values[0]);
    let known = values.iter().find(|value| value.eq_ignore_ascii_case(text));
    known.copied().ok_or_else(|| {
        ApiError::argument(name, clip(text), format!("{name} is one of: {}.", values.join(", ")))
    })
}

fn read_keys(json: &[u8]) -> ApiResult<Vec<ObjectKey>> {
    let invalid = || {
        ApiError::with(
            Code::InvalidArgument,
            format!("The body is {{\"keys\": […]}}, with 1 to {KEYS_MAX} keys."),
        )
    };
    // A long list of short strings would take many times its size. Keys with escaped quotes have some room.
    if json.iter().filter(|byte| **byte == b'"').count() > 20 * KEYS_MAX {
        return Err(invalid());
    }
    let request: BundleRequest = serde_json::from_slice(json).map_err(|_| invalid())?;
    if !(1..=KEYS_MAX).contains(&request.keys.len()) {
        return Err(invalid());
    }
    request.keys.iter().map(|key| parse_key(key)).collect()
}

async fn authorize(call: &Call, keys: &[ObjectKey]) -> ApiResult<Vec<BundleEntry>> {
    let asked = keys.iter().map(|key| (key.clone(), call.keys(KeyScope::Operation))).collect();
    let proofs: Vec<ApiResult<ReadProof>> = match snapshot::named(call)? {
        None => call
            .may_objects::<GetObject>(asked)
            .await?
            .into_iter()
            .map(|proof| proof.map(Into::into))
            .collect(),
        Some(snapshot) => {
            let proofs = call.may_objects::<GetObjectVersion>(asked).await?.into_iter();
            proofs.map(|proof| proof.map(|proof| ReadProof::in_snapshot(proof, snapshot))).collect()
        }
    };
    let entry = |(key, proof): (&ObjectKey, _)| match key.as_str() {
        name if name.starts_with(['/', '\\'])
            || saved_files::leaves_its_folder(name)
            || name == SKIPPED_NAME =>
        {
            (key.clone(), Err(Code::UnsafeBundleKey.into()))
        }
        _ => (key.clone(), proof),
    };
    Ok(keys.iter().zip(proofs).map(entry).collect())
}

/// Refuses the bundle unless each key can be read. Gives the sum of their lengths.
async fn require_all(call: &Call, keys: &[ObjectKey], request: &GetRequest) -> ApiResult<u64> {
    let head = |(key, proof): BundleEntry| async move {
        let found = match proof {
            Ok(proof) => call
                .engine()
                .head_object(proof, request.clone())
                .await
                .map_err(|error| mapping::get(error, None)),
            Err(refusal) => Err(refusal),
        };
        match found {
            Ok(info) => Ok(info.len),
            Err(error) => Err(for_whole_bundle(hide_absence(call, &key, error).await, &key)),
        }
    };
    let heads: Vec<_> = authorize(call, keys).await?.into_iter().map(head).collect();
    futures::stream::iter(heads)
        .buffered(HEADS_AT_ONCE)
        .try_fold(0, |sum, len| async move { Ok(sum + len) })
        .await
}

fn for_whole_bundle(error: ApiError, key: &ObjectKey) -> ApiError {
    let error =
        if error.code() == Code::NoSuchKey { Code::BundleKeyNotFound.into() } else { error };
    let message = format!("{}: {}", key.as_str(), error.message());
    error.saying(message).detail("Key", key.as_str())
}

/// As for GetObject, only a caller who may list a key learns that it is missing.
async fn hide_absence(call: &Call, key: &ObjectKey, error: ApiError) -> ApiError {
    let (Code::NoSuchKey, Ok(bucket)) = (error.code(), call.bucket()) else { return error };
    match call.is_permitted::<ListBucket>(bucket.clone(), KeyScope::Listing(key.as_str())).await {
        Ok(true) => error,
        Ok(false) => Code::AccessDenied.into(),
        Err(failure) => failure,
    }
}
