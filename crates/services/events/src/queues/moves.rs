//! `/queue-moves/ID`: the tasks that send the dead letters of one queue back. They need format 5.
//!
//! The record has the queue's id, so a later queue of the same name inherits no task. [`super::QueueMover`] does the work.

use kv::control::{self, FORMAT_VERSION, QUEUE_MOVES};
use kv::{Batch, Cursor, Key, KeyRange, KvError, Write, transact};
use serde::{Deserialize, Serialize};
use tenancy::{Author, QueueAddress};
use types::{AccountId, QueueName, Revision, UnixMillis};

use super::keys::{MessageNumber, QueueReads};
use super::record::EventQueue;
use crate::error::EventError;
use crate::handle::Events;
use crate::message;

/// A queue keeps this many tasks.
pub const MOVES_KEPT: usize = 10;

/// The wishes of the caller who starts a task.
#[derive(Clone, Debug)]
pub struct NewMove {
    /// A queue of the same tenant; by default each message returns to the queue that it came from.
    pub destination: Option<QueueName>,
    /// The most messages in a second; at least 1.
    pub per_second: Option<u32>,
    /// Each step needs this caller's rights.
    pub author: Author,
}

/// A task that moves the messages which a dead-letter queue held at its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveTask {
    /// A UUID.
    pub id: String,
    /// Whether it runs, or why it has ended.
    pub state: MoveState,
    /// See [`NewMove::destination`].
    pub destination: Option<QueueName>,
    /// See [`NewMove::per_second`].
    pub per_second: Option<u32>,
    /// The time of its start.
    pub started_at_ms: UnixMillis,
    /// The messages that were available at its start.
    pub total: u64,
    /// The messages that it has moved.
    pub moved: u64,
    /// The foremost cause for which it has left a message behind.
    pub failure: Option<MoveFailure>,
    /// `None` once it has ended.
    pub(super) author: Option<Author>,
    /// The first message that it has not passed.
    pub(super) next: MessageNumber,
    /// Messages that arrive after this revision stay, or one that keeps failing would circle without end.
    pub(super) last_revision: u64,
}

/// The state of a [`MoveTask`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveState {
    /// Messages remain.
    Running,
    /// It has moved all messages that no reader had hidden.
    Completed,
    /// A caller has stopped it.
    Cancelled,
    /// It has left messages behind; see [`MoveTask::failure`].
    Failed,
}

/// Why a message stays in the dead-letter queue. The cause that a tenant should mend first comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveFailure {
    /// The author lacks a right on the source or the destination.
    Denied,
    /// The source or the destination was deleted.
    NoQueue,
    /// The destination has reached its limit.
    QueueFull,
    /// The message is no dead letter, and the task names no destination.
    NoOrigin,
    /// The message is damaged.
    Unreadable,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct QueueMoves {
    v: u32,
    /// The id of the dead-letter queue.
    pub(super) queue: u64,
    tenant: AccountId,
    name: QueueName,
    /// The newest comes first, and only that one can be running.
    tasks: Vec<MoveTask>,
}

impl MoveTask {
    pub(super) fn note(&mut self, failure: MoveFailure) {
        self.failure = Some(self.failure.map_or(failure, |known| known.min(failure)));
    }

    /// Ends the task by itself, with the outcome of its work so far.
    pub(super) fn finish(&mut self) {
        self.end(if self.failure.is_some() { MoveState::Failed } else { MoveState::Completed });
    }

    fn end(&mut self, state: MoveState) {
        self.state = state;
        self.author = None;
    }
}

impl QueueMoves {
    fn of(queue: &EventQueue) -> Self {
        Self {
            v: FORMAT_VERSION,
            queue: queue.id,
            tenant: queue.tenant,
            name: queue.name.clone(),
            tasks: Vec::new(),
        }
    }

    pub(super) fn key(&self) -> Result<Key, KvError> {
        Ok(QUEUE_MOVES.key(&[&format!("{:016x}", self.queue)])?)
    }

    pub(super) fn address(&self) -> QueueAddress {
        QueueAddress { owner: self.tenant, name: self.name.clone() }
    }

    pub(super) fn running(&mut self) -> Option<&mut MoveTask> {
        self.tasks.first_mut().filter(|task| task.state == MoveState::Running)
    }
}

