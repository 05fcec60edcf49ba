//! The machine as openraft drives it.
//!
//! Entries that openraft hands over in one call are evaluated together, as one group over one view, and written as one
//! batch with the last one's log id; where they change much, as several groups. Within a group each demand sees those before it exactly as if each had been
//! written by itself, so it makes no difference to the state which entries come together.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{Stream, TryStreamExt as _};
use kv::engine::{Demand, Done, Group, Refused, SessionTable, closed};
use kv::{Event, KvError, SessionInfo};
use openraft::entry::RaftEntry as _;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use runtime::off_the_runtime;
use types::Revision;

use super::super::log::PayloadReader;
use super::super::proposal::Proposal;
use super::super::types::{Answers, Entry, LogId, StoredMembership, TypeConfig};
use super::snapshot::{Builder, Receiving, Snapshot, SnapshotData, SnapshotMeta, Staged};
use super::state::{self, State};
use super::store::{Changes, Newest};
use super::{ENDED_WINDOWS_KEPT, Machine, Shared, face, importing};

/// What one group may hold, and what it may change before the rest waits for another one: bounds its memory, and the
/// time until its first answer.
const GROUP_ENTRIES: usize = 64;
const GROUP_BYTES: usize = 4 << 20;

type Responder = openraft::storage::ApplyResponder<TypeConfig>;

/// What of an entry the machine looks at.
enum Content {
    /// Nothing but its log id.
    Blank,
    Demands(Vec<Demand>),
    Membership(StoredMembership),
}

/// What changes everything, and comes alone.
enum Filling {
    Import(Vec<Event>),
    Imported { revision: Revision, sessions: Vec<SessionInfo> },
}

/// Entries that will be evaluated together, and who waits for each.
#[derive(Default)]
struct Gathered {
    entries: Vec<(LogId, Content)>,
    responders: Vec<Option<Responder>>,
    bytes: usize,
}

