//! Executes a plan, and reports each change to the audit log.
//!
//! The order keeps one rule at every moment: a caller has all that both the old and the new state allow, and nothing that
//! both forbid. Callers that go leave first. What precedes the switch gives no caller a right, and what follows it is
//! created with its final policy.

use std::collections::BTreeMap;

use control::setup::{SetupAction, SetupChange};
use iam::reconcile::{
    ConflictRule, IdentityReconciler, IdentityState, ImportSource, ReconcileOutcome,
    ReconcileTerms, RevocationScope,
};
use iam::{Actor, ImportedKind, ImportedName};
use setup_file::{SetupFile, TenantSetup};
use tenancy::RequestContext;
use tenancy::account::{self, Tenant, TenantError};
use tenancy::audit::ChangeEvent;
use types::{AccountId, ErrorKind};

use crate::access::{AccessTarget, AccessWriter};
use crate::accounts::AccountNumbers;
use crate::faces::OperatorFaces;
use crate::failure::{StepFailure, StepResult};
use crate::handles::SetupHandles;
use crate::history::{SetupHistory, StartDuty};
use crate::identities::{change_of, well_formed_identities};
use crate::plan::{
    PlannedAccesses, PlannedIdentities, PlannedStep, SetupPlan, StepAction, StepPhase,
};

/// Changes in their order, with one entry for each thing.
#[derive(Default)]
pub(crate) struct ChangeList {
    pub(crate) changes: Vec<SetupChange>,
    /// By tenant, kind and name.
    positions: BTreeMap<(Option<String>, String, String), usize>,
}

/// One execution.
pub(crate) struct PlanRun<'a> {
    pub(crate) control: &'a SetupHandles,
    pub(crate) faces: &'a OperatorFaces,
    pub(crate) rule: ConflictRule,
    /// For a start, the digest of its file, which must stay the latest.
    pub(crate) start_digest: Option<&'a str>,
    pub(crate) done: &'a mut ChangeList,
    /// The step under way, for the message of a failure.
    pub(crate) step: String,
}

/// The identities of one tenant during an execution.
pub(crate) struct TenantRun<'a> {
    pub(crate) planned: &'a PlannedIdentities,
    pub(crate) reconciler: IdentityReconciler,
}

pub(crate) type TenantRuns<'a> = BTreeMap<AccountId, TenantRun<'a>>;

impl ChangeList {
    pub(crate) fn add(&mut self, change: &SetupChange) {
        let key = (change.tenant.clone(), change.kind.clone(), change.name.clone());
        let position = *self.positions.entry(key).or_insert(self.changes.len());
        if position == self.changes.len() {
            self.changes.push(SetupChange { fields: Vec::new(), ..change.clone() });
        }
        let Some(known) = self.changes.get_mut(position) else { return };
        for field in change.fields.iter().filter(|_| known.action == SetupAction::Change) {
            if !known.fields.contains(field) {
                known.fields.push(field.clone());
            }
        }
    }
}

/// Whether an entry gives rights to others, and so must outlast the switch that takes it from them.
fn is_shared(entry: &ImportedName) -> bool {
    matches!(entry.kind, ImportedKind::Group | ImportedKind::Policy)
}

