//! Resource policies of tables. A policy exists only with its table: each change guards the table's record, and DeleteTable removes both.

use std::collections::BTreeMap;
use std::sync::Arc;

use kv::{Batch, Versioned, Write, control};
use tenancy::action::{DeleteResourcePolicy, GetResourcePolicy, PutResourcePolicy};
use tenancy::identity::{StorePolicyError, StoredPolicy};
use tenancy::policy::{PolicyError, PolicyKind};
use tenancy::sharing::{self, TablePolicy};
use tenancy::{Authorized, TableRef, formats};
use types::{Revision, TableId};

use super::cached_table::CachedTable;
use super::{Engine, Inner, site};
use crate::error::Failure;
use crate::schema::site_log::PolicyChange;
use crate::schema::table::Table;
use crate::settings::Changes;

/// A table's policy was not read or changed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TablePolicyError {
    /// The document is malformed, or names a principal that does not exist.
    #[error("One or more parameter values were invalid: Invalid policy document: {0}")]
    Invalid(PolicyError),
    /// The document allows everyone.
    #[error(
        "Resource-based policy grants unbounded access in one or more elements. Please revise the policy to ensure least-privilege form of access"
    )]
    Public,
    /// The cluster still uses format 1.
    #[error("Policies of tables need format 2: run `undercroft upgrade finalize`")]
    NeedsFormat2,
    /// The table has no policy, or not the expected revision.
    #[error("Resource-based policy not found")]
    NotFound,
    /// Anything else.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<kv::KvError> for TablePolicyError {
    fn from(error: kv::KvError) -> Self {
        Self::Failure(error.into())
    }
}

impl From<kv::Contended> for TablePolicyError {
    fn from(_: kv::Contended) -> Self {
        Self::Failure(Failure::Contended)
    }
}

/// The caller's condition on the current policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedPolicy {
    /// No condition.
    Any,
    /// The table must have none.
    Absent,
    /// It must have this revision.
    At(Revision),
}

/// A policy that was validated for one table.
#[derive(Debug)]
pub struct ValidPolicy {
    pub(super) table: TableRef,
    pub(super) policy: StoredPolicy,
}

/// A change of all that a table adds to a decision. `None` keeps what the table has.
#[derive(Debug, Default)]
pub struct TableAccessChange {
    /// The policy, which is not public; `Some(None)` removes it.
    pub policy: Option<Option<StoredPolicy>>,
    /// All its tags, which are valid.
    pub tags: Option<BTreeMap<String, String>>,
}

impl ValidPolicy {
    /// Adds its record for the table with this id.
    pub(super) fn put(&self, batch: &mut Batch, table: TableId) -> Result<(), Failure> {
        put(batch, &self.table, table, &self.policy)
    }
}

/// Adds the record of the policy of the table with this `id`.
pub(super) fn put(
    batch: &mut Batch,
    place: &TableRef,
    id: TableId,
    policy: &StoredPolicy,
) -> Result<(), Failure> {
    let record = TablePolicy { v: control::FORMAT_VERSION, table: id, policy: policy.clone() };
    batch.put(key(place)?, control::encode(&record)?);
    Ok(())
}

/// The revision of a policy as clients know it. Each site counts for itself, so a copy adds a number of its own. A revision
/// from the other site then never passes for that of another policy.
fn shown_revision(table: &Table, stored: Revision) -> Revision {
    let offset = if table.order.is_some() { table.id.get() >> 2 } else { 0 };
    Revision(stored.0 + offset)
}

pub(super) fn key(table: &TableRef) -> Result<kv::Key, Failure> {
    Ok(sharing::table_key(table.owner, &table.name)?)
}

impl Engine {
    /// Validates a policy for [`Self::put_policy`] or [`Self::create_table_with_policy`].
    ///
    /// # Errors
    /// [`TablePolicyError`].
    #[runtime::boxed]
    pub async fn validate_policy(
        &self,
        proof: Authorized<PutResourcePolicy>,
        text: &str,
    ) -> Result<ValidPolicy, TablePolicyError> {
        let kv = &*self.inner.config.kv;
        if !formats::is_format_2(kv).await? {
            return Err(TablePolicyError::NeedsFormat2);
        }
        match StoredPolicy::validate(kv, text, PolicyKind::Table).await {
            Ok((_, parsed)) if parsed.is_public() => Err(TablePolicyError::Public),
            Ok((policy, _)) => Ok(ValidPolicy { table: proof.into_resource(), policy }),
            Err(StorePolicyError::Invalid(error)) => Err(TablePolicyError::Invalid(error)),
            Err(StorePolicyError::Kv(error)) => Err(error.into()),
        }
    }

