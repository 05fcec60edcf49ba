//! Answers the primary's calls, on any machine of the standby. It keeps nothing between two calls.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use objects::{BucketCopy, CopyAddress, SiteError, SlotOutcome, StageName};
use standby::PartError;
use tenancy::site::SiteRecord;
use tokio::sync::Mutex;
use types::{ErrorKind, Revision, limits};

use crate::fault::{Fault, part_error};
use crate::line::Handles;
use crate::wire::{self, decode, encode};
use crate::{restrictions, search};

/// The keys of one call that are applied at once. Concurrent commits share a sync of the metadata store.
const KEYS_AT_ONCE: usize = 64;
const JOINS_AT_ONCE: usize = 8;
const FETCH_MAX_BYTES: u64 = standby::BODY_BYTES_MAX as u64 / 2;

pub(crate) struct Receiver {
    handles: Arc<Handles>,
    /// A repeated join waits here for its first attempt, and then finds the work done.
    joins: [Arc<Mutex<()>>; JOINS_AT_ONCE],
}

impl Receiver {
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles, joins: Default::default() }
    }

    pub(crate) async fn receive(
        &self,
        site: &SiteRecord,
        call: &str,
        body: Bytes,
    ) -> Result<Bytes, PartError> {
        Ok(match call {
            wire::LIST => encode(&self.list(site).await?),
            wire::DROP => encode(&self.drop_bucket(site, decode(body)?).await?),
            wire::DESCRIBE => encode(&self.describe(site, decode(body)?).await?),
            wire::ROWS => encode(&self.rows(site, decode(body)?).await?),
            wire::APPLY => encode(&self.apply(site, decode(body)?).await?),
            wire::STAGE => encode(&self.stage(site, decode(body)?).await?),
            wire::PIECE => encode(&self.piece(site, decode(body)?).await?),
            wire::JOIN => encode(&self.join(site, decode(body)?).await?),
            wire::LOSSES => encode(&search::answer(&self.handles, decode(body)?).await?),
            wire::FETCH => encode(&self.fetch(site, decode(body)?).await?),
            _ => {
                let message = "this release does not know the call: upgrade the standby";
                return Err(PartError::new(ErrorKind::NotImplemented, message));
            }
        })
    }

    async fn open(&self, site: &SiteRecord, address: CopyAddress) -> Result<BucketCopy, PartError> {
        self.handles.engine.open_copy(site, &address).await.map_err(part_error)
    }

    async fn list(&self, site: &SiteRecord) -> Result<wire::ListReply, PartError> {
        let followed = self.handles.engine.list_followed(site).await.map_err(part_error)?;
        let buckets = followed.buckets.iter().map(|(name, id)| wire::Address::new(name, *id, None));
        Ok(wire::ListReply { ticket: followed.ticket.0, buckets: buckets.collect() })
    }

    async fn drop_bucket(
        &self,
        site: &SiteRecord,
        address: wire::Address,
    ) -> Result<(), PartError> {
        let CopyAddress { name, identity, .. } = address.read()?;
        self.handles.engine.drop_followed(site, &name, identity).await.map_err(part_error)
    }

    async fn describe(
        &self,
        site: &SiteRecord,
        call: wire::DescribeCall,
    ) -> Result<wire::DescribeReply, PartError> {
        let address = call.address.read()?;
        let as_of = address.as_of.ok_or_else(|| wire::malformed("revision"))?;
        restrictions::require(&*self.handles.kv, &call.restrictions).await?;
        let ticket = Revision(call.ticket);
        let is_compared = call.is_compared;
        let sent = call.read()?;
        match self.handles.engine.follow_bucket(site, address.identity, as_of, ticket, &sent).await
        {
            Ok(id) => {
                if is_compared {
                    let noted =
                        self.handles.engine.note_compared(site, &address.name, address.identity);
                    noted.await.map_err(part_error)?;
                }
                Ok(wire::DescribeReply {
                    is_ticket_stale: false,
                    created_as: id.map(|id| id.get()),
                })
            }
            Err(SiteError::StaleTicket) => {
                Ok(wire::DescribeReply { is_ticket_stale: true, created_as: None })
            }
            Err(error) => Err(part_error(error)),
        }
    }

    /// It takes a place in the order of calls, so that no earlier call changes what the sender has found equal.
    async fn rows(
        &self,
        site: &SiteRecord,
        call: wire::RowsCall,
    ) -> Result<wire::RowsReply, PartError> {
        let copy = self.open(site, call.address.read_ordered()?).await?;
        let limit = (call.limit as usize).min(limits::LIST_PAGE_MAX_KEYS);
        Ok(wire::RowsReply::new(copy.rows(&call.from.read()?, limit).await.map_err(part_error)?))
    }

    async fn apply(
        &self,
        site: &SiteRecord,
        call: wire::ApplyCall,
    ) -> Result<wire::ApplyReply, PartError> {
        restrictions::require(&*self.handles.kv, &call.restrictions).await?;
        let copy = self.open(site, call.address.read_ordered()?).await?;
        let keys = call.slots.chunk_by(|one, other| one.key == other.key);
        let keys =
            Vec::from_iter(keys.enumerate().map(|(at, slots)| apply_in_order(&copy, at, slots)));
        let mut replies: Vec<_> = stream::iter(keys).buffer_unordered(KEYS_AT_ONCE).collect().await;
        replies.sort_by_key(|(at, _)| *at);
        Ok(wire::ApplyReply { slots: replies.into_iter().flat_map(|(_, slots)| slots).collect() })
    }

    async fn stage(
        &self,
        site: &SiteRecord,
        call: wire::StageCall,
    ) -> Result<wire::StageReply, PartError> {
        let copy = self.open(site, call.address.read()?).await?;
        let name = match call.piece.try_into().map_err(|_| wire::malformed("number of a part"))? {
            0 => StageName::Pieces,
            number => StageName::Chunks { number, chunk_len: call.chunk_len },
        };
        let key = wire::object_key(&call.key)?;
        let stage =
            copy.open_stage(&key, &wire::record(&call.version)?, name).await.map_err(part_error)?;
        let present = stage.present.into_iter().map(u32::from).collect();
        Ok(wire::StageReply { id: stage.id.to_bytes().into(), present })
    }

    async fn piece(&self, site: &SiteRecord, call: wire::PieceCall) -> Result<(), PartError> {
        let copy = self.open(site, call.address.read()?).await?;
        let key = wire::object_key(&call.key)?;
        let stage = wire::upload_id(&call.stage)?;
        copy.put_piece(&key, stage, &call.piece()?, call.bytes.clone()).await.map_err(part_error)
    }

    async fn fetch(
        &self,
        site: &SiteRecord,
        call: wire::FetchCall,
    ) -> Result<wire::FetchReply, PartError> {
        let end = call.start.checked_add(call.len).filter(|_| call.len <= FETCH_MAX_BYTES);
        let range = call.start..end.ok_or_else(|| wire::malformed("range"))?;
        let copy = self.open(site, call.address.read()?).await?;
        let key = wire::object_key(&call.key)?;
        let bytes = copy.read_range(key.as_str(), &wire::record(&call.version)?, range).await;
        Ok(wire::FetchReply { bytes: bytes.map_err(part_error)? })
    }

    /// A piece of 5 GiB may take longer than a call may, so the work goes on when the call is given up.
    async fn join(&self, site: &SiteRecord, call: wire::PieceCall) -> Result<(), PartError> {
        let copy = self.open(site, call.address.read()?).await?;
        let key = wire::object_key(&call.key)?;
        let stage = wire::upload_id(&call.stage)?;
        let chunks = wire::upload_id(&call.chunks)?;
        let piece = call.piece()?;
        // Only an attempt that is still awaited gets a turn.
        let turn = self.joins[chunks.get() as usize % JOINS_AT_ONCE].clone().lock_owned().await;
        let task = tokio::spawn(async move {
            let _turn = turn;
            copy.join_chunks(&key, chunks, stage, &piece).await
        });
        task.await.map_err(|error| PartError::new(ErrorKind::Internal, error))?.map_err(part_error)
    }
}

async fn apply_in_order(
    copy: &BucketCopy,
    at: usize,
    slots: &[wire::Slot],
) -> (usize, Vec<wire::SlotReply>) {
    let mut replies = Vec::with_capacity(slots.len());
    for slot in slots {
        replies.push(match apply_one(copy, slot).await {
            Ok(outcome) => {
                wire::SlotReply { is_done: outcome == SlotOutcome::Done, ..Default::default() }
            }
            Err(Fault { cause, is_lasting, .. }) => {
                wire::SlotReply { is_done: false, failure: Some(cause), is_lasting }
            }
        });
    }
    (at, replies)
}

async fn apply_one(copy: &BucketCopy, slot: &wire::Slot) -> Result<SlotOutcome, Fault> {
    Ok(copy.apply(&slot.read()?).await?)
}
