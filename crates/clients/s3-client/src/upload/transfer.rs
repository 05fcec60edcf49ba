//! Sends the requests of one attempt.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use http::HeaderMap;
use md5_lanes::Md5State;
use runtime::{Backoff, Clock};
use types::hex;
use xml::Element;

use super::body::{RangeReader, StreamOutcome};
use super::plan::{PlannedBodies, UploadPlan};
use super::{
    BUFFERED_MAX_BYTES, SourceBytes, UploadError, UploadFeature, UploadPart, UploadReceipt,
    UploadSource, UploadStep, Uploader,
};
use crate::pace::paced;
use crate::{S3Error, S3Request, etag_is_digest};

const PARTS_AT_ONCE: usize = 4;
/// With the pauses, a part is given up after about 6 s.
const PART_RETRIES: u32 = 5;
const PART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::MAX);

type TransferResult<T, S> = Result<T, UploadError<<S as UploadSource>::Error>>;

pub(super) struct UploadTransfer<'a, S> {
    pub(super) uploader: &'a Uploader,
    pub(super) clock: &'a dyn Clock,
    pub(super) plan: &'a UploadPlan,
    pub(super) source: &'a S,
}

/// A body that the target has acknowledged.
struct SentBody {
    headers: HeaderMap,
    etag: String,
    md5: [u8; 16],
    /// Set if the request had a digest for the target to verify.
    had_digest: bool,
}

/// A part as the completion lists it. It keeps no headers, because they would pin their connection's buffer.
struct SentPart {
    number: u32,
    etag: String,
    md5: [u8; 16],
    checksum: Option<String>,
}

/// Aborts a multipart upload whose future is dropped.
struct AbortGuard(Option<S3Request>);

impl Drop for AbortGuard {
    fn drop(&mut self) {
        if let Some(abort) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(abort.send());
        }
    }
}

