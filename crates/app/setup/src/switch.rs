//! The switch: one commit changes all existing identities and policies, of all tenants.
//!
//! A grant or a `Deny` can move between any two of them, and a decision may need an allow from both of two. So any order of
//! single changes lets some pair of files refuse what both allow, or allow what both refuse.
//!
//! A switch that exceeds one commit goes in pieces. If a decision could read two of them, it closes their tenants meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use control::setup::{SetupAction, SetupChange};
use iam::reconcile::StagedEntry;
use iam::{ImportedKind, ImportedName};
use kv::{Batch, KvError};
use tenancy::identity::{IdentityRevision, join_changes};
use types::{AccountId, ErrorKind, Revision};

use crate::access::{AccessChange, AccessTarget};
use crate::closure;
use crate::execute::{PlanRun, TenantRuns};
use crate::failure::{StepFailure, StepResult};
use crate::plan::{PlannedAccess, SetupPlan};

/// The most guards and writes of an ordinary part, with its share of those of the whole batch.
const PART_MAX_OPS: usize = 6;
const CLOSED: &str = "access (was closed for a moment, because the changes exceed one commit)";
const MAY_CLOSE: &str = "access (closes for a moment if the changes exceed one commit)";

/// One change within the switch.
struct SwitchPart {
    account: AccountId,
    content: PartContent,
}

enum PartContent {
    Identity(ImportedName),
    /// That of a tenant also opens it.
    Access(AccessTarget, PlannedAccess),
    Closure,
}

/// Parts that need no closure among themselves, because no decision reads two of them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PartClass {
    Users,
    Keys,
    Resources,
}

enum CommitEnd {
    Committed(Revision, Vec<(AccountId, StagedEntry)>),
    TooLarge,
}

impl PartClass {
    fn of_identity(kind: ImportedKind) -> Option<Self> {
        match kind {
            ImportedKind::User => Some(Self::Users),
            ImportedKind::Key => Some(Self::Keys),
            _ => None,
        }
    }

    fn of_target(target: &AccessTarget) -> Option<Self> {
        (*target != AccessTarget::Tenant).then_some(Self::Resources)
    }

    fn are_independent(classes: &[Option<Self>]) -> bool {
        classes.iter().all(|class| class.is_some() && Some(class) == classes.first())
    }
}

impl SwitchPart {
    fn opening(account: AccountId) -> Self {
        Self {
            account,
            content: PartContent::Access(AccessTarget::Tenant, PlannedAccess::default()),
        }
    }

    fn class(&self) -> Option<PartClass> {
        match &self.content {
            PartContent::Identity(entry) => PartClass::of_identity(entry.kind),
            PartContent::Access(target, _) => PartClass::of_target(target),
            PartContent::Closure => None,
        }
    }

    fn tenant_change(&self) -> Option<&AccessChange> {
        match &self.content {
            PartContent::Access(AccessTarget::Tenant, planned) => Some(&planned.change),
            _ => None,
        }
    }
}

pub(crate) fn change_of_tenant(label: &Option<String>, field: &str) -> SetupChange {
    SetupChange {
        action: SetupAction::Change,
        tenant: label.clone(),
        kind: "tenant".to_owned(),
        name: label.as_deref().unwrap_or("root").to_owned(),
        fields: vec![field.to_owned()],
    }
}

/// For a dry run: a warning for each tenant that the switch may close.
pub(crate) fn closure_warnings(plan: &SetupPlan, batch_max_ops: usize) -> Vec<SetupChange> {
    let mut classes = Vec::new();
    let mut accounts = BTreeSet::new();
    for (account, target) in plan.access(SetupAction::Change).into_keys() {
        classes.push(PartClass::of_target(&target));
        accounts.insert(account);
    }
    for planned in &plan.identities {
        classes.extend(planned.switched.iter().map(|kind| PartClass::of_identity(*kind)));
        accounts.extend((!planned.switched.is_empty()).then_some(planned.account));
    }
    let may_exceed = (classes.len() + accounts.len()) * PART_MAX_OPS > batch_max_ops;
    if !may_exceed || PartClass::are_independent(&classes) {
        return Vec::new();
    }
    let closed = plan.identities.iter().filter(|it| accounts.contains(&it.account));
    closed.map(|planned| change_of_tenant(&planned.label, MAY_CLOSE)).collect()
}