fn io_error(error: KvError) -> io::Error {
    let kind = match &error {
        KvError::Full(_) => io::ErrorKind::StorageFull,
        KvError::Corrupt(_) => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

/// What is to be done with an entry.
enum Work {
    Group(Content),
    Alone(Filling),
}

fn work(log_id: LogId, entry: Entry) -> Result<Work, KvError> {
    Ok(match entry.payload {
        EntryPayload::Blank => Work::Group(Content::Blank),
        EntryPayload::Membership(membership) => {
            Work::Group(Content::Membership(StoredMembership::new(Some(log_id), membership)))
        }
        EntryPayload::Normal(payload) => match Proposal::decode(&payload)? {
            Proposal::Group(demands) => Work::Group(Content::Demands(demands)),
            Proposal::Import(events) => Work::Alone(Filling::Import(events)),
            Proposal::Imported { revision, sessions } => {
                Work::Alone(Filling::Imported { revision, sessions })
            }
        },
    })
}

fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

impl Machine {
    /// Takes an entry into the group, or does at once what cannot wait in one.
    async fn take(
        &self,
        gathered: &mut Gathered,
        entry: Entry,
        responder: Option<Responder>,
    ) -> Result<(), KvError> {
        let (log_id, bytes) = (entry.log_id(), payload_bytes(&entry));
        match work(log_id, entry)? {
            Work::Group(content) => {
                gathered.entries.push((log_id, content));
                gathered.responders.push(responder);
                gathered.bytes += bytes;
            }
            Work::Alone(filling) => {
                self.flush(gathered).await?;
                let fill = move |shared: &Shared| shared.fill(log_id, filling, responder);
                self.on_thread(fill).await?;
                self.shared.since_snapshot.add(1, bytes as u64);
                return Ok(());
            }
        }
        let is_full = gathered.entries.len() >= GROUP_ENTRIES || gathered.bytes >= GROUP_BYTES;
        if is_full || self.shared.wanted.is_at(log_id.index) {
            self.flush(gathered).await?;
        }
        Ok(())
    }

    /// Evaluates what was gathered, writes what comes of it, shows it and answers the proposers.
    async fn flush(&self, gathered: &mut Gathered) -> Result<(), KvError> {
        let gathered = std::mem::take(gathered);
        if gathered.entries.is_empty() {
            return Ok(());
        }
        let (entries, bytes) = (gathered.entries.len() as u64, gathered.bytes as u64);
        self.on_thread(move |shared| shared.answer(gathered)).await?;
        self.shared.since_snapshot.add(entries, bytes);
        Ok(())
    }

    /// Runs `work` on the thread that applies entries.
    async fn on_thread(
        &self,
        work: impl FnOnce(&Shared) -> Result<(), KvError> + Send + 'static,
    ) -> Result<(), KvError> {
        // The pool is part of `Shared`: a queued call must not keep that alive.
        let shared = Arc::downgrade(&self.shared);
        let work = move || work(&*shared.upgrade().ok_or_else(closed)?);
        self.shared.applier.run(work).await.map_err(|_| closed())?
    }

    /// Applies entries as one call of openraft does, and gives what came of each: openraft's responders cannot be made
    /// outside of it.
    #[cfg(test)]
    pub(in super::super) fn apply_group(
        &self,
        entries: Vec<Entry>,
    ) -> Result<Vec<Answers>, KvError> {
        let (mut told, mut group) = (Vec::new(), Vec::new());
        for entry in entries {
            let log_id = entry.log_id();
            match work(log_id, entry)? {
                Work::Group(content) => group.push((log_id, content)),
                Work::Alone(filling) => {
                    told.extend(self.shared.apply(std::mem::take(&mut group))?);
                    told.push(Answers(vec![self.shared.apply_filling(log_id, filling)?]));
                }
            }
        }
        told.extend(self.shared.apply(group)?);
        Ok(told)
    }
}

impl Shared {
    /// Applies what was gathered, and answers the proposers.
    fn answer(&self, gathered: Gathered) -> Result<(), KvError> {
        let told = self.apply(gathered.entries)?;
        for (responder, answers) in gathered.responders.into_iter().zip(told) {
            if let Some(responder) = responder {
                responder.send(answers);
            }
        }
        Ok(())
    }

    /// What came of each entry, in order.
    fn apply(&self, entries: Vec<(LogId, Content)>) -> Result<Vec<Answers>, KvError> {
        let mut guard = self.state.lock();
        let state = guard.as_mut().ok_or_else(closed)?;
        let mut told = Vec::with_capacity(entries.len());
        let mut entries = entries.into_iter().peekable();
        while entries.peek().is_some() {
            self.apply_some(state, &mut entries, &mut told)?;
        }
        Ok(told)
    }

    /// Applies entries as one group, until what they change is enough for one write.
    fn apply_some(
        &self,
        state: &mut State,
        entries: &mut impl Iterator<Item = (LogId, Content)>,
        told: &mut Vec<Answers>,
    ) -> Result<(), KvError> {
        let view = state.view();
        let base = Newest(&*view);
        // A copy until it is written: whoever persists marks what the store has.
        let mut applied = state.applied.clone();
        let mut membership = None;
        let (mut decided, changes) = {
            let table = self.sessions.read();
            let mut group = Group::new(&base, &*table)
                .keep_windows(ENDED_WINDOWS_KEPT, table.ended_with_outcomes());
            while group.bytes() < GROUP_BYTES
                && let Some((log_id, content)) = entries.next()
            {
                group.begin_entry();
                told.push(evaluate(&mut group, content, applied.importing, &mut membership)?);
                applied.log_id = Some(log_id);
            }
            let decided = group.decide();
            if !applied.importing {
                applied.revision = decided.revision;
            }
            let mut changes = state::marks(&applied, membership.as_ref());
            state::put_decided(&mut changes, &decided, &table);
            (decided, changes)
        };
        // The disk may take its time: who asks what is known of a batch does not wait for it.
        state.store.write(changes)?;
        state.applied = applied;
        state::publish(&mut decided, &mut self.sessions.write());
        if let Some(membership) = membership {
            state.membership = membership;
        }
        self.commits.fetch_add(decided.commits, Ordering::Relaxed);
        self.show(state);
        self.history.push(decided.changes);
        Ok(())
    }

    /// Lets readers see what was written.
    fn show(&self, state: &State) {
        self.set_face(face(state));
        self.spare_bytes.store(state.store.spare_bytes(), Ordering::Relaxed);
        self.applied.send_replace(state.applied.clone());
        self.serve_pin(state);
    }

    /// Does a part of an import.
    fn fill(
        &self,
        log_id: LogId,
        filling: Filling,
        responder: Option<Responder>,
    ) -> Result<(), KvError> {
        let answer = self.apply_filling(log_id, filling)?;
        if let Some(responder) = responder {
            responder.send(Answers(vec![answer]));
        }
        Ok(())
    }

    fn apply_filling(
        &self,
        log_id: LogId,
        filling: Filling,
    ) -> Result<Result<Done, KvError>, KvError> {
        let mut guard = self.state.lock();
        let state = guard.as_mut().ok_or_else(closed)?;
        let (mut changes, mut table) = (Changes::new(), None);
        let mut applied = state.applied.clone();
        applied.log_id = Some(log_id);
        let may_fill = applied.importing || state.is_new(&self.sessions.read());
        let answer = match filling {
            // The end of an import, once more: its first answer was lost.
            Filling::Imported { revision, .. } if !may_fill && revision == applied.revision => {
                Ok(Done::Unit)
            }
            _ if !may_fill => Err(KvError::Unavailable(
                "something was written to this store before: only an empty one can be filled"
                    .to_owned(),
            )),
            Filling::Import(events) => {
                state::put_imported(&mut changes, &mut applied, events);
                Ok(Done::Unit)
            }
            Filling::Imported { revision, .. } if revision < applied.revision => {
                Err(KvError::Unavailable(format!(
                    "records up to revision {} were brought, and the end says {revision}",
                    applied.revision
                )))
            }
            Filling::Imported { revision, sessions } => {
                table = Some(state::put_sessions(&mut changes, sessions));
                (applied.importing, applied.revision) = (false, revision);
                Ok(Done::Unit)
            }
        };
        changes.extend(state::marks(&applied, None));
        state.store.write(changes)?;
        state.applied = applied;
        if let Some(table) = table {
            *self.sessions.write() = table;
        }
        if !state.applied.importing {
            self.history.restart(state.applied.revision);
        }
        self.show(state);
        Ok(answer)
    }

    /// Replaces everything by a snapshot that has arrived.
    fn install(&self, Staged { store, point }: Staged) -> Result<(), KvError> {
        // First all that may be refused, then the name, then what readers see.
        let (new, sessions): (State, SessionTable) = State::load(store)?;
        if new.applied != point.applied {
            return Err(kv_fjall::record::damaged("a snapshot changed while it was staged"));
        }
        self.place.promote(&*new.store)?;
        let mut persisted = self.persisted.lock();
        let mut guard = self.state.lock();
        let old = guard.as_mut().ok_or_else(closed)?;
        let replaced = std::mem::replace(old, new);
        *self.sessions.write() = sessions;
        *persisted = super::Persisted { store: old.store.number(), index: old.applied.index() };
        *self.durable.lock() = old.applied.index();
        self.history.restart(old.applied.revision);
        self.show(old);
        replaced.store.retire(true);
        Ok(())
    }
}

/// Evaluates an entry behind all that the group holds.
fn evaluate(
    group: &mut Group<'_, Newest<'_>>,
    content: Content,
    importing: bool,
    membership: &mut Option<StoredMembership>,
) -> Result<Answers, KvError> {
    let mut answers = Answers::default();
    match content {
        Content::Blank => {}
        Content::Membership(stored) => *membership = Some(stored),
        Content::Demands(demands) if importing => {
            answers.0 = demands.iter().map(|_| Err(self::importing())).collect();
        }
        Content::Demands(demands) => {
            for demand in demands {
                answers.0.push(answer(group.evaluate(demand))?);
            }
        }
    }
    Ok(answers)
}

/// Tells what every replica answers alike from what only a disk of this one says.
fn answer(evaluated: Result<Done, Refused>) -> Result<Result<Done, KvError>, KvError> {
    match evaluated {
        Ok(done) => Ok(Ok(done)),
        Err(Refused::Answer(error)) => Ok(Err(error)),
        Err(Refused::Unreadable(error)) => Err(error),
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        self.0.since_snapshot.clear();
        self.0.take_snapshot().map_err(io_error)
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.shared.state.lock();
        let state = state.as_ref().ok_or_else(closed).map_err(io_error)?;
        Ok((state.applied.log_id, state.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        self.shared.check().map_err(io_error)?;
        let entries: Vec<_> = entries.try_collect().await?;
        let end = entries.last().map_or(0, |(entry, _)| entry.log_id.index + 1);
        let mut payloads = self.log.as_ref().map(|log| PayloadReader::new(log, end));
        let mut gathered = Gathered::default();
        let mut applied = Ok(());
        for (mut entry, responder) in entries {
            if let Some(payloads) = &mut payloads {
                entry = payloads.complete(entry).await?;
            }
            applied = self.take(&mut gathered, entry, responder).await;
            if applied.is_err() {
                break;
            }
        }
        if applied.is_ok() {
            applied = self.flush(&mut gathered).await;
        }
        applied.inspect_err(|error| self.shared.fail(error)).map_err(io_error)
    }

    /// None while somebody is sent a snapshot: the entries behind that one are what it needs next, and a newer snapshot
    /// would let them be purged. It is asked again.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let may_wait = !force && self.shared.holds_log();
        (!may_wait).then(|| Builder(self.shared.clone()))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder(self.shared.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let shared = &self.shared;
        let install = || {
            let staged = match snapshot {
                SnapshotData::Staged(staged) => staged,
                SnapshotData::Pinned(pinned) => {
                    let cluster = shared.options.cluster.clone();
                    let mut receiving = Receiving::new(shared.place.stage()?, cluster);
                    let mut chunks = pinned.chunks();
                    while let Some(chunk) = chunks.next()? {
                        receiving.chunk(&chunk)?;
                    }
                    receiving.finish()?
                }
            };
            if staged.point.meta() != *meta {
                return Err(KvError::Corrupt(
                    "a snapshot is of another entry than was announced".to_owned(),
                ));
            }
            shared.install(staged)
        };
        off_the_runtime(install).inspect_err(|error| shared.fail(error)).map_err(io_error)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let applied = self.shared.applied.borrow().log_id;
        match applied {
            Some(_) => {
                off_the_runtime(|| self.shared.snapshot_to_send()).map(Some).map_err(io_error)
            }
            None => Ok(None),
        }
    }
}
