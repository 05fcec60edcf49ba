//! The carrier to the drives of another node.
//!
//! Every call has a deadline; a node that does not keep it counts as a drive that is away. Nothing is repeated here:
//! the engine knows better which drive to ask next. Shards of one frame and deletions travel in bundles (`bundle.rs`).
//!
//! A small shard is sent without waiting for its creation, so it becomes durable in one round trip. A shard with a file of
//! its own waits: its writer keeps too few bytes to send them to another drive after a late refusal.

use std::sync::Arc;
use std::time::Duration;

use runtime::Clock;
use shards::{
    Compacted, DriveStatus, Frame, FramePool, FrameRun, Presence, ReadSource, ScrubBudget,
    ScrubSlice, ShardError, ShardHeader, ShardId,
};
use types::limits::{FRAME_BYTES, SHARD_FILE_MIN_BYTES};
use types::{DriveId, RefillId};

use crate::bundle::Bundler;
use crate::landing::FrameLanding;
use crate::limits::{BULK_MIN_BYTES, Deadlines, MESSAGE_FRAMES, PAGE_MAX};
use crate::link::{Call, DeliveryMeter, Link, LinkError, Message, while_delivering, within};
use crate::pieces::Pieces;
use crate::wire::{
    self, Answer, Ask, Failure, Feed, Frames, Ids, List, Malformed, Operation, Read, Request, Scrub,
};
use crate::{ShardTransport, ShardWriter};

/// Carries shard operations over a [`Link`] to the drives of one node.
pub struct RemoteTransport {
    link: Arc<dyn Link>,
    clock: Arc<dyn Clock>,
    deadlines: Deadlines,
    /// Apart from the changes, so that no read waits for a sync.
    reads: Arc<Bundler>,
    changes: Arc<Bundler>,
}

impl RemoteTransport {
    /// A carrier over `link`, which leads to [`Service::Shards`](crate::Service::Shards). Nothing is connected before the
    /// first call.
    pub fn new(link: Arc<dyn Link>, clock: Arc<dyn Clock>, deadlines: Deadlines) -> Self {
        let [reads, changes] = [(); 2].map(|()| Bundler::new(link.clone(), clock.clone()));
        Self { link, clock, deadlines, reads, changes }
    }

    /// Begins a call that will move `payload_bytes` of frames.
    async fn begin(
        &self,
        drive: DriveId,
        operation: Operation,
        payload_bytes: u64,
    ) -> Result<Box<dyn Call>, LinkError> {
        let opened = match payload_bytes {
            0 => self.link.open(),
            bytes if bytes < BULK_MIN_BYTES as u64 => self.link.open_brief(),
            _ => self.link.open_bulk(),
        };
        let mut call = opened.await?;
        call.send_with_next(wire::pack(&Request::new(drive, operation))).await?;
        Ok(call)
    }

    /// One question, one answer.
    async fn ask(
        &self,
        drive: DriveId,
        limit: Duration,
        operation: Operation,
    ) -> Result<Answer, Failure> {
        let exchange = || async {
            let mut call = self.begin(drive, operation.clone(), 0).await?;
            call.finish();
            Ok(answer(&mut *call).await?.0)
        };
        twice_within(&*self.clock, limit, exchange).await
    }

    async fn frames(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
        pool: &FramePool,
    ) -> Result<FrameRun, Failure> {
        let read = Operation::Read(Read { id: Some(id.into()), first, count });
        let limit = self.deadlines.transfer;
        if count <= 1 {
            let question = vec![wire::pack(&Request::new(drive, read))];
            return match within(&*self.clock, limit, ask_bundled(&self.reads, question, 1)).await? {
                (Answer::Done(_), frames) => Ok(frames),
                _ => Err(UNEXPECTED.into()),
            };
        }
        let begun = self.begin(drive, read, u64::from(count) * FRAME_BYTES as u64);
        let mut call = within(&*self.clock, limit, begun).await?;
        call.finish();
        let delivery = call.delivery();
        while_delivering(&*self.clock, limit, delivery, receive_run(&mut *call, pool)).await
    }

    async fn begin_shard(
        &self,
        drive: DriveId,
        header: ShardHeader,
    ) -> Result<RemoteWriter, Failure> {
        let call = self.begin(drive, Operation::Create(header.into()), header.payload_len).await?;
        let mut writer = RemoteWriter {
            drive,
            id: header.id,
            call,
            is_created: false,
            unsent_frames: header.frames(),
            clock: self.clock.clone(),
            deadlines: self.deadlines,
        };
        // On a narrow line a queued request may take a minute. The first write then waits for the answer, and shows progress.
        if header.payload_len >= SHARD_FILE_MIN_BYTES && !writer.call.is_queued() {
            writer.created().await?;
        }
        Ok(writer)
    }

