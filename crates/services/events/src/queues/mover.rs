//! The worker `queue-moves`: carries out the tasks that send dead letters back.
//!
//! One commit removes some messages from the source, adds them to their destination and stores the task's place. So a
//! crash neither loses nor repeats a message, and the guard on the task's record makes a cancellation exact.

use std::collections::HashMap;
use std::time::Duration;

use kv::{Batch, Guard, KvError, control};
use runtime::{Gauge, Progress, Worker};
use tenancy::action::events::{DeleteMessage, ReceiveMessage, SendMessage};
use tenancy::action::{Action, Unconditional};
use tenancy::{ActingAuthor, Gate, QueueAddress, QueueRef, Refusal};
use types::{QueueName, Revision};

use super::BATCH_MAX_MESSAGES;
use super::keys::{FoundMessage, MessageNumber, QueueEdit, counted};
use super::moves::{MoveFailure, MoveTask, QueueMoves};
use super::record::EventQueue;
use super::sealing::{MessageContent, OpenedMessage};
use super::send::MESSAGES_MAX;
use crate::error::EventError;
use crate::handle::Events;
use crate::message;

/// A new task begins within this time.
const POLL: Duration = Duration::from_secs(2);
const CONFLICT_PAUSE: Duration = Duration::from_millis(100);

/// Runs the move tasks of all queues in turns.
pub struct QueueMover {
    events: Events,
    /// Reports to the audit log.
    gate: Gate,
    moved: u64,
    /// The monotonic time of each task's next step, by the id of its queue.
    next_steps: HashMap<u64, Duration>,
}

/// Why a step moves nothing.
enum MoveStop {
    Failed(MoveFailure),
    /// A later step may succeed.
    Retry(EventError),
}

/// The next messages of a task that share their destination.
struct MessageRun {
    destination: QueueName,
    messages: Vec<(FoundMessage, MessageContent)>,
}

/// The changes of one step to the two queues.
#[derive(Default)]
struct PlannedStep {
    batch: Batch,
    messages: u64,
    destination: Option<EventQueue>,
    /// The first message of the run for which the destination has no room.
    left_from: Option<MessageNumber>,
}

impl From<EventError> for MoveStop {
    fn from(error: EventError) -> Self {
        match error {
            EventError::NoQueue(_) => Self::Failed(MoveFailure::NoQueue),
            error => Self::Retry(error),
        }
    }
}

impl From<KvError> for MoveStop {
    fn from(error: KvError) -> Self {
        Self::Retry(error.into())
    }
}

impl From<Refusal> for MoveStop {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::AccessDenied | Refusal::NoSuchBucket => Self::Failed(MoveFailure::Denied),
            // The task continues when this site is the primary again.
            Refusal::NotPrimary(cause) => Self::Retry(EventError::invalid(cause.to_string())),
            Refusal::Kv(error) => error.into(),
        }
    }
}

impl QueueMover {
    /// For the queues of a cluster.
    pub fn new(events: Events, gate: Gate) -> Self {
        Self { events, gate, moved: 0, next_steps: HashMap::new() }
    }

    async fn round(&mut self) -> Result<Progress, EventError> {
        let clock = self.events.feeds.runtime.clock.clone();
        let mut next_steps = HashMap::new();
        let mut errors = Vec::new();
        for (mut moves, read) in self.events.all_moves().await? {
            // A restore revives tasks that were cancelled since, and the rights of authors who have lost them.
            if moves.running().is_none() || self.events.awaits_reconcile().await? {
                continue;
            }
            let queue = moves.queue;
            let now = clock.monotonic();
            let mut next_step = self.next_steps.get(&queue).copied().unwrap_or(now);
            if next_step <= now {
                let pause = self.advance(moves, read).await.map_err(|error| errors.push(error));
                next_step = now + pause.unwrap_or(POLL);
            }
            next_steps.insert(queue, next_step);
        }
        self.next_steps = next_steps;
        // A worker pauses after an error, so one task's error counts only when no other task would wait for that.
        if errors.len() == self.next_steps.len()
            && let Some(error) = errors.pop()
        {
            return Err(error);
        }
        for error in errors {
            tracing::warn!(%error, "a step of a move task failed, and will be repeated");
        }
        let earliest = self.next_steps.values().min();
        Ok(match earliest.map_or(POLL, |at| at.saturating_sub(clock.monotonic())) {
            Duration::ZERO => Progress::More,
            pause => Progress::Idle(pause.min(POLL)),
        })
    }

    /// Commits one step of the running task. Returns the time from the start of this step to that of the next.
    async fn advance(
        &mut self,
        mut moves: QueueMoves,
        read: Revision,
    ) -> Result<Duration, EventError> {
        let address = moves.address();
        let source_id = moves.queue;
        let Some(task) = moves.running() else { return Ok(Duration::ZERO) };
        let per_second = task.per_second;
        let mut step = match self.plan(&address, source_id, task).await {
            Ok(step) => step,
            Err(MoveStop::Retry(error)) => return Err(error),
            Err(MoveStop::Failed(failure)) => {
                task.note(failure);
                task.finish();
                PlannedStep::default()
            }
        };
        control::put(&mut step.batch, moves.key()?, Some(read), &moves)?;
        if !self.events.feeds.commit(step.batch).await? {
            return Ok(CONFLICT_PAUSE);
        }
        if let Some(destination) = &step.destination {
            self.events.queue_state.readers.wake(destination);
        }
        self.moved += step.messages;
        let pause = per_second.and_then(|it| Duration::from_secs(step.messages).checked_div(it));
        Ok(pause.unwrap_or_default())
    }