impl PlanRun<'_> {
    /// Applies the revocations of a file that may have faults. A tenant that fails holds up no other.
    pub(crate) async fn revoke(
        &mut self,
        file: &SetupFile,
        scope: RevocationScope,
    ) -> StepResult<()> {
        self.begin("a revocation".to_owned()).await?;
        // The plan refuses every file then.
        if !tenancy::formats::is_format_3(&*self.control.kv).await? {
            return Ok(());
        }
        let mut result = Box::pin(self.revoke_in(None, &file.root, scope)).await;
        for (label, setup) in &file.tenants {
            result = result.and(Box::pin(self.revoke_in(Some(label.clone()), setup, scope)).await);
        }
        result
    }

    async fn revoke_in(
        &mut self,
        label: Option<String>,
        setup: &TenantSetup,
        scope: RevocationScope,
    ) -> StepResult<()> {
        let root = self.control.root_account;
        let Ok(tenant) = label.as_ref().map_or(Ok(Tenant::Number(root)), |it| it.parse()) else {
            return Ok(());
        };
        let mut found = account::called(&*self.control.kv, &tenant).await;
        // The file may have renamed the tenant, which the plan refuses.
        if matches!(found, Err(TenantError::Unknown(_)))
            && let Some(number) = setup.account.as_ref().and_then(|it| it.0.parse().ok())
        {
            found = account::called(&*self.control.kv, &Tenant::Number(number)).await;
        }
        let own = match found {
            Err(TenantError::Unknown(_)) => return Ok(()),
            found => found?.id,
        };
        let states = well_formed_identities(setup, AccountNumbers { own, root });
        let mut reconciler = self.reconciler(own).await?;
        let result = reconciler.revoke(&states, scope).await;
        self.report_outcome(&label, &mut reconciler.outcome)?;
        Ok(result?)
    }

    pub(crate) async fn execute(&mut self, plan: &SetupPlan) -> StepResult<()> {
        let mut tenants = TenantRuns::new();
        // A caller that goes waits for nothing, and gets no right from the new policies.
        for planned in plan.identities.iter().filter(|it| !it.surplus.is_empty()) {
            let reconciler = self.reconciler(planned.account).await?;
            self.prune(&mut TenantRun { planned, reconciler }, |entry| !is_shared(entry)).await?;
        }
        let of_new = plan.access(SetupAction::Create);
        for step in plan.steps.iter().filter(|it| it.phase < StepPhase::Access) {
            Box::pin(self.take(step, &of_new)).await?;
        }
        let add_tenants = |history: &mut SetupHistory| {
            for label in plan.identities.iter().filter_map(|it| it.label.as_deref()) {
                history.add_tenant(label);
            }
        };
        SetupHistory::change(self.control, &add_tenants).await?;
        for planned in &plan.identities {
            tenants.insert(planned.account, Box::pin(self.prepare(planned)).await?);
        }
        Box::pin(self.switch(plan, &mut tenants)).await?;
        for tenant in tenants.values_mut() {
            self.begin("the new keys and roles".to_owned()).await?;
            let result = tenant.reconciler.admit().await;
            self.report_identities(tenant)?;
            result?;
            self.prune(tenant, is_shared).await?;
        }
        for step in plan.steps.iter().filter(|it| it.phase > StepPhase::Access) {
            Box::pin(self.take(step, &of_new)).await?;
        }
        Ok(())
    }

    async fn reconciler(&self, account: AccountId) -> StepResult<IdentityReconciler> {
        let terms =
            ReconcileTerms { source: ImportSource::SetupFile, rule: self.rule, is_dry: false };
        Ok(IdentityReconciler::open(&self.control.iam, Actor::Operator(account), terms).await?)
    }

    pub(crate) fn writer(&self, account: AccountId) -> AccessWriter<'_> {
        let key = self.faces.credentials.operator_key(account, &*self.control.runtime.entropy);
        AccessWriter { control: self.control, operator: key.principal() }
    }

    /// Creates the identities that the switch may name, and finds those that it changes.
    async fn prepare<'p>(&mut self, planned: &'p PlannedIdentities) -> StepResult<TenantRun<'p>> {
        self.begin("the new identities".to_owned()).await?;
        let mut tenant = TenantRun { planned, reconciler: self.reconciler(planned.account).await? };
        let result = tenant.reconciler.prepare_all(&planned.wanted).await;
        self.report_identities(&mut tenant)?;
        result?;
        // The users of a directory are in a group without a record of it, so a group that goes loses its rights in the switch.
        for (entry, state) in &planned.surplus {
            if let (ImportedKind::Group, IdentityState::Entity(group)) = (entry.kind, state) {
                tenant.reconciler.prepare(entry, &group.without_rights().into()).await?;
            }
        }
        Ok(tenant)
    }

    async fn prune(
        &mut self,
        tenant: &mut TenantRun<'_>,
        is_due: fn(&ImportedName) -> bool,
    ) -> StepResult<()> {
        for (entry, state) in &tenant.planned.surplus {
            if is_due(entry) {
                let change = change_of(&tenant.planned.label, entry, None);
                self.begin(format!("`{change}`")).await?;
                tenant.reconciler.remove(entry, state).await?;
                self.report(&change);
            }
        }
        Ok(())
    }

    pub(crate) async fn begin(&mut self, step: String) -> StepResult<()> {
        self.step = step;
        let Some(digest) = self.start_digest else { return Ok(()) };
        match SetupHistory::read(self.control).await?.duty(digest) {
            StartDuty::Apply => Ok(()),
            // The plan is stale: it could undo a later file, or a change since another machine completed this one.
            _ => Err(StepFailure::new(ErrorKind::Conflict, "another machine has taken over")),
        }
    }

    pub(crate) fn report(&mut self, change: &SetupChange) {
        self.done.add(change);
        let target = format!("change={:?}", change.to_string());
        let context = RequestContext::at(self.control.runtime.clock.now());
        let event = ChangeEvent {
            operator: "setup-file",
            operation: "apply_setup",
            target: &target,
            context: &context,
            error: None,
        };
        self.control.gate.report_change(&event);
    }

    pub(crate) fn report_identities(&mut self, tenant: &mut TenantRun<'_>) -> StepResult<()> {
        let outcome = &mut tenant.reconciler.outcome;
        // A group that is emptied before its removal is reported once.
        outcome.written.retain(|entry, _| tenant.planned.wanted.contains_key(entry));
        self.report_outcome(&tenant.planned.label, outcome)
    }

    /// The plan has validated all entries, so a refusal comes from a concurrent change.
    fn report_outcome(
        &mut self,
        label: &Option<String>,
        outcome: &mut ReconcileOutcome,
    ) -> StepResult<()> {
        for (entry, change) in std::mem::take(&mut outcome.written) {
            self.report(&change_of(label, &entry, Some(&change)));
        }
        match outcome.refused.first_key_value() {
            Some((entry, cause)) => {
                let message = format!("{} {}: {cause}", entry.kind.word(), entry.name);
                Err(StepFailure::new(ErrorKind::Conflict, message))
            }
            None => Ok(()),
        }
    }

    /// `of_new` has the access settings of the new buckets.
    async fn take(&mut self, step: &PlannedStep, of_new: &PlannedAccesses) -> StepResult<()> {
        self.begin(format!("`{}`", step.change)).await?;
        let SetupHandles { kv, runtime, writer, engine, .. } = self.control;
        let id = step.account;
        match &step.action {
            StepAction::CreateTenant(name, settings) => {
                self.control.sweeper().clear(id).await?;
                let made =
                    account::try_create(&**kv, runtime, writer, id, name.clone(), settings).await?;
                made.ok_or_else(|| {
                    StepFailure::new(ErrorKind::Conflict, "its name or number was taken meanwhile")
                })?;
            }
            StepAction::SetTenant(settings, copy) => {
                account::change_settings(&**kv, runtime, writer, id, &|old| copy(old, settings))
                    .await?;
            }
            StepAction::SetLimits(limits) => {
                self.control.quotas.change(id, &|old| *old = *limits).await?;
            }
            StepAction::CreateKmsKey(name) => {
                engine.bucket_keys().create_named(id, name).await?;
            }
            StepAction::SetBucketQuota(bucket, quota) => {
                engine.set_bucket_quota(bucket, *quota).await?;
            }
            StepAction::CreateBucket(name) => {
                let planned = of_new.get(&(id, AccessTarget::Bucket(name.clone())));
                let change = planned.map(|it| it.change.clone()).unwrap_or_default();
                self.writer(id).create_bucket(name, &change).await?;
            }
            StepAction::SetAccess(..) => {
                return Err(StepFailure::internal("a change of access is no step of its own"));
            }
            StepAction::Send(request) => drop(self.faces.send(id, request).await?),
        }
        self.report(&step.change);
        Ok(())
    }
}
