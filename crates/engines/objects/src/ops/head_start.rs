//! Writes the copies of a small body while the gate still reads, which saves a PUT one round trip between machines.
//!
//! Only a key whose last small PUTs into that bucket have succeeded gets such a *head start*, so nothing is stored for a
//! stranger. The copies are invisible, as all shards are before their commit. The PUT takes them only if its proof leads to the
//! same bucket, geometry and encryption. Copies that are not taken are discarded, and end the run of their key.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use blobs::BlobSpec;
use blobs::digest::Hasher;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use object_records::Home;
use parking_lot::Mutex;
use tenancy::Principal;
use types::limits::{INLINE_MAX_BYTES, WHOLE_COPY_MAX_BYTES};
use types::{AccessKeyId, BucketName};

use crate::bodies::intake::BodyTarget;
use crate::engine::Engine;
use crate::error::BodyError;
use crate::metadata::pending::Pending;
use crate::model::BodyStream;
use crate::sealing::BodyKey;

/// Writers that share a slot end each other's runs.
const SLOTS: usize = 256;

/// All that decides how the copies of a body are stored.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct CopyTarget {
    pub(crate) home: Home,
    pub(crate) asked: BlobSpec,
    pub(crate) is_sealed: bool,
}

/// The latest small PUTs of one access key into one bucket.
struct WriterRun {
    writer: AccessKeyId,
    bucket: BucketName,
    target: CopyTarget,
    /// Set from the second PUT with this target. A writer that alternates between classes would waste every head start.
    is_steady: bool,
}

/// The current runs.
pub(crate) struct WriterRuns(Vec<Mutex<Option<WriterRun>>>);

impl Default for WriterRuns {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

fn is_stored_as_copies(len: u64) -> bool {
    len > INLINE_MAX_BYTES as u64 && len <= WHOLE_COPY_MAX_BYTES as u64
}

fn slot_of(writer: &AccessKeyId, bucket: &BucketName) -> usize {
    let mut hasher = DefaultHasher::new();
    (writer, bucket).hash(&mut hasher);
    hasher.finish() as usize % SLOTS
}

impl WriterRuns {
    /// Notes a PUT of `len` bytes that has been committed.
    pub(crate) fn extend(
        &self,
        writer: &AccessKeyId,
        bucket: &BucketName,
        len: u64,
        target: CopyTarget,
    ) {
        if !is_stored_as_copies(len) {
            return;
        }
        match &mut *self.0[slot_of(writer, bucket)].lock() {
            Some(run) if run.is_of(writer, bucket) && run.target == target => run.is_steady = true,
            slot => {
                let writer = writer.clone();
                *slot =
                    Some(WriterRun { writer, bucket: bucket.clone(), target, is_steady: false });
            }
        }
    }
}

impl WriterRun {
    fn is_of(&self, writer: &AccessKeyId, bucket: &BucketName) -> bool {
        self.writer == *writer && self.bucket == *bucket
    }
}

/// The permission to write the copies of one body before the gate has decided. It is no proof, and commits nothing.
pub struct HeadStart {
    engine: Engine,
    slot: usize,
    target: CopyTarget,
    len: u64,
    written: Option<WrittenCopies>,
    is_taken: bool,
}

/// Durable copies, and the key under which they are sealed.
pub(crate) struct WrittenCopies {
    pub(crate) key: Option<BodyKey>,
    pub(crate) blob: Pending,
}

impl Engine {
    /// A head start for a PUT of `len` bytes, if the last ones of `writer` into `bucket` suggest that it will be allowed.
    pub fn head_start(
        &self,
        writer: &Principal,
        bucket: &BucketName,
        len: u64,
    ) -> Option<HeadStart> {
        if !is_stored_as_copies(len) {
            return None;
        }
        let slot = slot_of(&writer.access_key, bucket);
        let run = self.inner.writer_runs.0[slot].lock();
        let run =
            run.as_ref().filter(|run| run.is_steady && run.is_of(&writer.access_key, bucket))?;
        let target = run.target;
        Some(HeadStart { engine: self.clone(), slot, target, len, written: None, is_taken: false })
    }
}

impl HeadStart {
    /// Writes the copies of `body`, and returns a stream that repeats it. A failure only costs the head start: the PUT meets it
    /// again, and reports it after the gate's decision.
    #[runtime::boxed]
    pub async fn write(&mut self, body: BodyStream) -> BodyStream {
        let mut body = body.fuse();
        let mut heard: Vec<Result<Bytes, BodyError>> = Vec::new();
        let mut heard_bytes = 0;
        while heard_bytes <= self.len
            && heard.last().is_none_or(Result::is_ok)
            && let Some(piece) = body.next().await
        {
            heard_bytes += piece.as_ref().map_or(0, |bytes| bytes.len() as u64);
            heard.push(piece);
        }
        if heard_bytes == self.len && heard.iter().all(Result::is_ok) {
            self.written = self.write_copies(Box::pin(stream::iter(heard.clone()))).await;
        }
        stream::iter(heard).chain(body).boxed()
    }

    async fn write_copies(&self, mut body: BodyStream) -> Option<WrittenCopies> {
        let CopyTarget { home, asked, is_sealed } = self.target;
        let key = is_sealed.then(|| BodyKey::random(&*self.engine.inner.runtime.entropy));
        let target = BodyTarget { home, asked, key: key.as_ref() };
        let mut no_digests = Hasher::new(false, None);
        let written = self.engine.write_blob(target, self.len, &mut body, &mut no_digests).await;
        Some(WrittenCopies { blob: written.ok()?, key })
    }

    /// The copies, if they were written for this target and length.
    pub(crate) fn take(mut self, target: CopyTarget, len: u64) -> Option<WrittenCopies> {
        let written = self.written.take().filter(|_| self.target == target && self.len == len);
        self.is_taken = written.is_some();
        written
    }
}

impl Drop for HeadStart {
    fn drop(&mut self) {
        if !self.is_taken {
            *self.engine.inner.writer_runs.0[self.slot].lock() = None;
        }
    }
}
