//! The other end of a remote carrier: answers calls of other nodes on a carrier of this process.
//!
//! Bytes are admitted before they leave a drive. A call that its peer has dropped is dropped here by whoever runs it,
//! wherever it stands, and a shard that was being written with it.

use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures::{StreamExt as _, TryFutureExt as _};
use runtime::Clock;
use shards::{Frame, FramePool, FrameRun, ShardHeader};
use tokio::sync::{Semaphore, SemaphorePermit};
use types::limits::{FRAME_BYTES, SHARD_FILE_MIN_BYTES};
use types::{DriveId, NodeId, RefillId};

use crate::ShardTransport;
use crate::bundle::{self, PartCall};
use crate::landing::FrameLanding;
use crate::limits::{MESSAGE_FRAMES, PAGE_MAX, READ_FRAMES, SLICE_MAX, ServeLimits};
use crate::link::{Call, LinkError, Message, within};
use crate::wire::{self, Answer, Ask, Empty, Failure, Feed, Operation, Read, Reply};

/// Unit in which bytes under way are counted.
const UNIT_BYTES: usize = 1024;

/// Answers shard operations: [`Service::Shards`](crate::Service::Shards).
pub struct ShardServer {
    carrier: Arc<dyn ShardTransport>,
    clock: Arc<dyn Clock>,
    limits: ServeLimits,
    room: Semaphore,
    pool: FramePool,
}

#[async_trait::async_trait]
impl crate::Answer for ShardServer {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        if let Err(error) = self.converse_with_all(&mut *call).await {
            tracing::debug!(%peer, %error, "a call was not answered to its end");
        }
    }
}

impl ShardServer {
    /// Answers on `carrier`, which is the local one: calls are not passed on to third nodes.
    pub fn new(
        carrier: Arc<dyn ShardTransport>,
        clock: Arc<dyn Clock>,
        limits: ServeLimits,
    ) -> Self {
        let room = Semaphore::new(limits.bytes_under_way.div_ceil(UNIT_BYTES));
        Self { carrier, clock, limits, room, pool: FramePool::default() }
    }

    /// Answers the question of a call, or all of its bundle.
    async fn converse_with_all(&self, call: &mut dyn Call) -> Result<(), LinkError> {
        let first = within(&*self.clock, self.limits.stalled, call.receive()).await?;
        let Some(request) = first else { return Ok(()) };
        let Some(parts) = bundle::parts(&request) else {
            return self.converse(call, request).await;
        };
        let converse = |mut part: PartCall| async move {
            if let Ok(Some(request)) = part.receive().await
                && let Err(error) = self.converse(&mut part, request).await
            {
                tracing::debug!(%error, "a question of a bundle was not answered to its end");
            }
            part
        };
        let mut answers = Box::pin(bundle::answers(parts?, converse));
        while let Some(message) = answers.next().await {
            self.say(call, message).await?;
        }
        Ok(())
    }

    async fn converse(&self, call: &mut dyn Call, request: Bytes) -> Result<(), LinkError> {
        let (drive, operation) = wire::unpack_request(request);
        let outcome = match operation {
            Ok(operation) => self.perform(call, drive, operation).await,
            Err(failure) => Err(failure),
        };
        let answer = match outcome {
            Ok(answer) => answer,
            Err(Failure::Link(error)) => return Err(error),
            Err(failure) => Answer::Failed(failure.of(drive).into()),
        };
        self.say_with_next(call, wire::pack(&Reply { answer: Some(answer) })).await
    }

    /// A peer that does not take what it asked for must not keep it here.
    async fn say(&self, call: &mut dyn Call, message: Message) -> Result<(), LinkError> {
        within(&*self.clock, self.limits.stalled, call.send(message)).await
    }

    /// The same for a message that the next one, or the end of the call, follows at once.
    async fn say_with_next(&self, call: &mut dyn Call, message: Message) -> Result<(), LinkError> {
        within(&*self.clock, self.limits.stalled, call.send_with_next(message)).await
    }

    /// The same frames, whose buffers return to the pool when a drive or a socket is done with them.
    fn lend(&self, frames: impl IntoIterator<Item = Frame>) -> Vec<Frame> {
        let lend = |frame: Frame| Frame { payload: self.pool.lend(frame.payload), ..frame };
        frames.into_iter().map(lend).collect()
    }

    async fn perform(
        &self,
        call: &mut dyn Call,
        drive: DriveId,
        operation: Operation,
    ) -> Result<Answer, Failure> {
        let carrier = &self.carrier;
        Ok(match operation {
            Operation::Create(header) => self.write(call, drive, header.try_into()?).await?,
            Operation::Read(read) => self.read(call, drive, read).await?,
            Operation::Header(id) => {
                Answer::Header(carrier.header(drive, id.try_into()?).await?.into())
            }
            Operation::Delete(id) => Answer::Deleted(carrier.delete(drive, id.try_into()?).await?),
            Operation::List(list) => {
                let after = list.after.map(TryInto::try_into).transpose()?;
                let limit = usize::try_from(list.limit).unwrap_or(PAGE_MAX).min(PAGE_MAX);
                Answer::Headers(carrier.list(drive, after, limit).await?.into())
            }
            Operation::Presence(ids) if ids.names_suffice => {
                Answer::Presence(carrier.listed(drive, ids.try_into()?).await?.into())
            }
            Operation::Presence(ids) => {
                Answer::Presence(carrier.presence(drive, ids.try_into()?).await?.into())
            }
            Operation::Scrub(scrub) => {
                let after = scrub.after.map(TryInto::try_into).transpose()?;
                let mut budget = shards::ScrubBudget::from(scrub);
                budget.shards = budget.shards.min(SLICE_MAX);
                Answer::Slice(carrier.scrub(drive, after, budget).await?.into())
            }
            Operation::Compact(budget_bytes) => {
                Answer::Compacted(carrier.compact(drive, budget_bytes).await?.into())
            }
            Operation::Status(Ask { now: false }) => {
                Answer::Status(carrier.status(drive).await.into())
            }
            Operation::Status(Ask { now: true }) => {
                Answer::Status(carrier.look_now(drive).await.into())
            }
            Operation::Refilled(refill) => {
                carrier.refilled(drive, RefillId::new(refill)).await?;
                Answer::Done(Empty {})
            }
        })
    }

