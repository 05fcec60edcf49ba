//! The steps of a run, in an order that never shows a caller a mixture of the old and the new policies.
//!
//! A grant or a `Deny` can move between any two entries, so no order of single changes keeps all that both states allow
//! and withholds all that both forbid. All changes of what exists therefore share one commit:
//!
//! 1. [`IdentityReconciler::prepare`] creates what no caller can use yet, so that the changes can name it.
//! 2. [`IdentityReconciler::commit_changes`] changes the existing entries. A caller that has further changes for the same
//!    commit uses [`IdentityReconciler::stage_change`] instead.
//! 3. [`IdentityReconciler::admit`] lets new callers in.

use kv::{Batch, KvError, commit_known};
use tenancy::access_keys::StagedKey;
use tenancy::identity::join_changes;
use types::Revision;

use super::state::TRUSTS_NONE;
use super::{
    EntityState, EntryChange, EntryResult, FoundEntry, IdentityReconciler, IdentityState,
    IdentityStates, PutScope, concerns_entry,
};
use crate::transaction::Pending;
use crate::{EntityKind, IamError, IamResult, ImportedKind, ImportedName};

/// The step in which an entry gets its wanted state.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum EntryTurn {
    #[default]
    Now,
    /// The commit that all changes of existing entries share.
    Joint,
    /// After that commit, because it admits new callers.
    Last,
}

/// A change that waits in a batch. Pass it to [`IdentityReconciler::note_commit`] once the batch has committed.
#[must_use]
pub struct StagedEntry {
    entry: ImportedName,
    result: EntryResult,
    key: Option<StagedKey>,
}

/// The result of [`IdentityReconciler::commit_changes`].
struct JointCommit {
    staged: Vec<StagedEntry>,
    refused: Vec<(ImportedName, IamError)>,
    revision: Revision,
}

impl EntryTurn {
    pub(super) fn of(kind: ImportedKind, wanted: &IdentityState, found: &FoundEntry) -> Self {
        let (exists, is_unfinished) = match found {
            FoundEntry::Entity(_, Some(stored)) => (true, stored.state.is_unfinished_role()),
            FoundEntry::Key(Some(_)) => (true, false),
            FoundEntry::Entity(_, None) | FoundEntry::Key(None) => (false, false),
        };
        match kind {
            ImportedKind::Key | ImportedKind::User if exists && wanted.is_disabled() => Self::Now,
            // A new policy has no holder, and a new user no key.
            ImportedKind::Policy | ImportedKind::User if !exists => Self::Now,
            ImportedKind::Key | ImportedKind::Provider | ImportedKind::Role if !exists => {
                Self::Last
            }
            ImportedKind::Role if is_unfinished => Self::Last,
            _ => Self::Joint,
        }
    }
}

/// The state in which a missing group or role is created ahead of its turn, so that others can name it. The role trusts
/// no caller. The group has no rights, because the users of a directory join it by its name.
pub(super) fn shell_of(wanted: &IdentityState, found: &FoundEntry) -> Option<IdentityState> {
    let IdentityState::Entity(wanted) = wanted else { return None };
    match found {
        FoundEntry::Entity(EntityKind::Role, None) => {
            let document = Some(TRUSTS_NONE.to_owned());
            Some(EntityState { document, ..(**wanted).clone() }.into())
        }
        FoundEntry::Entity(EntityKind::Group, None) => Some(wanted.without_rights().into()),
        _ => None,
    }
}

impl IdentityReconciler {
    /// [`Self::prepare`] for all entries.
    #[runtime::boxed]
    pub async fn prepare_all(&mut self, states: &IdentityStates) -> IamResult<()> {
        self.require_room(states.keys())?;
        for (entry, state) in states {
            self.prepare(entry, state).await?;
        }
        Ok(())
    }

    /// Decides about one entry, after those that it needs, and puts it unless it must wait for a later step. A dry run
    /// has its whole outcome after this step. A fault of the entry goes into the outcome.
    #[runtime::boxed]
    pub async fn prepare(&mut self, entry: &ImportedName, state: &IdentityState) -> IamResult<()> {
        self.put_in(entry, state, PutScope::Inert).await
    }

