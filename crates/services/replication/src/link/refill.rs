//! Moves the lost bytes of a version between the sites, piece by piece. The engine that takes them verifies them.
//!
//! A rehearsal makes the same choices and requests, and applies the same digests. It only stores nothing.

use std::ops::Range;

use copy_verdict::{BodyDigests, ReadableCopy};
use futures::{StreamExt as _, TryStreamExt as _};
use object_records::object::Object;
use object_records::version::Version;
use objects::{BodyError, BodyStream, LostVersion, RefillError, RefillOutcome};
use s3_client::{S3Error, VersionQuery};
use tokio::sync::SemaphorePermit;

use super::OpenLink;
use super::send::COPIES_COMPARED_MAX;
use crate::fault::{SendError, SendRefusal};
use crate::store::{
    CopyName, CopyPlace, Download, HeadAnswer, HeadQuestion, ReadSpan, StoredHeaders, VersionWrite,
};

/// Longer downloads count against the link's limit on streams.
const SHORT_MAX_BYTES: u64 = 1 << 20;

/// The bytes that a rehearsal reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RehearsalDepth {
    /// All that the real work would read.
    Whole,
    /// The headers, and the last byte of each object or part.
    Sample,
}

impl From<RefillError> for SendError {
    fn from(error: RefillError) -> Self {
        match error {
            RefillError::OtherBytes => SendRefusal::WrongBytes.into(),
            RefillError::NoEvidence => SendRefusal::NoDigest.into(),
            RefillError::Failure(failure) => failure.into(),
        }
    }
}

impl OpenLink {
    /// Fetches the lost pieces of a version.
    pub(crate) async fn refill(&self, lost: &LostVersion) -> Result<RefillOutcome, SendError> {
        self.try_copies(lost, |id| async move {
            let mut outcome = RefillOutcome::Needless;
            for piece in &lost.loss.lost {
                match Box::pin(self.refill_piece(lost, place_of(lost, id.as_deref()), piece))
                    .await?
                {
                    RefillOutcome::Busy => return Ok(RefillOutcome::Busy),
                    RefillOutcome::Refilled => outcome = RefillOutcome::Refilled,
                    RefillOutcome::Needless => {}
                }
            }
            Ok(outcome)
        })
        .await
    }

    /// Reads the pieces that [`Self::refill`] would fetch if none of their drives returned.
    pub(crate) async fn rehearse_refill(
        &self,
        lost: &LostVersion,
        depth: RehearsalDepth,
    ) -> Result<ReadableCopy, SendError> {
        self.try_copies(lost, |id| async move {
            let place = place_of(lost, id.as_deref());
            if depth == RehearsalDepth::Sample {
                self.require_description(place, &lost.object).await?;
            }
            let mut proof = None;
            for piece in lost.loss.lost.iter().chain(&lost.loss.offline) {
                let digests = self.engine.refill_digests(lost, piece.start).await?;
                let read = self.rehearse_read(place, piece.clone(), lost.len, digests, depth);
                proof = Some(Box::pin(read).await?.ok_or(SendRefusal::WrongBytes)?);
            }
            Ok(proof.ok_or(SendRefusal::NotThere)?)
        })
        .await
    }

    /// Runs `attempt` for each copy that may have the bytes, until one has them. It gets the target's own id, or `None`
    /// for the version of the same name; on a target without our ids, that is the current object.
    async fn try_copies<T, F>(
        &self,
        lost: &LostVersion,
        attempt: impl Fn(Option<String>) -> F,
    ) -> Result<T, SendError>
    where
        F: Future<Output = Result<T, SendError>>,
    {
        // A request for any other version would tell the target a key that the rules keep from it.
        let is_ours = lost.bucket_id == self.target.bucket_id && !lost.needs_customer_key();
        if !is_ours || self.rules.deciding(&lost.key, &lost.object.tags).is_empty() {
            return Err(SendRefusal::NoRule.into());
        }
        // The current object is the likeliest copy, and costs no listing.
        let mut refusal = match attempt(None).await {
            Err(SendError::Impossible(it @ (SendRefusal::NotThere | SendRefusal::WrongBytes))) => {
                it
            }
            outcome => return outcome,
        };
        for id in self.listed_copies(lost).await? {
            match attempt(Some(id)).await {
                Err(SendError::Impossible(SendRefusal::NotThere)) => {}
                Err(SendError::Impossible(SendRefusal::WrongBytes)) => {
                    refusal = SendRefusal::WrongBytes
                }
                outcome => return outcome,
            }
        }
        Err(refusal.into())
    }

    /// The ids of the versions of the same length on a target without our ids; those with the same ETag first.
    async fn listed_copies(&self, lost: &LostVersion) -> Result<Vec<String>, S3Error> {
        if self.keeps_ids() {
            return Ok(Vec::new());
        }
        let query = VersionQuery { prefix: lost.key.clone(), ..VersionQuery::default() };
        let mut copies = match self.store.list(&query).await {
            Err(error) if error.is_unsupported() => return Ok(Vec::new()),
            page => page?.versions,
        };
        copies.retain(|it| it.key == lost.key && it.size == lost.len);
        copies.retain(|it| !it.is_marker && !it.is_latest);
        let etag = lost.object.etag.to_text();
        copies.sort_by_key(|copy| copy.etag.trim_matches('"') != etag);
        copies.truncate(COPIES_COMPARED_MAX);
        Ok(copies.into_iter().map(|copy| copy.version_id).collect())
    }