    async fn write(
        &self,
        call: &mut dyn Call,
        drive: DriveId,
        header: ShardHeader,
    ) -> Result<Answer, Failure> {
        let mut writer = self.carrier.create(drive, header).await?;
        let created = wire::pack(&Reply { answer: Some(Answer::Done(Empty {})) });
        self.say_with_next(call, created).await?;
        let mut landing = match header.payload_len >= SHARD_FILE_MIN_BYTES {
            true => FrameLanding::in_phase(self.pool.clone()),
            false => FrameLanding::pooled(self.pool.clone()),
        };
        // As long as it takes: behind the peer is a client that may be slow, and whether the peer lives is for the
        // connection to say.
        while let Some(message) = call.receive_frames(&mut landing).await? {
            let (Feed { frames, commit }, payloads) = wire::unpack(message)?;
            if let Some(heads) = frames {
                let _room = self.room(payloads.remaining()).await;
                let written =
                    writer.write(self.lend(wire::join(heads, payloads)?)).err_into::<Failure>();
                // The peer's unsent frames hold its memory until this call ends, even after it has dropped the call.
                within(&*self.clock, self.limits.stalled, written).await?;
            }
            if commit {
                writer.commit().await?;
                return Ok(Answer::Done(Empty {}));
            }
        }
        Err(LinkError::Cut("a shard was given up".to_owned()).into())
    }

    async fn read(
        &self,
        call: &mut dyn Call,
        drive: DriveId,
        read: Read,
    ) -> Result<Answer, Failure> {
        let (id, mut first, mut left) = (wire::named(read.id)?, read.first, read.count);
        loop {
            let step = left.min(READ_FRAMES);
            let _room = self.room(step as usize * FRAME_BYTES).await;
            let read = self.carrier.read_pooled(drive, id, first, step, &self.pool);
            let FrameRun { frames, source } = read.await?;
            let mut frames = frames.into_iter();
            (first, left) = (first.saturating_add(u64::from(step)), left - step);
            let is_last = left == 0 || frames.len() < step as usize;
            while frames.len() > 0 {
                let some = self.lend(frames.by_ref().take(MESSAGE_FRAMES));
                let message = wire::answer_frames(some, source);
                match is_last && frames.len() == 0 {
                    true => self.say_with_next(call, message).await?,
                    false => self.say(call, message).await?,
                }
            }
            if is_last {
                return Ok(Answer::Done(Empty {}));
            }
        }
    }

    /// Waits until so many bytes may be under way. Nobody who has room waits for more, so it always comes.
    async fn room(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        let all = self.limits.bytes_under_way.div_ceil(UNIT_BYTES);
        let units = bytes.div_ceil(UNIT_BYTES).min(all);
        // Never closed.
        self.room.acquire_many(u32::try_from(units).unwrap_or(u32::MAX)).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use parking_lot::Mutex;
    use runtime::SimClock;

    use super::*;
    use crate::wire::Request;
    use crate::{Answer as _, LocalTransport};

    /// Says one thing, and hears the answers.
    struct Once {
        says: Option<Bytes>,
        heard: Arc<Mutex<Vec<Bytes>>>,
    }

    #[async_trait::async_trait]
    impl Call for Once {
        async fn send(&mut self, message: Message) -> Result<(), LinkError> {
            self.heard.lock().push(message.pieces.concat().into());
            Ok(())
        }

        fn finish(&mut self) {}

        async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
            Ok(self.says.take())
        }
    }

    #[tokio::test]
    async fn another_version_is_refused_by_name() {
        let drive = DriveId::new(5);
        let request =
            Request { version: 9, ..Request::new(drive, Operation::Status(Ask { now: false })) };
        let says = Some(wire::pack(&request).pieces.concat().into());
        let heard = Arc::<Mutex<Vec<Bytes>>>::default();
        let call = Box::new(Once { says, heard: heard.clone() });
        let carrier = Arc::new(LocalTransport::new(HashMap::new()));
        let server =
            ShardServer::new(carrier, Arc::new(SimClock::default()), ServeLimits::default());
        server.answer(NodeId::new(1), call).await;
        let answer = heard.lock().pop().expect("an answer");
        let error = wire::unpack_reply(answer).expect_err("a refusal").of(drive).to_string();
        assert!(error.contains("version 9") && error.contains("version 1"), "{error}");
    }
}