    async fn figures(&self, drive: DriveId, ask: Ask) -> DriveStatus {
        let asked = self.ask(drive, self.deadlines.status, Operation::Status(ask));
        match asked.await.map_err(heard(drive)) {
            Ok(Answer::Status(status)) => status.try_into().unwrap_or(DriveStatus::AWAY),
            Ok(_) | Err(_) => DriveStatus::AWAY,
        }
    }

    /// Asks for `ids` a page at a time; `question` makes the message of a page.
    async fn presences(
        &self,
        drive: DriveId,
        ids: &[ShardId],
        question: fn(Vec<ShardId>) -> Ids,
    ) -> Result<Vec<Presence>, ShardError> {
        let mut presences = Vec::with_capacity(ids.len());
        for ids in ids.chunks(PAGE_MAX) {
            let asked = Operation::Presence(question(ids.to_vec()));
            let asked = self.ask(drive, self.deadlines.ask, asked);
            let seen = match asked.await.map_err(heard(drive))? {
                Answer::Presence(seen) => Vec::try_from(seen),
                _ => Err(UNEXPECTED),
            };
            let seen =
                seen.and_then(
                    |seen: Vec<Presence>| {
                        if seen.len() == ids.len() { Ok(seen) } else { Err(UNEXPECTED) }
                    },
                );
            presences.extend(seen.map_err(|error| Failure::from(error).of(drive))?);
        }
        Ok(presences)
    }

    async fn page(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<ShardHeader>, Failure> {
        let list = List { after: after.map(Into::into), limit: limit as u64 };
        match self.ask(drive, self.deadlines.ask, Operation::List(list)).await? {
            Answer::Headers(headers) => Ok(headers.try_into()?),
            _ => Err(UNEXPECTED.into()),
        }
    }
}

/// `exchange`, and once more when the node knows nothing of it: a connection that breaks is noticed by the call that comes
/// next.
async fn twice<T, F: Future<Output = Result<T, Failure>>>(
    exchange: impl Fn() -> F,
) -> Result<T, Failure> {
    match exchange().await {
        Err(Failure::Link(LinkError::Unreached(_))) => exchange().await,
        done => done,
    }
}

/// The same, with a `limit` for both attempts.
async fn twice_within<T, F: Future<Output = Result<T, Failure>>>(
    clock: &dyn Clock,
    limit: Duration,
    exchange: impl Fn() -> F,
) -> Result<T, Failure> {
    within(clock, limit, twice(exchange)).await
}

/// The frames that answer a read.
async fn receive_run(call: &mut dyn Call, pool: &FramePool) -> Result<FrameRun, Failure> {
    let mut landing = FrameLanding::pooled(pool.clone());
    let mut run = no_frames();
    loop {
        match reply_in(call.receive_frames(&mut landing).await?)? {
            (Answer::Frames(heads), payloads) => extend(&mut run, heads, payloads)?,
            (Answer::Done(_), _) => return Ok(run),
            _ => return Err(UNEXPECTED.into()),
        }
    }
}

fn no_frames() -> FrameRun {
    FrameRun { frames: Vec::new(), source: ReadSource::PageCache }
}

/// Appends the frames of one message.
fn extend(run: &mut FrameRun, heads: Frames, payloads: Pieces) -> Result<(), Malformed> {
    if !heads.are_cached {
        run.source = ReadSource::Device;
    }
    run.frames.extend(wire::join(heads, payloads)?);
    Ok(())
}

/// The last answer to a short question, and the frames before it. Fewer than `least` messages mean that the node gave up.
async fn ask_bundled(
    bundler: &Arc<Bundler>,
    question: Vec<Message>,
    least: usize,
) -> Result<(Answer, FrameRun), Failure> {
    let heard = bundler.ask(question).await?;
    let is_whole = heard.len() >= least;
    let mut frames = no_frames();
    let mut last = None;
    for message in heard {
        last = match wire::unpack_reply(message)? {
            (Answer::Frames(heads), payloads) => {
                extend(&mut frames, heads, payloads)?;
                None
            }
            (answer, _) => Some(answer),
        };
    }
    let last = last.filter(|_| is_whole).ok_or_else(|| LinkError::Cut("no answer".to_owned()))?;
    Ok((last, frames))
}

/// An answer to something else.
const UNEXPECTED: Malformed = Malformed("an answer to something else");

async fn answer(call: &mut dyn Call) -> Result<(Answer, Pieces), Failure> {
    reply_in(call.receive_pieces().await?)
}

fn reply_in(message: Option<Pieces>) -> Result<(Answer, Pieces), Failure> {
    // The other side gave up without a word.
    let message = message.ok_or_else(|| LinkError::Cut("no answer".to_owned()))?;
    wire::unpack_reply(message)
}

async fn done(call: &mut dyn Call) -> Result<(), Failure> {
    match answer(call).await? {
        (Answer::Done(_), _) => Ok(()),
        _ => Err(UNEXPECTED.into()),
    }
}

/// What the caller hears of a failure; why a drive is away is only known here.
fn heard(drive: DriveId) -> impl FnOnce(Failure) -> ShardError {
    move |failure| {
        if let Failure::Link(error) = &failure {
            tracing::debug!(%drive, %error, "a node does not answer for its drive");
        }
        failure.of(drive)
    }
}

#[async_trait::async_trait]
impl ShardTransport for RemoteTransport {
    fn watches_reads(&self, _: DriveId) -> bool {
        true
    }