impl Events {
    /// Starts a task on the dead-letter queue `source`, and returns its id.
    ///
    /// # Errors
    /// [`EventError`], also if no queue sends its dead letters to `source`, or if a task runs there.
    #[runtime::boxed]
    pub async fn start_move(
        &self,
        source: &EventQueue,
        new: NewMove,
    ) -> Result<String, EventError> {
        self.require_format_5("StartMessageMoveTask").await?;
        let queues = self.queues(Some(source.tenant)).await?;
        if !queues.iter().any(|queue| queue.sends_dead_letters_to(&source.name)) {
            return Err(EventError::invalid(
                "Source queue must be configured as a Dead Letter Queue.",
            ));
        }
        if new.destination.as_ref() == Some(&source.name) {
            return Err(EventError::invalid("The destination must differ from the source queue."));
        }
        if self.awaits_reconcile().await? {
            return Err(EventError::invalid(
                "Move tasks rest after a restore, until an operator has run `undercroft meta reconcile`.",
            ));
        }
        let runtime = &self.feeds.runtime;
        transact(runtime, || async {
            let (mut moves, read) = self.read_moves(source).await?;
            if moves.running().is_some() {
                return Err(EventError::invalid(
                    "There is already a task running. Only one active task is allowed for a source queue arn at a \
                     given time.",
                ));
            }
            let (current, _) = self.reread(source).await?;
            let Some(counter) = QueueReads::new(&*self.feeds.kv, &current).counter().await? else {
                return self.after_purge(&current).await.map(|_| None);
            };
            let id = message::uuid(runtime.entropy.u128());
            let task = MoveTask {
                id: id.clone(),
                state: MoveState::Running,
                destination: new.destination.clone(),
                per_second: new.per_second,
                started_at_ms: runtime.clock.now(),
                total: self.queue_length(&current).await?.visible,
                moved: 0,
                failure: None,
                author: Some(new.author.clone()),
                next: MessageNumber::default(),
                last_revision: counter.revision.0,
            };
            moves.tasks.insert(0, task);
            moves.tasks.truncate(MOVES_KEPT);
            Ok(self.store_moves(&moves, read).await?.then_some(id))
        })
        .await
    }

    /// Stops a task. No message moves after this returns, and those that have moved stay where they are. `None` if the
    /// queue has no such task.
    ///
    /// # Errors
    /// [`EventError`], also if the task has ended.
    #[runtime::boxed]
    pub async fn cancel_move<'a>(
        &'a self,
        source: &'a EventQueue,
        id: &'a str,
    ) -> Result<Option<MoveTask>, EventError> {
        transact(&self.feeds.runtime, || async {
            let (mut moves, read) = self.read_moves(source).await?;
            let Some(task) = moves.tasks.iter_mut().find(|task| task.id == id) else {
                return Ok(Some(None));
            };
            if task.state != MoveState::Running {
                return Err(EventError::invalid("The task has already ended."));
            }
            task.end(MoveState::Cancelled);
            let cancelled = task.clone();
            Ok(self.store_moves(&moves, read).await?.then_some(Some(cancelled)))
        })
        .await
    }

    /// The last [`MOVES_KEPT`] tasks of a queue. The newest comes first.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn moves(&self, source: &EventQueue) -> Result<Vec<MoveTask>, KvError> {
        Ok(self.read_moves(source).await?.0.tasks)
    }

    async fn read_moves(
        &self,
        source: &EventQueue,
    ) -> Result<(QueueMoves, Option<Revision>), KvError> {
        let empty = QueueMoves::of(source);
        let found = control::read(&*self.feeds.kv, &empty.key()?).await?;
        Ok(found.map_or((empty, None), |(moves, read)| (moves, Some(read))))
    }

    /// `false` after a conflict.
    async fn store_moves(
        &self,
        moves: &QueueMoves,
        read: Option<Revision>,
    ) -> Result<bool, KvError> {
        let mut batch = Batch::default();
        control::put(&mut batch, moves.key()?, read, moves)?;
        self.feeds.commit(batch).await
    }

    /// The records of all queues. A damaged one stops no other task, and `undercroft check` reports it.
    pub(super) async fn all_moves(&self) -> Result<Vec<(QueueMoves, Revision)>, KvError> {
        let range = KeyRange::prefix(&QUEUE_MOVES.prefix(&[])?);
        let mut records = Cursor::live(&*self.feeds.kv, range);
        let mut all = Vec::new();
        while let Some(entry) = records.next().await? {
            all.extend(control::parse(&entry.value).map(|moves| (moves, entry.revision)));
        }
        Ok(all)
    }

    /// Deletes the records of the queues that are gone.
    pub(super) async fn forget_moves(&self) -> Result<(), EventError> {
        for (moves, _) in self.all_moves().await? {
            match self.queue(moves.tenant, moves.name.as_str()).await {
                Ok(queue) if queue.id == moves.queue => continue,
                Ok(_) | Err(EventError::NoQueue(_)) => {}
                Err(error) => return Err(error),
            }
            let mut batch = Batch::default();
            batch.write(Write::Delete(moves.key()?));
            self.feeds.commit(batch).await?;
        }
        Ok(())
    }
}