    /// Opens a `piece` of a copy that should have `len` bytes.
    async fn open_piece(
        &self,
        place: CopyPlace<'_>,
        piece: Range<u64>,
        len: u64,
    ) -> Result<Download, SendError> {
        let piece_len = piece.end - piece.start;
        let span = if piece_len < len { ReadSpan::Range(piece) } else { ReadSpan::Whole };
        let download =
            self.store.read(place, span).await.map_err(|error| match error.status() {
                Some(404 | 405) => SendError::from(SendRefusal::NotThere),
                Some(416) => SendRefusal::WrongBytes.into(),
                _ => error.into(),
            })?;
        if download.len.is_some_and(|found| found != piece_len) {
            return Err(SendRefusal::WrongBytes.into());
        }
        Ok(download)
    }

    async fn refill_piece(
        &self,
        lost: &LostVersion,
        place: CopyPlace<'_>,
        piece: &Range<u64>,
    ) -> Result<RefillOutcome, SendError> {
        let Some(source) = &self.source else { return Ok(RefillOutcome::Needless) };
        let len = piece.end - piece.start;
        let _place = self.place_for_download(len).await;
        let body = self.downloaded(self.open_piece(place, piece.clone(), lost.len).await?);
        Ok(self.engine.refill_version(source, &lost.key, lost.id, piece.start, len, body).await?)
    }

    /// A sample verifies no digest, so the copy's description must fit.
    async fn require_description(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
    ) -> Result<(), SendError> {
        let HeadAnswer::Object(stored) = self.store.head(place, HeadQuestion::default()).await?
        else {
            return Err(SendRefusal::NotThere.into());
        };
        if stored.content().verdict(object).is_lost() {
            Err(SendRefusal::WrongBytes.into())
        } else {
            Ok(())
        }
    }

    /// Reads a `piece` of a copy that should have `len` bytes. `None` if it lacks its `digests`.
    pub(super) async fn rehearse_read(
        &self,
        place: CopyPlace<'_>,
        mut piece: Range<u64>,
        len: u64,
        mut digests: BodyDigests,
        depth: RehearsalDepth,
    ) -> Result<Option<ReadableCopy>, SendError> {
        if depth == RehearsalDepth::Sample && !piece.is_empty() {
            piece.start = piece.end - 1;
            digests = BodyDigests { len: 1, ..BodyDigests::default() };
        }
        let _place = self.place_for_download(digests.len).await;
        let bytes = self.open_piece(place, piece, len).await?.bytes;
        let bytes = s3_client::pace::paced(bytes, self.limit.clone());
        Ok(copy_verdict::read_whole(bytes, &digests).await?.readable())
    }

    pub(super) async fn place_for_download(&self, len: u64) -> Option<SemaphorePermit<'_>> {
        if len <= SHORT_MAX_BYTES {
            return None;
        }
        self.downloads.acquire().await.ok()
    }

    /// The bytes of a download, within the link's bandwidth.
    pub(super) fn downloaded(&self, download: Download) -> BodyStream {
        let bytes = download.bytes.map_err(|_| BodyError::Incomplete);
        s3_client::pace::paced(bytes.boxed(), self.limit.clone())
    }

    /// Sends the pieces that an Undercroft has lost of a version, until its answer names no more. Returns that answer.
    pub(super) async fn refill_target(
        &self,
        key: &str,
        version: &Version,
        object: &Object,
        mut stored: StoredHeaders,
    ) -> Result<StoredHeaders, SendError> {
        let Some(bytes) = self.bytes_of(key, version.name()) else { return Ok(stored) };
        let own = self.engine.export_loss(bytes.proof, key, version.name()).await?;
        if own.is_some_and(|own| own.verdict.is_lost()) {
            return Err(SendRefusal::LostTwice.into());
        }
        let write = VersionWrite { key, version, revives: false };
        let mut sent_until = 0;
        while !stored.lost_pieces().is_empty() {
            for piece in stored.lost_pieces() {
                // A machine of release 0.3 accepts the request and keeps nothing, so the piece is named again.
                if piece.start < sent_until || piece.is_empty() || piece.end > object.len {
                    return Err(SendError::TargetUnreadable);
                }
                sent_until = piece.end;
                let len = piece.end - piece.start;
                self.store.refill(write, bytes, piece).await?;
                metrics::counter!("undercroft_replication_sent_bytes_total").increment(len);
            }
            let HeadAnswer::Object(answer) = self.look_for(key, version).await? else {
                return Err(SendError::TargetUnreadable);
            };
            stored = answer;
        }
        Ok(stored)
    }
}

fn place_of<'a>(lost: &'a LostVersion, id: Option<&'a str>) -> CopyPlace<'a> {
    CopyPlace { key: &lost.key, name: id.map_or(CopyName::Ours(lost.name), CopyName::Theirs) }
}