impl<S: UploadSource> UploadTransfer<'_, S> {
    pub(super) async fn run(&self, put: S3Request) -> TransferResult<UploadReceipt, S> {
        match &self.plan.bodies {
            PlannedBodies::Whole(body) => {
                let SentBody { headers, etag, md5, .. } =
                    self.send_body(self.plan.trim(put), 0, body).await?;
                let dropped = self.plan.dropped.clone();
                Ok(UploadReceipt { headers, etag, sent_etag: hex::encode(&md5), dropped })
            }
            PlannedBodies::Parts { parts, md5 } => {
                let id = self.begin().await?;
                let mut guard = AbortGuard(Some(self.in_upload(UploadStep::Abort, &id)));
                let outcome = self.send_parts(&id, parts, *md5).await;
                if let Some(abort) = guard.0.take().filter(|_| outcome.is_err()) {
                    // A failed abort costs only the parts' space.
                    drop(abort.send().await);
                }
                outcome
            }
        }
    }

    fn in_upload(&self, step: UploadStep, id: &str) -> S3Request {
        self.source.request(step).query("uploadId", id)
    }

    async fn begin(&self) -> Result<String, S3Error> {
        let mut request = self.plan.trim(self.source.request(UploadStep::Begin));
        if let Some(checksum) = &self.plan.checksum {
            let kind = if checksum.is_full_object { "FULL_OBJECT" } else { "COMPOSITE" };
            request = request
                .header("x-amz-checksum-algorithm", checksum.algorithm.to_ascii_uppercase())
                .header("x-amz-checksum-type", kind);
        }
        request.begin_upload().await
    }

    async fn send_parts(
        &self,
        id: &str,
        parts: &[UploadPart],
        expected_md5: Option<[u8; 16]>,
    ) -> TransferResult<UploadReceipt, S> {
        let mut sent: Vec<SentPart> = Vec::with_capacity(parts.len());
        let mut running = stream::FuturesUnordered::new();
        let mut start = 0;
        for part in parts {
            running.push(self.send_part(id, start, part.clone()).boxed());
            start += part.len;
            if running.len() == PARTS_AT_ONCE {
                sent.extend(running.try_next().await?);
            }
        }
        while let Some(part) = running.try_next().await? {
            sent.push(part);
        }
        sent.sort_unstable_by_key(|part| part.number);
        let md5 = Md5State::digest(&Vec::from_iter(sent.iter().flat_map(|part| part.md5)));
        if expected_md5.is_some_and(|expected| expected != md5) {
            return Err(UploadError::WrongDigest);
        }
        // If the source lacks the parts' checksums, only the completion shows whether the target has computed them.
        let is_declared = parts.iter().all(|part| part.checksum.is_some());
        let unproven = self.plan.checksum.as_ref().filter(|_| !is_declared);
        let mut request = self.in_upload(UploadStep::Complete, id);
        if let Some(checksum) = unproven.filter(|it| it.is_full_object) {
            request = request
                .header(&checksum.header(), &checksum.value)
                .header("x-amz-checksum-type", "FULL_OBJECT");
        }
        let reply = request.document(self.completion(&sent)).send().await?;
        let result = Element::parse(&reply.body, "CompleteMultipartUploadResult")
            .map_err(|_| S3Error::Malformed)?;
        let mut dropped = self.plan.dropped.clone();
        if unproven.is_some_and(|it| !it.has_value(result.at(&it.element()))) {
            dropped.push(UploadFeature::Checksum);
        }
        let sent_etag = format!("{}-{}", hex::encode(&md5), sent.len());
        Ok(UploadReceipt {
            headers: reply.headers,
            etag: required_etag(result.at("ETag"))?,
            sent_etag,
            dropped,
        })
    }

    fn completion(&self, parts: &[SentPart]) -> Vec<u8> {
        let mut document = xml::Writer::new();
        document.open_root("CompleteMultipartUpload");
        for part in parts {
            document.open("Part");
            document.number("PartNumber", part.number.into());
            document.text("ETag", &format!("\"{}\"", part.etag));
            if let Some(checksum) = &self.plan.checksum {
                document.optional(&checksum.element(), part.checksum.as_deref());
            }
            document.close("Part");
        }
        document.close("CompleteMultipartUpload");
        document.finish()
    }

    async fn send_part(
        &self,
        id: &str,
        start: u64,
        mut part: UploadPart,
    ) -> TransferResult<SentPart, S> {
        let mut retries = 0;
        let sent = loop {
            let request =
                self.in_upload(UploadStep::Part, id).query("partNumber", &part.number.to_string());
            match self.send_body(request, start, &part).await {
                // The bytes were damaged, or this server's ETags are no digests. With Content-MD5 it must decide.
                Ok(sent)
                    if !sent.had_digest
                        && etag_is_digest(&sent.headers)
                        && sent.etag != hex::encode(&sent.md5) =>
                {
                    part.md5 = Some(sent.md5);
                    continue;
                }
                Ok(sent) => break sent,
                Err(error) if retries < PART_RETRIES && self.is_passing(&error) => {}
                Err(error) => return Err(error),
            }
            self.clock.sleep(PART_BACKOFF.nth_pause(retries)).await;
            retries += 1;
        };
        let answered =
            self.plan.checksum.as_ref().and_then(|it| text_of(&sent.headers, &it.header()));
        let checksum = part.checksum.or(answered.map(str::to_owned));
        Ok(SentPart { number: part.number, etag: sent.etag, md5: sent.md5, checksum })
    }

    fn is_passing(&self, error: &UploadError<S::Error>) -> bool {
        match error {
            UploadError::Source(error) => self.source.is_passing(error),
            UploadError::Target(error) => error.is_passing(),
            UploadError::WrongDigest | UploadError::WrongLength => false,
        }
    }

    async fn send_body(
        &self,
        mut request: S3Request,
        start: u64,
        part: &UploadPart,
    ) -> TransferResult<SentBody, S> {
        let is_streamed = part.len > BUFFERED_MAX_BYTES;
        // Each stream has its own connections and their buffers.
        let _turn = if is_streamed { self.uploader.streams.acquire().await.ok() } else { None };
        let mut md5 = part.md5;
        if is_streamed && self.plan.digests_first && md5.is_none() && part.checksum.is_none() {
            let mut reader = RangeReader::new(self.read(start, part.len).await?, part.len, None);
            while reader.next_piece().await?.is_some() {}
            md5 = Some(reader.md5());
        }
        let bytes = paced(self.read(start, part.len).await?, self.uploader.limit.clone());
        let mut reader = RangeReader::new(bytes, part.len, md5);
        let outcome = StreamOutcome::<S::Error>::default();
        let body = if is_streamed {
            reader.streamed(outcome.clone())
        } else {
            let body = reader.buffered().await?;
            md5 = Some(reader.md5());
            body
        };
        if let Some(md5) = md5 {
            request = request.content_md5(md5);
        }
        if let Some((checksum, value)) = self.plan.checksum.as_ref().zip(part.checksum.as_ref()) {
            request = request.header(&checksum.header(), value);
        }
        let had_digest = md5.is_some() || part.checksum.is_some();
        let reply = request.body(body, part.len).send().await;
        let streamed_md5 = outcome.lock().take().transpose()?;
        let headers = reply?.headers;
        let etag = required_etag(text_of(&headers, "etag").unwrap_or_default())?;
        // Without either, the target has answered before it had the bytes.
        let md5 = md5.or(streamed_md5).ok_or(S3Error::Malformed)?;
        Ok(SentBody { headers, etag, md5, had_digest })
    }

    async fn read(&self, start: u64, len: u64) -> TransferResult<SourceBytes<S::Error>, S> {
        if len == 0 {
            return Ok(stream::empty().boxed());
        }
        self.source.read(start..start + len).await.map_err(UploadError::Source)
    }
}

fn text_of<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// A proxy or a login page answers 200 too, but without an ETag.
fn required_etag(quoted: &str) -> Result<String, S3Error> {
    match quoted.trim().trim_matches('"') {
        "" => Err(S3Error::Malformed),
        etag => Ok(etag.to_owned()),
    }
}