    /// The entries that wait for the joint commit.
    pub fn changes(&self) -> impl Iterator<Item = &ImportedName> {
        self.joint.keys()
    }

    /// Adds one of [`Self::changes`] to `batch`. The caller has read the tenant's identity revision before. It raises that
    /// in the batch, and calls [`join_changes`].
    #[runtime::boxed]
    pub async fn stage_change<'a>(
        &'a self,
        entry: &'a ImportedName,
        batch: &'a mut Batch,
    ) -> IamResult<StagedEntry> {
        let state = self.joint.get(entry).ok_or_else(|| super::mismatch(entry))?;
        let mut tx = self.iam.begin(&self.actor).await?;
        let result = Box::pin(self.decide(&mut tx, entry, state, PutScope::Any)).await?;
        // A creation would have to change the count in the tenant's record, which the caller has read already.
        if matches!(result.change, Some(EntryChange::Created | EntryChange::Restored)) {
            let ImportedName { kind, name } = entry;
            let message = format!("The {} {name} was removed meanwhile: try again.", kind.word());
            return Err(IamError::Unavailable(message));
        }
        tx.require_committable().await?;
        batch.guards.append(&mut tx.batch.guards);
        batch.writes.append(&mut tx.batch.writes);
        Ok(StagedEntry { entry: entry.clone(), result, key: tx.staged_key })
    }

    /// Puts a change into the outcome, and makes a changed key effective in this process.
    pub fn note_commit(&mut self, staged: StagedEntry, revision: Revision) {
        if let Some(key) = &staged.key {
            self.iam.access_keys.apply(key, revision);
        }
        self.joint.remove(&staged.entry);
        self.note(&staged.entry, staged.result);
    }

    /// Commits all [`Self::changes`] together, or one by one if the store takes no batch of that size.
    #[runtime::boxed]
    pub async fn commit_changes(&mut self) -> IamResult<()> {
        if self.joint.is_empty() {
            return Ok(());
        }
        let this = &*self;
        let attempt = || -> Pending<'_, _> { Box::pin(this.attempt_joint_commit()) };
        let commit = match this.iam.retry(&this.actor, &attempt).await {
            Err(IamError::Kv(KvError::TooLarge(_))) => None,
            commit => Some(commit?),
        };
        if let Some(JointCommit { staged, refused, revision }) = commit {
            staged.into_iter().for_each(|staged| self.note_commit(staged, revision));
            for (entry, error) in refused {
                self.joint.remove(&entry);
                self.refuse(&entry, &error.to_string());
            }
        }
        for (entry, state) in std::mem::take(&mut self.joint) {
            self.put(&entry, &state).await?;
        }
        Ok(())
    }

    /// `None` after a conflict.
    async fn attempt_joint_commit(&self) -> IamResult<Option<JointCommit>> {
        let tenant = self.iam.begin(&self.actor).await?.revision;
        let mut batch = Batch::default();
        let mut staged = Vec::new();
        let mut refused = Vec::new();
        for entry in self.changes() {
            match self.stage_change(entry, &mut batch).await {
                Err(error) if concerns_entry(&error) => refused.push((entry.clone(), error)),
                change => staged.push(change?),
            }
        }
        tenant.raise(&mut batch)?;
        join_changes(&mut batch);
        batch.check_limits().map_err(KvError::from)?;
        let committed = commit_known(&*self.iam.kv, (self.iam.writer)(), batch).await?;
        Ok(committed.map(|revision| JointCommit { staged, refused, revision }))
    }

    /// Drops an entry from those that [`Self::admit`] puts. A new role stays without its trust.
    pub fn hold_back(&mut self, entry: &ImportedName) {
        self.last.remove(entry);
    }

    /// Creates the new providers and keys, and gives the new roles their trust.
    #[runtime::boxed]
    pub async fn admit(&mut self) -> IamResult<()> {
        for (entry, state) in std::mem::take(&mut self.last) {
            self.put(&entry, &state).await?;
        }
        Ok(())
    }
}
