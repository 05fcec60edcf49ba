//! Moves the lost bytes of a version between the sites, piece by piece. The engine that takes them verifies them.

use std::ops::Range;

use bucket_rules::ReplicationRule;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, Response};
use object_records::object::Object;
use object_records::replica::ReplicaState;
use object_records::version::Version;
use objects::{BodyError, BodyStream, Failure, LostVersion, RefillError, RefillOutcome};
use outbound::ReplyBody;
use s3_client::{S3Error, S3Request, VersionQuery};
use tokio::sync::SemaphorePermit;

use super::inspect::HeadAnswer;
use super::send::COPIES_COMPARED_MAX;
use super::stored::StoredHeaders;
use super::{OpenLink, SendError, SendReason};

/// Longer downloads count against the link's limit on streams.
const SHORT_MAX_BYTES: u64 = 1 << 20;

const NO_RULE: &str = "no rule sends it to this target";
const NOT_THERE: &str = "the target lacks it";
const WRONG_BYTES: &str = "the target has other bytes than this version had";
const NO_EVIDENCE: &str = "its ETag is no digest and it has no checksum, so no bytes can be proven";
const LOST_TWICE: &str = "its bytes are lost on both sites";

/// One copy at the target that may have the bytes of a lost version.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Candidate {
    /// The version of the same id; on a target without our ids, the current object.
    Named,
    /// A version under the target's own id.
    Listed(String),
}

impl OpenLink {
    /// Fetches the lost pieces of a version.
    pub(crate) async fn refill(&self, lost: &LostVersion) -> Result<RefillOutcome, SendError> {
        self.rule_of_lost(lost).ok_or(SendError::Impossible(NO_RULE))?;
        // The current object is the likeliest copy, and costs no listing.
        let mut refusal = match self.refill_from(lost, &Candidate::Named).await {
            Err(SendError::Impossible(cause @ (NOT_THERE | WRONG_BYTES))) => cause,
            outcome => return outcome,
        };
        for candidate in self.listed_candidates(lost).await? {
            match self.refill_from(lost, &candidate).await {
                Err(SendError::Impossible(NOT_THERE)) => {}
                Err(SendError::Impossible(WRONG_BYTES)) => refusal = WRONG_BYTES,
                outcome => return outcome,
            }
        }
        Err(SendError::Impossible(refusal))
    }

