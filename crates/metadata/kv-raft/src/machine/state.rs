//! The state of a machine and what an entry makes of it: a function of the two and of nothing else. Not here: files,
//! tasks and openraft's traits.

use std::ops::ControlFlow;
use std::sync::Arc;

use kv::engine::{Decided, SessionRecord, SessionTable};
use kv::{Event, KvError, SessionInfo, Versioned};
use kv_fjall::record::{
    damaged, decode_outcome, decode_session, encode_outcome, encode_session, encode_value,
};
use types::Revision;

use super::super::types::StoredMembership;
use super::Point;
use super::record::{
    APPLIED_KEY, Applied, FORMAT, FORMAT_KEY, MEMBERSHIP_KEY, OUTCOMES, OWN, SESSIONS,
    decode_membership, encode_membership, outcome_key, session_key,
};
use super::store::{Changes, MachineStore, MachineView};

/// What the writer keeps in memory of a store.
pub(super) struct State {
    pub(super) store: Arc<dyn MachineStore>,
    pub(super) applied: Applied,
    pub(super) membership: StoredMembership,
}

impl State {
    /// Reads what a store holds, and begins it when it is empty.
    pub(super) fn load(store: Arc<dyn MachineStore>) -> Result<(Self, SessionTable), KvError> {
        match store.get(FORMAT_KEY)? {
            Some(found) if found == FORMAT => {}
            // Nothing is wrong with it, and nothing of it is changed.
            Some(found) if found.starts_with(&FORMAT[..4]) && *found > FORMAT[..] => {
                return Err(KvError::Unavailable(format!(
                    "the replica's records have format {found:?} and this program knows only {FORMAT:?}; use the \
                     newer program"
                )));
            }
            Some(_) => return Err(damaged("the format record is not one")),
            None => begin(&*store)?,
        }
        let applied = store.get(APPLIED_KEY)?.map(|bytes| Applied::decode(&bytes)).transpose()?;
        let membership =
            store.get(MEMBERSHIP_KEY)?.map(|bytes| decode_membership(&bytes)).transpose()?;
        let (applied, membership) = (applied.unwrap_or_default(), membership.unwrap_or_default());
        let sessions = sessions(&*store.view(applied.revision))?;
        Ok((Self { store, applied, membership }, sessions))
    }

    /// Whether nothing was ever written to it but by raft itself.
    pub(super) fn is_new(&self, sessions: &SessionTable) -> bool {
        self.applied.revision == Revision(0) && sessions.is_empty()
    }

    /// How far it is.
    pub(super) fn point(&self) -> Point {
        Point { applied: self.applied.clone(), membership: self.membership.clone() }
    }

    /// What it shows now. Only between two writes.
    pub(super) fn view(&self) -> Arc<dyn MachineView> {
        self.store.view(self.applied.revision)
    }
}

fn begin(store: &dyn MachineStore) -> Result<(), KvError> {
    let mut is_empty = true;
    store.view(Revision(0)).walk(&[], &mut |_, _| {
        is_empty = false;
        ControlFlow::Break(())
    })?;
    if !is_empty {
        return Err(damaged("the replica has records and none that says their format"));
    }
    store.write(vec![(FORMAT_KEY.into(), Some(FORMAT.into()))])
}

fn sessions(view: &dyn MachineView) -> Result<SessionTable, KvError> {
    let mut table = SessionTable::default();
    // Sessions first: outcomes of those that are not known have no place.
    for prefix in [SESSIONS, OUTCOMES] {
        let mut result = Ok(());
        view.walk(prefix, &mut |key, value| {
            if !key.starts_with(prefix) {
                return ControlFlow::Break(());
            }
            result = remember(&mut table, key.get(1..).unwrap_or_default(), value);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        result?;
    }
    Ok(table)
}

fn remember(table: &mut SessionTable, key: &[u8], value: &[u8]) -> Result<(), KvError> {
    if key.first() == SESSIONS.last() {
        table.put(decode_session(key, value)?);
    } else {
        let (id, memo) = decode_outcome(key, value)?;
        table.remember(id, memo);
    }
    Ok(())
}

/// What is written with each change: how far the machine is, and who its members are where that has changed.
pub(super) fn marks(applied: &Applied, membership: Option<&StoredMembership>) -> Changes {
    let mut changes = vec![(APPLIED_KEY.into(), Some(applied.encode().into()))];
    if let Some(membership) = membership {
        changes.push((MEMBERSHIP_KEY.into(), Some(encode_membership(membership).into())));
    }
    changes
}

/// Appends what a group has come to.
pub(super) fn put_decided(changes: &mut Changes, decided: &Decided, table: &SessionTable) {
    changes.reserve(decided.records.len() + decided.outcomes.len());
    for (key, record) in &decided.records {
        let stored =
            record.as_ref().map(|Versioned { value, revision }| encode_value(*revision, value));
        changes.push((key.as_bytes().into(), stored));
    }
    for (id, memo) in &decided.outcomes {
        let session = decided.sessions.get(&id.session);
        // Those of a session whose outcomes are forgotten within the same group.
        if session.is_none_or(|record| id.sequence >= record.floor) {
            changes.push((outcome_key(*id), Some(encode_outcome(*memo, id.sequence).into())));
        }
    }
    for record in decided.sessions.values() {
        changes.push((session_key(record.info.id), Some(encode_session(record).into())));
        for id in table.outcomes(record.info.id).filter(|id| id.sequence < record.floor) {
            changes.push((outcome_key(id), None));
        }
    }
    for session in &decided.forgotten {
        changes.push((session_key(*session), None));
        changes.extend(table.outcomes(*session).map(|id| (outcome_key(id), None)));
    }
}

/// Makes a group's outcomes known to those that ask in memory.
pub(super) fn publish(decided: &mut Decided, table: &mut SessionTable) {
    for record in std::mem::take(&mut decided.sessions).into_values() {
        let (id, floor) = (record.info.id, record.floor);
        table.put(record);
        decided.outcomes.retain(|batch, _| batch.session != id || batch.sequence >= floor);
        table.forget_below(id, floor);
    }
    decided.forgotten.iter().for_each(|id| table.remove(*id));
    for (id, memo) in std::mem::take(&mut decided.outcomes) {
        table.remember(id, memo);
    }
}

/// Appends the records of another store.
pub(super) fn put_imported(changes: &mut Changes, applied: &mut Applied, events: Vec<Event>) {
    applied.importing = true;
    for Event { key, value, revision } in events {
        applied.revision = applied.revision.max(revision);
        debug_assert_ne!(key.as_bytes().first(), Some(&OWN));
        changes.push((key.as_bytes().into(), value.map(|value| encode_value(revision, &value))));
    }
}

/// Appends the sessions of another store: what became of their batches is not known here.
pub(super) fn put_sessions(changes: &mut Changes, sessions: Vec<SessionInfo>) -> SessionTable {
    let mut table = SessionTable::default();
    for info in sessions {
        let record = SessionRecord::without_outcomes(info);
        changes.push((session_key(record.info.id), Some(encode_session(&record).into())));
        table.put(record);
    }
    table
}