    async fn create(
        &self,
        drive: DriveId,
        header: ShardHeader,
    ) -> Result<Box<dyn ShardWriter>, ShardError> {
        if header.frames() <= 1 {
            let (bundler, clock) = (self.changes.clone(), self.clock.clone());
            let (frames, limit) = (Vec::new(), self.deadlines.commit);
            return Ok(Box::new(WholeWriter { drive, header, frames, bundler, clock, limit }));
        }
        let begun =
            twice_within(&*self.clock, self.deadlines.ask, || self.begin_shard(drive, header));
        Ok(Box::new(begun.await.map_err(heard(drive))?))
    }

    async fn read(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
    ) -> Result<Vec<Frame>, ShardError> {
        Ok(self.read_pooled(drive, id, first, count, &FramePool::default()).await?.frames)
    }

    async fn read_pooled(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
        pool: &FramePool,
    ) -> Result<FrameRun, ShardError> {
        twice(|| self.frames(drive, id, first, count, pool)).await.map_err(heard(drive))
    }

    async fn header(&self, drive: DriveId, id: ShardId) -> Result<ShardHeader, ShardError> {
        let asked = self.ask(drive, self.deadlines.ask, Operation::Header(id.into()));
        let header = match asked.await.map_err(heard(drive))? {
            Answer::Header(header) => header.try_into(),
            _ => Err(UNEXPECTED),
        };
        header.map_err(|error| Failure::from(error).of(drive))
    }

    async fn delete(&self, drive: DriveId, id: ShardId) -> Result<bool, ShardError> {
        let question = wire::pack(&Request::new(drive, Operation::Delete(id.into())));
        let ask = || ask_bundled(&self.changes, vec![question.clone()], 1);
        match twice_within(&*self.clock, self.deadlines.ask, ask).await.map_err(heard(drive))?.0 {
            Answer::Deleted(was_there) => Ok(was_there),
            _ => Err(Failure::from(UNEXPECTED).of(drive)),
        }
    }