    /// Plans the next step, and changes `task` as that step does.
    async fn plan(
        &self,
        address: &QueueAddress,
        source_id: u64,
        task: &mut MoveTask,
    ) -> Result<PlannedStep, MoveStop> {
        let now = self.events.feeds.runtime.clock.now();
        let author = task.author.as_ref().ok_or(MoveStop::Failed(MoveFailure::Denied))?;
        let author = author.acting_at(now);
        self.open::<ReceiveMessage>(&author, address).await?;
        let source = self.open::<DeleteMessage>(&author, address).await?;
        if source.id != source_id {
            return Err(MoveStop::Failed(MoveFailure::NoQueue));
        }
        let max = task.per_second.map_or(BATCH_MAX_MESSAGES, |it| it as usize);
        let page = self.events.read_page(&source, task.next, max).await?;
        if page.undecodable > 0 {
            task.note(MoveFailure::Unreadable);
        }
        let mut rest = page.rest;
        let mut step = PlannedStep::default();
        if let Some(run) = first_run(task, page.opened, now.0, &mut rest) {
            match self.plan_run(&author, &source, run).await {
                Ok(planned) => step = planned,
                // The messages of other sources can still return.
                Err(MoveStop::Failed(failure)) if task.destination.is_none() => task.note(failure),
                Err(stop) => return Err(stop),
            }
        }
        task.moved += step.messages;
        match step.left_from.or(rest).filter(|next| next.revision <= task.last_revision) {
            Some(next) => task.next = next,
            None => task.finish(),
        }
        Ok(step)
    }

    /// As on AWS, each message arrives as a new one: with another id, a new retention and no receipts.
    async fn plan_run(
        &self,
        author: &ActingAuthor,
        source: &EventQueue,
        run: MessageRun,
    ) -> Result<PlannedStep, MoveStop> {
        let events = &self.events;
        let entropy = &*events.feeds.runtime.entropy;
        let address = QueueAddress { owner: source.tenant, name: run.destination };
        let destination = self.open::<SendMessage>(author, &address).await?;
        let key = events.key_of(&destination, source.senders).await?;
        let mut departures = QueueEdit::new(source);
        let mut arrivals = QueueEdit::new(&destination);
        // The tenant's queues together do not grow, so only the destination's own limits apply.
        let bytes_max = events.queue_limit().0.try_into().unwrap_or(i64::MAX);
        let count_key = destination.count_key();
        let bytes_key = destination.bytes_key();
        let held = counted(events.feeds.kv.get(&count_key).await?.as_ref());
        let mut bytes = counted(events.feeds.kv.get(&bytes_key).await?.as_ref());
        let mut messages = 0;
        let mut left_from = None;
        for (found, content) in &run.messages {
            let id = message::uuid(entropy.u128());
            let record = events.new_record(id, destination.settings.delay_s);
            let prepared = key.seal(record, content, entropy);
            bytes += u64::from(prepared.message.counted_bytes);
            if held + messages >= MESSAGES_MAX.unsigned_abs() || bytes > bytes_max.unsigned_abs() {
                left_from = Some(found.number);
                break;
            }
            messages += 1;
            arrivals.add(&prepared);
            departures.remove(found);
        }
        if messages == 0 {
            return Err(MoveStop::Failed(MoveFailure::QueueFull));
        }
        let mut batch = departures.finish_with_arrivals(arrivals);
        batch.guard(Guard::AtMost(count_key, MESSAGES_MAX));
        batch.guard(Guard::AtMost(bytes_key, bytes_max));
        Ok(PlannedStep { batch, messages, destination: Some(destination), left_from })
    }

    /// The queue at `address`, if the author may still do `A` to it.
    async fn open<A: Action<Resource = QueueRef, Depends = Unconditional>>(
        &self,
        author: &ActingAuthor,
        address: &QueueAddress,
    ) -> Result<EventQueue, MoveStop> {
        let principal = author.principal().ok_or(Refusal::AccessDenied)?;
        let keys = author.keys().clone();
        let proof =
            self.gate.authorize_queue::<A>(principal, author.context(), keys, address.clone());
        Ok(EventQueue::authorized(&proof.await?.into_resource())?)
    }
}

/// Passes the messages that stay, and stops at the first one with a second destination, where `rest` then begins.
fn first_run(
    task: &mut MoveTask,
    opened: Vec<OpenedMessage>,
    now_ms: u64,
    rest: &mut Option<MessageNumber>,
) -> Option<MessageRun> {
    let mut run = None;
    for OpenedMessage { found, content } in opened {
        if found.number.revision > task.last_revision {
            break;
        }
        let Some(content) = content else {
            task.note(MoveFailure::Unreadable);
            continue;
        };
        // A reader of the dead-letter queue is working on it, or its delay has not ended.
        if found.message.due_ms > now_ms {
            continue;
        }
        let origin = found.message.origin.as_ref().and_then(|it| QueueName::new(&it.queue).ok());
        let Some(destination) = task.destination.clone().or(origin) else {
            task.note(MoveFailure::NoOrigin);
            continue;
        };
        let run = run.get_or_insert_with(|| MessageRun {
            destination: destination.clone(),
            messages: Vec::new(),
        });
        if run.destination != destination {
            *rest = Some(found.number);
            break;
        }
        run.messages.push((found, content));
    }
    run
}

#[async_trait::async_trait]
impl Worker for QueueMover {
    fn name(&self) -> &'static str {
        "queue-moves"
    }

    fn about(&self) -> &'static str {
        "Sends dead letters back, for the tasks of StartMessageMoveTask."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.round().await.map_err(|error| error.to_string())
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.moved, round: None, unit: "messages" }
    }
}
