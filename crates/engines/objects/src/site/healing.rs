//! Gives the primary its lost bytes back from the standby, by the refill that replication uses too.

use std::ops::Range;

use bytes::Bytes;
use object_records::version::Version;
use object_records::{Home, Place};

use super::export::{has_customer_key, is_same_write, portable};
use super::{BucketCopy, SiteError};
use crate::engine::Engine;
use crate::error::Failure;
use crate::lost::{RefillError, RefillOutcome, UnreadableCopy};
use crate::model::BodyStream;

/// A version of the primary that needs bytes from the standby.
#[derive(Clone, Debug)]
pub struct LostPieces {
    /// The version, as the standby knows it.
    pub version: Version,
    /// The pieces that no drive will bring back.
    pub pieces: Vec<Range<u64>>,
}

impl Engine {
    /// The pieces that `copy` lacks now; `None` if it is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn lost_pieces<'a>(
        &'a self,
        copy: &'a UnreadableCopy,
    ) -> Result<Option<LostPieces>, Failure> {
        let place = Place { home: Home::of(copy.bucket_id), key: &copy.key };
        let (_, Some(stored)) = self.find_version(place, Some(copy.name)).await? else {
            return Ok(None);
        };
        let pieces = self.loss_of(&stored).await?.lost;
        Ok(Some(LostPieces { version: portable(stored.version), pieces }))
    }

    /// Refills one `piece` of `version` with the standby's bytes, if its digests prove them.
    ///
    /// # Errors
    /// [`RefillError`]; the version then stays as it was.
    #[runtime::boxed]
    pub async fn refill_from_standby<'a>(
        &'a self,
        copy: &'a UnreadableCopy,
        version: &'a Version,
        piece: Range<u64>,
        body: BodyStream,
    ) -> Result<RefillOutcome, RefillError> {
        let place = Place { home: Home::of(copy.bucket_id), key: &copy.key };
        let (_, found) = self.find_version(place, Some(copy.name)).await?;
        let found = found.filter(|stored| is_same_write(&stored.version, version));
        self.refill_piece(place, found, piece.start, piece.end - piece.start, body).await
    }
}

impl BucketCopy {
    /// See [`Engine::export_range`]. The key's current object stands in if it has the same content, as after a copy onto
    /// itself that has not arrived. The primary verifies the bytes.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn read_range<'a>(
        &'a self,
        key: &'a str,
        version: &'a Version,
        range: Range<u64>,
    ) -> Result<Option<Bytes>, SiteError> {
        if version.object().is_none_or(|object| range.is_empty() || range.end > object.len) {
            return Err(SiteError::Mismatch);
        }
        let Self { engine, bucket, home, .. } = self;
        if let Some(bytes) = engine.export_range(bucket.id, key, version, range.clone()).await? {
            return Ok(Some(bytes));
        }
        let content = |version: &Version| version.object().map(|object| (object.len, object.etag));
        let (_, head) = engine.find_version(Place { home: *home, key }, None).await?;
        let head = head.map(|head| head.version).filter(|head| !has_customer_key(head));
        let Some(head) = head.filter(|head| content(head) == content(version)) else {
            return Ok(None);
        };
        Ok(engine.export_range(bucket.id, key, &head, range).await?)
    }
}