    /// Whether the target's headers promise the bytes of a lost version. It sends only HEAD and listings.
    pub(crate) async fn could_refill(&self, lost: &LostVersion) -> Result<bool, S3Error> {
        if self.rule_of_lost(lost).is_none() || !lost.is_provable() {
            return Ok(false);
        }
        for candidate in [Candidate::Named].into_iter().chain(self.listed_candidates(lost).await?) {
            let reply = self.reading_of(Method::HEAD, lost, &candidate).answer().await?;
            let stored = StoredHeaders(reply.headers);
            let has_bytes = stored.matches_bytes(&lost.object) != Some(false);
            if reply.status.is_success() && has_bytes && stored.state().is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A request for any other version would tell the target a key that the rules keep from it.
    fn rule_of_lost(&self, lost: &LostVersion) -> Option<&ReplicationRule> {
        let is_ours = lost.bucket_id == self.target.bucket_id && !lost.needs_customer_key();
        self.rules.deciding(&lost.key, &lost.object.tags).pop().filter(|_| is_ours)
    }

    /// The versions of the same length on a target without our ids; those with the same ETag first.
    async fn listed_candidates(&self, lost: &LostVersion) -> Result<Vec<Candidate>, S3Error> {
        if self.keeps_ids() {
            return Ok(Vec::new());
        }
        let query = VersionQuery { prefix: lost.key.clone(), ..VersionQuery::default() };
        let mut copies = match self.client.list_versions(&query).await {
            Err(error) if error.is_unsupported() => return Ok(Vec::new()),
            page => page?.versions,
        };
        copies.retain(|it| it.key == lost.key && it.size == lost.len);
        copies.retain(|it| !it.is_marker && !it.is_latest);
        let etag = lost.object.etag.to_text();
        copies.sort_by_key(|copy| copy.etag.trim_matches('"') != etag);
        copies.truncate(COPIES_COMPARED_MAX);
        Ok(copies.into_iter().map(|copy| Candidate::Listed(copy.version_id)).collect())
    }

    fn reading_of(&self, method: Method, lost: &LostVersion, candidate: &Candidate) -> S3Request {
        match candidate {
            Candidate::Named => self.reading(method, &lost.key, lost.name),
            Candidate::Listed(id) => self.client.object(method, &lost.key).query("versionId", id),
        }
    }

    async fn refill_from(
        &self,
        lost: &LostVersion,
        candidate: &Candidate,
    ) -> Result<RefillOutcome, SendError> {
        let mut outcome = RefillOutcome::Needless;
        for piece in &lost.pieces {
            match Box::pin(self.refill_piece(lost, candidate, piece)).await? {
                RefillOutcome::Busy => return Ok(RefillOutcome::Busy),
                RefillOutcome::Refilled => outcome = RefillOutcome::Refilled,
                RefillOutcome::Needless => {}
            }
        }
        Ok(outcome)
    }

    async fn refill_piece(
        &self,
        lost: &LostVersion,
        candidate: &Candidate,
        piece: &Range<u64>,
    ) -> Result<RefillOutcome, SendError> {
        let Some(source) = &self.source else { return Ok(RefillOutcome::Needless) };
        let len = piece.end - piece.start;
        let mut request = self.reading_of(Method::GET, lost, candidate);
        if len < lost.len {
            request = request.header("range", format!("bytes={}-{}", piece.start, piece.end - 1));
        }
        let _place = self.place_for_download(len).await;
        let reply = request.open().await.map_err(|error| match error.status() {
            Some(404 | 405) => SendError::Impossible(NOT_THERE),
            Some(416) => SendError::Impossible(WRONG_BYTES),
            _ => error.into(),
        })?;
        if content_len(&reply).is_some_and(|found| found != len) {
            return Err(SendError::Impossible(WRONG_BYTES));
        }
        let body = self.downloaded(reply);
        match self.engine.refill_version(source, &lost.key, lost.id, piece.start, len, body).await {
            Ok(outcome) => Ok(outcome),
            Err(RefillError::OtherBytes) => Err(SendError::Impossible(WRONG_BYTES)),
            Err(RefillError::NoEvidence) => Err(SendError::Impossible(NO_EVIDENCE)),
            Err(RefillError::Failure(failure)) => Err(failure.into()),
        }
    }

    pub(super) async fn place_for_download(&self, len: u64) -> Option<SemaphorePermit<'_>> {
        if len <= SHORT_MAX_BYTES {
            return None;
        }
        self.downloads.acquire().await.ok()
    }

    /// The body of a reply, within the link's bandwidth.
    pub(super) fn downloaded(&self, reply: Response<ReplyBody>) -> BodyStream {
        let chunks = stream::try_unfold(reply.into_body(), |mut body| async move {
            let chunk = body.next_chunk().await.map_err(|_| BodyError::Incomplete)?;
            Ok(chunk.map(|chunk| (chunk, body)))
        });
        s3_client::pace::paced(chunks.boxed(), self.limit.clone())
    }

    /// Sends the pieces that an Undercroft has lost of a version, until its answer names no more.
    pub(super) async fn refill_target(
        &self,
        key: &str,
        version: &Version,
        object: &Object,
        mut pieces: Vec<Range<u64>>,
    ) -> Result<(), SendError> {
        let Some(source) = &self.source else { return Ok(()) };
        if !self.engine.export_loss(source, key, version.name()).await?.lost.is_empty() {
            return Err(SendError::Impossible(LOST_TWICE));
        }
        let mut sent_until = 0;
        while !pieces.is_empty() {
            for piece in pieces {
                // A machine of release 0.3 accepts the request and keeps nothing, so the piece is named again.
                if piece.start < sent_until || piece.is_empty() || piece.end > object.len {
                    return Err(SendError::TargetUnreadable);
                }
                sent_until = piece.end;
                Box::pin(self.send_piece(key, version, piece)).await?;
            }
            pieces = match self.look_for(key, version).await? {
                HeadAnswer::Object(stored) => stored.lost_pieces(),
                HeadAnswer::Marker(_) | HeadAnswer::Absent(_) => Vec::new(),
            };
        }
        Ok(())
    }

    async fn send_piece(
        &self,
        key: &str,
        version: &Version,
        piece: Range<u64>,
    ) -> Result<(), SendError> {
        let Some(source) = &self.source else { return Ok(()) };
        let len = piece.end - piece.start;
        let request = self.write(Method::PUT, key, version, SendReason::Changed);
        let request = request.header(ReplicaState::REFILL_HEADER, piece.start.to_string());
        let open = async {
            let bytes = self.engine.export_bytes(source, key, version.name(), piece).await?;
            let bytes = bytes.ok_or(Failure::Contended)?;
            Ok::<_, SendError>(bytes.map_err(std::io::Error::other).boxed())
        };
        self.uploader.send_stream(request, len, open).await?;
        metrics::counter!("undercroft_replication_sent_bytes_total").increment(len);
        Ok(())
    }
}

pub(super) fn content_len(reply: &Response<ReplyBody>) -> Option<u64> {
    reply.headers().get("content-length")?.to_str().ok()?.parse().ok()
}