    async fn list(
        &self,
        drive: DriveId,
        mut after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<ShardHeader>, ShardError> {
        let mut headers = Vec::new();
        loop {
            let asked = (limit - headers.len()).min(PAGE_MAX);
            let page = self.page(drive, after, asked).await.map_err(heard(drive))?;
            after = page.last().map(|header| header.id);
            let is_last = page.len() < asked;
            headers.extend(page);
            if is_last || headers.len() >= limit {
                return Ok(headers);
            }
        }
    }

    async fn presence(
        &self,
        drive: DriveId,
        ids: Vec<ShardId>,
    ) -> Result<Vec<Presence>, ShardError> {
        self.presences(drive, &ids, Ids::from).await
    }

    async fn listed(&self, drive: DriveId, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        self.presences(drive, &ids, |ids| Ids { names_suffice: true, ..ids.into() }).await
    }

    async fn scrub(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        budget: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError> {
        let ScrubBudget { bytes, shards } = budget;
        let scrub = Scrub { after: after.map(Into::into), bytes, shards: shards as u64 };
        let asked = self.ask(drive, self.deadlines.work, Operation::Scrub(scrub));
        let slice = match asked.await.map_err(heard(drive))? {
            Answer::Slice(slice) => slice.try_into(),
            _ => Err(UNEXPECTED),
        };
        slice.map_err(|error| Failure::from(error).of(drive))
    }

    async fn compact(&self, drive: DriveId, budget_bytes: u64) -> Result<Compacted, ShardError> {
        let asked = self.ask(drive, self.deadlines.work, Operation::Compact(budget_bytes));
        match asked.await.map_err(heard(drive))? {
            Answer::Compacted(moved) => Ok(moved.into()),
            _ => Err(Failure::from(UNEXPECTED).of(drive)),
        }
    }

    async fn status(&self, drive: DriveId) -> DriveStatus {
        self.figures(drive, Ask { now: false }).await
    }

    async fn look_now(&self, drive: DriveId) -> DriveStatus {
        self.figures(drive, Ask { now: true }).await
    }

    async fn refilled(&self, drive: DriveId, refill: RefillId) -> Result<(), ShardError> {
        let asked = self.ask(drive, self.deadlines.ask, Operation::Refilled(refill.get()));
        match asked.await.map_err(heard(drive))? {
            Answer::Done(_) => Ok(()),
            _ => Err(Failure::from(UNEXPECTED).of(drive)),
        }
    }
}

/// A shard of one frame for another node. It stays here until its commit, which is one question.
struct WholeWriter {
    drive: DriveId,
    header: ShardHeader,
    frames: Vec<Frame>,
    bundler: Arc<Bundler>,
    clock: Arc<dyn Clock>,
    limit: Duration,
}

#[async_trait::async_trait]
impl ShardWriter for WholeWriter {
    async fn write(&mut self, frames: Vec<Frame>) -> Result<(), ShardError> {
        self.frames.extend(frames);
        let is_too_long = self.frames.iter().any(|frame| frame.payload.len() > FRAME_BYTES);
        if self.frames.len() > 1 || is_too_long {
            return Err(ShardError::Misuse(self.header.id));
        }
        Ok(())
    }

    async fn commit(self: Box<Self>) -> Result<(), ShardError> {
        let Self { drive, header, frames, bundler, clock, limit } = *self;
        let create = Request::new(drive, Operation::Create(header.into()));
        let question = [wire::pack(&create), wire::feed_whole(frames)];
        // The first "done" only says that the shard was begun.
        let ask = || ask_bundled(&bundler, question.to_vec(), 2);
        match twice_within(&*clock, limit, ask).await.map_err(heard(drive))?.0 {
            Answer::Done(_) => Ok(()),
            _ => Err(Failure::from(UNEXPECTED).of(drive)),
        }
    }
}

/// A shard on its way to another node. Dropping it drops the call, and the other side then drops the shard.
struct RemoteWriter {
    drive: DriveId,
    id: ShardId,
    call: Box<dyn Call>,
    /// Set when the node has acknowledged the creation.
    is_created: bool,
    unsent_frames: u64,
    clock: Arc<dyn Clock>,
    deadlines: Deadlines,
}

impl RemoteWriter {
    /// Waits for the node's first answer, unless that has come.
    async fn created(&mut self) -> Result<(), Failure> {
        if !self.is_created {
            let delivery = self.call.delivery();
            let answered = done(&mut *self.call);
            while_delivering(&*self.clock, self.deadlines.ask, delivery, answered).await?;
            self.is_created = true;
        }
        Ok(())
    }

    /// Waits for the node's last answer.
    async fn outcome(&mut self) -> Result<(), Failure> {
        self.created().await?;
        done(&mut *self.call).await
    }

    /// A refused message means that the other side has ended the call; most often it has said why.
    async fn why(&mut self, error: LinkError) -> Failure {
        if error == LinkError::Silent {
            return error.into();
        }
        let clock = self.clock.clone();
        let said = within(&*clock, self.deadlines.ask, self.outcome()).await;
        said.err().filter(|said| !matches!(said, Failure::Link(_))).unwrap_or(error.into())
    }
}

#[async_trait::async_trait]
impl ShardWriter for RemoteWriter {
    async fn write(&mut self, frames: Vec<Frame>) -> Result<(), ShardError> {
        if frames.iter().any(|frame| frame.payload.len() > FRAME_BYTES) {
            return Err(ShardError::Misuse(self.id));
        }
        self.unsent_frames = self.unsent_frames.saturating_sub(frames.len() as u64);
        let mut frames = frames.into_iter();
        // Without frames one empty message is sent, because only sending shows that the call has ended.
        for _ in 0..frames.len().div_ceil(MESSAGE_FRAMES).max(1) {
            let message = wire::feed(frames.by_ref().take(MESSAGE_FRAMES).collect());
            let delivery = self.call.delivery();
            let sent = self.call.send(message);
            let sent = while_delivering(&*self.clock, self.deadlines.transfer, delivery, sent);
            if let Err(error) = sent.await {
                return Err(heard(self.drive)(self.why(error).await));
            }
        }
        // A caller keeps only its first frames for another drive, so it must learn of a refusal before it writes more.
        if self.unsent_frames > 0 {
            self.created().await.map_err(heard(self.drive))?;
        }
        Ok(())
    }

    async fn commit(mut self: Box<Self>) -> Result<(), ShardError> {
        let (clock, limit) = (self.clock.clone(), self.deadlines.commit);
        let delivery = self.call.delivery();
        let exchange = async {
            let commit = wire::pack(&Feed { frames: None, commit: true });
            if let Err(error) = self.call.send_with_next(commit).await {
                return Err(self.why(error).await);
            }
            self.call.finish();
            self.outcome().await
        };
        while_delivering(&*clock, limit, delivery, exchange).await.map_err(heard(self.drive))
    }

    fn delivery(&self) -> Option<DeliveryMeter> {
        self.call.delivery()
    }
}
