//! Executes a plan, and reports each change to the audit log.

use std::collections::BTreeMap;

use control::Control;
use control::setup::{SetupAction, SetupChange};
use iam::reconcile::{
    ConflictRule, IdentityReconciler, IdentityState, IdentityStates, ImportSource, KeySecrets,
    ReconcileTerms,
};
use iam::{Actor, ImportedKind};
use tenancy::RequestContext;
use tenancy::account;
use tenancy::audit::ChangeEvent;
use types::ErrorKind;

use crate::faces::OperatorFaces;
use crate::failure::{StepFailure, StepResult};
use crate::history::{SetupHistory, StartDuty};
use crate::identities::change_of;
use crate::plan::{PlannedIdentities, PlannedStep, SetupPlan, StepAction, StepPhase};

/// Changes in their order, with one entry for each thing.
#[derive(Default)]
pub(crate) struct ChangeList {
    pub(crate) changes: Vec<SetupChange>,
    /// By tenant, kind and name.
    positions: BTreeMap<(Option<String>, String, String), usize>,
}

/// One execution.
pub(crate) struct PlanRun<'a> {
    pub(crate) control: &'a Control,
    pub(crate) faces: &'a OperatorFaces,
    pub(crate) rule: ConflictRule,
    /// For a start, the digest of its file, which must stay the latest.
    pub(crate) start_digest: Option<&'a str>,
    pub(crate) done: &'a mut ChangeList,
    /// The step under way, for the message of a failure.
    pub(crate) step: String,
}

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

/// The wanted keys and roles through which no client can act yet.
async fn new_access(control: &Control, planned: &PlannedIdentities) -> StepResult<IdentityStates> {
    let stored = control.iam.export(planned.account, KeySecrets::Omitted).await?.states;
    let mut new = planned.wanted.clone();
    new.retain(|entry, _| {
        matches!(entry.kind, ImportedKind::Key | ImportedKind::Role)
            && stored.get(entry).is_none_or(IdentityState::is_unfinished_role)
    });
    Ok(new)
}

impl PlanRun<'_> {
    pub(crate) async fn execute(&mut self, plan: &SetupPlan) -> StepResult<()> {
        let (first, rest) =
            plan.steps.split_at(plan.steps.partition_point(|it| it.phase == StepPhase::Tenants));
        for step in first {
            Box::pin(self.take(step)).await?;
        }
        let add_tenants = |history: &mut SetupHistory| {
            for label in plan.identities.iter().filter_map(|it| it.label.as_deref()) {
                history.add_tenant(label);
            }
        };
        SetupHistory::change(self.control, &add_tenants).await?;
        let (middle, last) =
            rest.split_at(rest.partition_point(|it| it.phase < StepPhase::Indexes));
        let mut reconcilers = Vec::new();
        let mut held = Vec::new();
        for planned in &plan.identities {
            let terms =
                ReconcileTerms { source: ImportSource::SetupFile, rule: self.rule, is_dry: false };
            self.begin("the change of identities".to_owned()).await?;
            let actor = Actor::Operator(planned.account);
            let mut reconciler = IdentityReconciler::open(&self.control.iam, actor, terms).await?;
            let waiting = match plan.withholds_access || (plan.has_denials && !middle.is_empty()) {
                true => Box::pin(new_access(self.control, planned)).await?,
                false => IdentityStates::new(),
            };
            // A role that waits is created without its trust, so that policies can name it.
            let mut early = planned.wanted.clone();
            early.retain(|entry, _| {
                entry.kind == ImportedKind::Role || !waiting.contains_key(entry)
            });
            held.push(waiting);
            let result = reconciler.put_all(&early).await;
            self.report_identities(planned, &mut reconciler)?;
            result?;
            reconcilers.push(reconciler);
        }
        // A role may trust the users and roles of any tenant.
        for ((planned, reconciler), waiting) in
            plan.identities.iter().zip(&mut reconcilers).zip(&held)
        {
            self.begin("the change of roles".to_owned()).await?;
            let mut early = planned.wanted.clone();
            early.retain(|entry, _| !waiting.contains_key(entry));
            let result = reconciler.finish_roles(&early).await;
            self.report_identities(planned, reconciler)?;
            result?;
        }
        // A revocation must not wait for a bucket that fails or an index that fills.
        for (planned, reconciler) in plan.identities.iter().zip(&mut reconcilers) {
            self.prune(planned, reconciler).await?;
        }
        for step in middle {
            Box::pin(self.take(step)).await?;
        }
        if plan.withholds_access {
            held.clear();
        }
        // These follow the policies, so no failure above leaves a new caller without its `Deny`.
        for ((planned, reconciler), waiting) in
            plan.identities.iter().zip(&mut reconcilers).zip(&held)
        {
            self.admit(planned, reconciler, waiting).await?;
        }
        for step in last {
            Box::pin(self.take(step)).await?;
        }
        Ok(())
    }

    async fn prune(
        &mut self,
        planned: &PlannedIdentities,
        reconciler: &mut IdentityReconciler,
    ) -> StepResult<()> {
        for (entry, state) in &planned.surplus {
            let change = change_of(&planned.label, entry, None);
            self.begin(format!("`{change}`")).await?;
            reconciler.remove(entry, state).await?;
            self.report(&change);
        }
        Ok(())
    }

    /// Puts the keys and roles that have waited for the policies.
    async fn admit(
        &mut self,
        planned: &PlannedIdentities,
        reconciler: &mut IdentityReconciler,
        waiting: &IdentityStates,
    ) -> StepResult<()> {
        for (entry, state) in waiting {
            self.begin("the new keys and roles".to_owned()).await?;
            let result = reconciler.put(entry, state).await;
            self.report_identities(planned, reconciler)?;
            result?;
        }
        Ok(())
    }

    async fn begin(&mut self, step: String) -> StepResult<()> {
        self.step = step;
        let Some(digest) = self.start_digest else { return Ok(()) };
        match SetupHistory::read(self.control).await?.duty(digest) {
            StartDuty::Apply => Ok(()),
            // The plan is stale: it could undo a later file, or a change since another machine completed this one.
            _ => Err(StepFailure::new(ErrorKind::Conflict, "another machine has taken over")),
        }
    }

    fn report(&mut self, change: &SetupChange) {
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

    /// The plan has validated all entries, so a refusal comes from a concurrent change.
    fn report_identities(
        &mut self,
        planned: &PlannedIdentities,
        reconciler: &mut IdentityReconciler,
    ) -> StepResult<()> {
        for (entry, change) in std::mem::take(&mut reconciler.outcome.written) {
            self.report(&change_of(&planned.label, &entry, Some(&change)));
        }
        match reconciler.outcome.refused.first_key_value() {
            Some((entry, cause)) => {
                let message = format!("{} {}: {cause}", entry.kind.word(), entry.name);
                Err(StepFailure::new(ErrorKind::Conflict, message))
            }
            None => Ok(()),
        }
    }

    async fn take(&mut self, step: &PlannedStep) -> StepResult<()> {
        self.begin(format!("`{}`", step.change)).await?;
        let Control { kv, runtime, writer, engine, .. } = self.control;
        let id = step.account;
        match &step.action {
            StepAction::CreateTenant(name, settings) => {
                self.control.tenants().sweeper().clear(id).await?;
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
            StepAction::Send(request) => drop(self.faces.send(id, request).await?),
        }
        self.report(&step.change);
        Ok(())
    }
}
