//! Sends the bytes of one version that no single call can carry, into a stage at the standby.
//!
//! A transfer works for one slice of time, and the next asks the standby what it has. So a restart loses only the calls under
//! way, large versions take turns, and a process that has lost the lease stops by itself.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use object_records::Record as _;
use object_records::object::Body;
use object_records::part::Part;
use object_records::version::Version;
use objects::{ExportedSlot, SitePiece, Stage, VersionName};
use types::{BucketId, ObjectKey, UploadId};

use crate::fault::Fault;
use crate::line::{Budget, Line};
use crate::wire;

const SLICE: Duration = Duration::from_secs(30);
/// The pieces of a version, or the chunks of a piece.
const CALLS_AT_ONCE: usize = 4;

/// The order to send one slot's bytes.
pub(crate) struct Transfer {
    pub(crate) line: Line,
    pub(crate) bucket: BucketId,
    pub(crate) address: wire::Address,
    pub(crate) key: String,
    pub(crate) name: VersionName,
}

/// The end of one slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferEnd {
    /// This stage has all pieces.
    Staged(UploadId),
    Unfinished,
    /// The slot has another version, or none.
    Replaced,
}

/// The result for some of the bytes. The greatest of several stands for all.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sent {
    All,
    OutOfTime,
    Replaced,
}

struct Slice<'a> {
    order: &'a Transfer,
    key: ObjectKey,
    version: Version,
    /// On the monotonic clock.
    ends_at: Duration,
}

impl Transfer {
    pub(crate) async fn run(&self) -> Result<TransferEnd, Fault> {
        let engine = &self.line.handles.engine;
        let ExportedSlot::Version(version) =
            engine.export_slot(self.bucket, &self.key, self.name).await?
        else {
            return Ok(TransferEnd::Replaced);
        };
        let Some(pieces) = engine.export_pieces(self.bucket, &self.key, &version).await? else {
            return Ok(TransferEnd::Replaced);
        };
        // A small object has replaced the large one.
        let fits = |len| len <= self.line.handles.tuning.piece_bytes;
        if version.object().is_some_and(|it| it.body == Body::Inline && fits(it.len)) {
            return Ok(TransferEnd::Replaced);
        }
        let key = wire::object_key(&self.key)?;
        let mut slice = Slice { order: self, key, version: *version, ends_at: Duration::ZERO };
        let stage = slice.open_stage(0).await?;
        slice.ends_at = self.line.handles.now() + SLICE;
        let mut offset = 0;
        let mut sends = Vec::new();
        for piece in &pieces {
            if stage.present.binary_search(&piece.number).is_err() {
                sends.push(Box::pin(slice.send_piece(stage.id, piece, offset)));
            }
            offset += piece.part.len;
        }
        Ok(match send_all(sends).await? {
            Sent::All => TransferEnd::Staged(stage.id),
            Sent::OutOfTime => TransferEnd::Unfinished,
            Sent::Replaced => TransferEnd::Replaced,
        })
    }
}

/// Stops at the first error. Calls under way end when the time is over, so that each slice makes progress.
async fn send_all(sends: Vec<impl Future<Output = Result<Sent, Fault>>>) -> Result<Sent, Fault> {
    let mut sends = stream::iter(sends).buffer_unordered(CALLS_AT_ONCE);
    let mut all = Sent::All;
    while all != Sent::Replaced
        && let Some(sent) = sends.next().await
    {
        all = all.max(sent?);
    }
    Ok(all)
}

impl Slice<'_> {
    fn is_over(&self) -> bool {
        self.order.line.handles.now() >= self.ends_at
    }

    /// The stage of the chunks of `piece`, or with 0 that of the pieces.
    async fn open_stage(&self, piece: u16) -> Result<Stage, Fault> {
        let call = wire::StageCall {
            address: self.order.address.clone(),
            key: self.order.key.clone(),
            version: self.version.encode(),
            piece: piece.into(),
            chunk_len: self.order.line.handles.tuning.piece_bytes,
        };
        let reply: wire::StageReply = self.order.line.call(wire::STAGE, call).await?;
        let present = reply.present.iter().filter_map(|number| u16::try_from(*number).ok());
        Ok(Stage { id: wire::upload_id(&reply.id)?, present: present.collect() })
    }

    async fn send_piece(
        &self,
        stage: UploadId,
        piece: &SitePiece,
        offset: u64,
    ) -> Result<Sent, Fault> {
        let line = &self.order.line;
        let chunk_len = line.handles.tuning.piece_bytes;
        if piece.part.len <= chunk_len {
            return self.send_bytes(stage, piece.clone(), offset).await;
        }
        if self.is_over() {
            return Ok(Sent::OutOfTime);
        }
        let chunks = self.open_stage(piece.number).await?;
        let mut sends = Vec::new();
        for (number, start) in (1..).zip((0..piece.part.len).step_by(chunk_len as usize)) {
            if chunks.present.binary_search(&number).is_err() {
                // The standby verifies the whole piece when it joins the chunks.
                let part = Part {
                    len: chunk_len.min(piece.part.len - start),
                    checksum: None,
                    ..piece.part.clone()
                };
                let chunk = SitePiece { number, part, has_md5: false };
                sends.push(self.send_bytes(chunks.id, chunk, offset + start));
            }
        }
        let sent = send_all(sends).await?;
        if sent == Sent::All {
            let mut call =
                wire::PieceCall::new(self.order.address.clone(), &self.key, stage, piece);
            call.chunks = chunks.id.to_bytes().into();
            line.call::<()>(wire::JOIN, call).await?;
        }
        Ok(sent)
    }

    async fn send_bytes(
        &self,
        stage: UploadId,
        piece: SitePiece,
        offset: u64,
    ) -> Result<Sent, Fault> {
        let Transfer { line, bucket, address, key, .. } = self.order;
        if self.is_over() {
            return Ok(Sent::OutOfTime);
        }
        let _permit = line.reserve(Budget::Transfers, piece.part.len).await;
        let range = offset..offset + piece.part.len;
        let Some(bytes) =
            line.handles.engine.export_range(*bucket, key, &self.version, range).await?
        else {
            return Ok(Sent::Replaced);
        };
        let mut call = wire::PieceCall::new(address.clone(), &self.key, stage, &piece);
        call.bytes = bytes;
        line.call::<()>(wire::PIECE, call).await?;
        Ok(Sent::All)
    }
}