impl PlanRun<'_> {
    pub(crate) async fn switch(
        &mut self,
        plan: &SetupPlan,
        tenants: &mut TenantRuns<'_>,
    ) -> StepResult<()> {
        let mut parts = Vec::new();
        let mut access = plan.access(SetupAction::Change);
        for (&account, tenant) in tenants.iter() {
            let entries = tenant.reconciler.changes().cloned().map(PartContent::Identity);
            parts.extend(entries.map(|content| SwitchPart { account, content }));
            if tenant.planned.is_closed {
                access.entry((account, AccessTarget::Tenant)).or_default();
            }
        }
        for ((account, target), planned) in access {
            parts.push(SwitchPart { account, content: PartContent::Access(target, planned) });
        }
        if parts.is_empty() {
            return Ok(());
        }
        // The only check: a start that has closed a tenant must go on until it is open again.
        self.begin("the change of the existing identities and policies".to_owned()).await?;
        if self.commit_parts(&parts, tenants).await? {
            return Ok(());
        }
        if PartClass::are_independent(&Vec::from_iter(parts.iter().map(SwitchPart::class))) {
            return self.commit_in_pieces(&parts, tenants).await;
        }
        self.switch_while_closed(parts, tenants).await
    }

    async fn switch_while_closed(
        &mut self,
        mut parts: Vec<SwitchPart>,
        tenants: &mut TenantRuns<'_>,
    ) -> StepResult<()> {
        let accounts = BTreeSet::from_iter(parts.iter().map(|part| part.account));
        let mut openings = Vec::from_iter(parts.extract_if(.., |it| it.tenant_change().is_some()));
        let mut closures = Vec::new();
        for &account in &accounts {
            closures.push(SwitchPart { account, content: PartContent::Closure });
            if openings.iter().all(|part| part.account != account) {
                openings.push(SwitchPart::opening(account));
            }
        }
        self.step = "the change of the existing identities and policies, until whose end their tenants refuse all requests,"
            .to_owned();
        self.commit_in_pieces(&closures, tenants).await?;
        self.commit_in_pieces(&parts, tenants).await?;
        self.commit_in_pieces(&openings, tenants).await
    }

    async fn commit_in_pieces(
        &mut self,
        parts: &[SwitchPart],
        tenants: &mut TenantRuns<'_>,
    ) -> StepResult<()> {
        let piece_len = (self.control.batch_max_ops / PART_MAX_OPS).max(1);
        let mut pieces = Vec::from_iter(parts.chunks(piece_len));
        while let Some(piece) = pieces.pop() {
            if self.commit_parts(piece, tenants).await? {
                continue;
            }
            if piece.len() == 1 {
                let message = "one change is more than the metadata store takes at once";
                return Err(StepFailure::new(ErrorKind::Invalid, message));
            }
            pieces.extend(piece.chunks(piece.len().div_ceil(2)));
        }
        Ok(())
    }

    /// Commits the parts together, and reports them. `false` if they exceed one commit.
    async fn commit_parts(
        &mut self,
        parts: &[SwitchPart],
        tenants: &mut TenantRuns<'_>,
    ) -> StepResult<bool> {
        if parts.len() > self.control.batch_max_ops {
            return Ok(false);
        }
        let attempt = || Box::pin(self.attempt_commit(parts, tenants));
        let CommitEnd::Committed(revision, entries) =
            kv::transact(&self.control.runtime, attempt).await?
        else {
            return Ok(false);
        };
        for (account, staged) in entries {
            if let Some(tenant) = tenants.get_mut(&account) {
                tenant.reconciler.note_commit(staged, revision);
            }
        }
        for part in parts {
            let Some(tenant) = tenants.get_mut(&part.account) else { continue };
            match &part.content {
                PartContent::Identity(_) => self.report_identities(tenant)?,
                PartContent::Access(_, planned) => {
                    planned.reports.iter().for_each(|change| self.report(change));
                }
                PartContent::Closure => {
                    self.report(&change_of_tenant(&tenant.planned.label, CLOSED))
                }
            }
        }
        Ok(true)
    }

    /// `None` after a conflict.
    async fn attempt_commit(
        &self,
        parts: &[SwitchPart],
        tenants: &TenantRuns<'_>,
    ) -> StepResult<Option<CommitEnd>> {
        let kv = &*self.control.kv;
        // These reads come first, because their guards cover all later reads of identities.
        let mut revisions = BTreeMap::new();
        for account in BTreeSet::from_iter(parts.iter().map(|part| part.account)) {
            let gone = || StepFailure::new(ErrorKind::Conflict, "a tenant was removed meanwhile");
            revisions.insert(account, IdentityRevision::read(kv, account).await?.ok_or_else(gone)?);
        }
        let mut batch = Batch::default();
        let mut entries = Vec::new();
        for (account, tenant) in tenants {
            let Some(revision) = revisions.get(account) else { continue };
            let mut limit = revision.account.settings.limit.clone();
            let mut block = revision.account.settings.public_access_block;
            for part in parts.iter().filter(|part| part.account == *account) {
                match &part.content {
                    PartContent::Identity(entry) => {
                        let staged = tenant.reconciler.stage_change(entry, &mut batch).await?;
                        entries.push((*account, staged));
                    }
                    PartContent::Access(target, planned) => {
                        self.writer(*account).stage(&mut batch, target, &planned.change).await?;
                    }
                    PartContent::Closure => limit = Some(closure::closed(limit)),
                }
                if let Some(change) = part.tenant_change() {
                    limit = change.policy.clone().unwrap_or(closure::opened(limit));
                    block = change.block.unwrap_or(block);
                }
            }
            revision.raise_restricted(kv, &mut batch, limit, block).await?;
        }
        join_changes(&mut batch);
        let operations = batch.guards.len() + batch.writes.len();
        if operations > self.control.batch_max_ops || batch.check_limits().is_err() {
            return Ok(Some(CommitEnd::TooLarge));
        }
        match kv::commit_known(kv, (self.control.writer)(), batch).await {
            Err(KvError::TooLarge(_)) => Ok(Some(CommitEnd::TooLarge)),
            committed => Ok(committed?.map(|revision| CommitEnd::Committed(revision, entries))),
        }
    }
}