    /// Replaces a table's policy, and returns its revision. The same policy again keeps its revision.
    ///
    /// # Errors
    /// [`TablePolicyError`].
    #[runtime::boxed]
    pub async fn put_policy(
        &self,
        valid: &ValidPolicy,
        expected: ExpectedPolicy,
    ) -> Result<Revision, TablePolicyError> {
        let config = &self.inner.config;
        kv::transact(&config.runtime, || async {
            let (known, found, mut batch) =
                self.inner.guarded_policy(&valid.table, expected).await?;
            known.table.require_writable()?;
            let is_same = |found: &Versioned| {
                let record = control::parse::<TablePolicy>(&found.value);
                record.is_some_and(|record| record.policy == valid.policy)
            };
            if let Some(same) = found.filter(is_same) {
                return Ok(Some(shown_revision(&known.table, same.revision)));
            }
            valid.put(&mut batch, known.table.id)?;
            let change = PolicyChange::Put(valid.policy.clone());
            site::forward_table(&mut batch, &known.place, &known.table, change)?;
            let committed = kv::commit_known(&*config.kv, (config.writer)(), batch).await?;
            Ok(committed.map(|revision| shown_revision(&known.table, revision)))
        })
        .await
    }

    /// Adds the change of a table's policy and tags to a batch that the caller commits together with other changes of access.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn stage_access<'a>(
        &'a self,
        proof: Authorized<PutResourcePolicy>,
        batch: &'a mut Batch,
        change: TableAccessChange,
    ) -> Result<(), Failure> {
        let known = self.inner.read_table(proof.resource()).await?;
        known.table.require_writable()?;
        known.guard(batch);
        let mut table = Table::clone(&known.table);
        if let Some(tags) = change.tags {
            let removed = table.settings.tags.keys().map(|name| (name.clone(), None));
            let tags = removed.chain(tags.into_iter().map(|(name, value)| (name, Some(value))));
            let changes = Changes { tags: tags.collect(), ..Changes::default() };
            table.settings = table.changed(&changes, self.inner.config.runtime.clock.timestamp());
            batch.put(known.key.clone(), table.encode()?);
        }
        let policy = match change.policy {
            None => PolicyChange::Keep,
            Some(None) => {
                batch.write(Write::Delete(key(&known.place)?));
                PolicyChange::Remove
            }
            Some(Some(policy)) => {
                put(batch, &known.place, table.id, &policy)?;
                PolicyChange::Put(policy)
            }
        };
        site::forward_table(batch, &known.place, &table, policy)
    }

    /// A table's policy as [`StoredPolicy::shown`] gives it, and its revision.
    ///
    /// # Errors
    /// [`TablePolicyError`].
    #[runtime::boxed]
    pub async fn policy(
        &self,
        proof: Authorized<GetResourcePolicy>,
    ) -> Result<(String, Revision), TablePolicyError> {
        let (known, found, _) =
            self.inner.guarded_policy(proof.resource(), ExpectedPolicy::Any).await?;
        let found = found.ok_or(TablePolicyError::NotFound)?;
        let record = control::parse::<TablePolicy>(&found.value).ok_or(Failure::Damaged)?;
        let text = record.policy.shown(&*self.inner.config.kv).await?;
        Ok((text, shown_revision(&known.table, found.revision)))
    }

    /// Removes a table's policy, and returns the revision that it had.
    ///
    /// # Errors
    /// [`TablePolicyError`].
    #[runtime::boxed]
    pub async fn delete_policy(
        &self,
        proof: Authorized<DeleteResourcePolicy>,
        expected: ExpectedPolicy,
    ) -> Result<Option<Revision>, TablePolicyError> {
        let table = proof.resource();
        kv::transact(&self.inner.config.runtime, || async {
            let (known, found, mut batch) = self.inner.guarded_policy(table, expected).await?;
            known.table.require_writable()?;
            let Some(found) = found else { return Ok(Some(None)) };
            batch.write(Write::Delete(key(table)?));
            site::forward_table(&mut batch, &known.place, &known.table, PolicyChange::Remove)?;
            let revision = shown_revision(&known.table, found.revision);
            Ok(self.inner.commit(batch).await?.then_some(Some(revision)))
        })
        .await
    }
}

impl Inner {
    /// The table, its policy's record, and a batch that guards both records.
    async fn guarded_policy(
        &self,
        table: &TableRef,
        expected: ExpectedPolicy,
    ) -> Result<(Arc<CachedTable>, Option<Versioned>, Batch), TablePolicyError> {
        let (known, key) = (self.read_table(table).await?, key(table)?);
        let found = self.config.kv.get(&key).await?;
        let revision = found.as_ref().map(|found| found.revision);
        let shown = revision.map(|revision| shown_revision(&known.table, revision));
        let current = shown.map_or(ExpectedPolicy::Absent, ExpectedPolicy::At);
        if expected != ExpectedPolicy::Any && expected != current {
            return Err(TablePolicyError::NotFound);
        }
        let mut batch = Batch::default();
        known.guard(&mut batch);
        batch.unchanged(key, revision);
        Ok((known, found, batch))
    }
}
