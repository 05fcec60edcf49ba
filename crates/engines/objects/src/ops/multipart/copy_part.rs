//! UploadPartCopy: reads a range of an object and stores it as a part. The bytes do move: a range of a blob is no
//! blob.

use std::ops::Range;
use std::sync::Arc;

use futures::StreamExt as _;
use object_records::version::VersionName;
use parking_lot::Mutex;
use tenancy::Authorized;
use tenancy::action::{GetObject, PutObject};
use types::limits;

use super::UploadPlace;
use crate::engine::Engine;
use crate::error::{BodyError, CopyError, Failure, GetError, ReadError, StoreError, UploadError};
use crate::metadata::proof::{VersionProof, VersionTarget};
use crate::metadata::read_horizon::LOOKS_MAX;
use crate::model::{BodyStream, DeclaredDigests, OutputStream, PartCopyRequest, WriteResult};

impl Engine {
    /// Stores a part from bytes of an object.
    ///
    /// # Errors
    /// [`CopyError`]; a range beyond the source's end is [`GetError::RangeNotSatisfiable`].
    pub async fn copy_part(
        &self,
        source: impl Into<VersionProof<GetObject>>,
        target: Authorized<PutObject>,
        request: PartCopyRequest,
    ) -> Result<WriteResult, CopyError> {
        let place = UploadPlace::of(target.into_resource(), request.upload);
        let target = self.part_target(place, request.customer_key.as_ref()).await?;
        let source = source.into().into_target();
        let (len, bytes, source_version) = self.open_source(&source, &request).await?;
        let failed = Arc::new(Mutex::new(None));
        let body = as_body(bytes, failed.clone());
        let digests = DeclaredDigests::default();
        let stored = self.store_part(target, request.number, len, digests, body).await;
        match (stored, failed.lock().take()) {
            (Err(UploadError::Failure(Failure::Store(StoreError::Body(_)))), Some(error)) => {
                Err(CopyError::Source(GetError::Failure(Failure::Read(error))))
            }
            (stored, _) => Ok(WriteResult { source_version, ..stored? }),
        }
    }

    async fn open_source(
        &self,
        from: &VersionTarget,
        request: &PartCopyRequest,
    ) -> Result<(u64, OutputStream, Option<VersionName>), CopyError> {
        for _ in 0..LOOKS_MAX {
            let (conditions, key) = (&request.source_conditions, request.source_key.as_ref());
            let source = self.find_source(from, conditions, key).await?;
            let range = range_of(request.range, source.stored.object.len)?;
            let len = range.end - range.start;
            if len > limits::PUT_MAX_BYTES {
                return Err(UploadError::TooLarge.into());
            }
            if let Some(bytes) = source.open(self, range).await? {
                return Ok((len, bytes, source.shown_name()));
            }
        }
        Err(Failure::Contended.into())
    }
}

fn range_of(range: Option<(u64, u64)>, len: u64) -> Result<Range<u64>, CopyError> {
    match range {
        None => Ok(0..len),
        Some((first, last)) if first <= last && last < len => Ok(first..last + 1),
        Some(_) => Err(CopyError::Source(GetError::RangeNotSatisfiable { len })),
    }
}

/// The source's bytes as a body; what went wrong with them is left in `failed`.
pub(crate) fn as_body(bytes: OutputStream, failed: Arc<Mutex<Option<ReadError>>>) -> BodyStream {
    Box::pin(bytes.map(move |item| {
        item.map_err(|error| {
            *failed.lock() = Some(error);
            BodyError::Incomplete
        })
    }))
}
