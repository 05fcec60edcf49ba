//! The plan of a run: the steps that remove the difference between a file and the cluster, or the faults of the file.
//!
//! Planning only reads. The other modules add the steps of their subjects.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use control::setup::{SetupAction, SetupChange};
use iam::reconcile::{ConflictRule, IdentityState, IdentityStates};
use iam::{ImportedKind, ImportedName};
use quotas::TenantLimits;
use setup_file::{FieldPath, FileFault, FileLines, TenantSetup};
use tenancy::account::{self, TenantSettings};
use tenancy::identity::{Entity, Role, User, find_named};
use tenancy::metering::Quota;
use tenancy::policy::{NamedPrincipal, Policy, PolicyKind};
use types::{AccountId, BucketName, TenantName};

use crate::access::{AccessChange, AccessSetting, AccessTarget};
use crate::accounts::AccountNumbers;
use crate::faces::{FaceRequest, OperatorFaces};
use crate::failure::StepResult;
use crate::handles::SetupHandles;

/// The terms of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunTerms {
    pub(crate) rule: ConflictRule,
    pub(crate) prunes: bool,
}

/// The order of steps. Each phase needs only what earlier ones make. Identities follow the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StepPhase {
    Tenants,
    /// These share the commit of the switch, or that of their new bucket.
    Access,
    Queues,
    /// A queue names another one for its dead letters, which must admit it first.
    DeadLetters,
    Buckets,
    BucketSettings,
    Tables,
    /// A table fills one index at a time, so these may have to wait, and must hold up nothing else.
    Indexes,
}

pub(crate) type CopySetting = fn(&mut TenantSettings, &TenantSettings);

pub(crate) enum StepAction {
    CreateTenant(Option<TenantName>, TenantSettings),
    /// The function copies one setting from the wanted ones into the stored ones.
    SetTenant(TenantSettings, CopySetting),
    SetLimits(TenantLimits),
    CreateKmsKey(bucket_keys::KeyName),
    CreateBucket(BucketName),
    SetBucketQuota(BucketName, Quota),
    SetAccess(AccessTarget, AccessSetting),
    Send(FaceRequest),
}

pub(crate) struct PlannedStep {
    pub(crate) phase: StepPhase,
    pub(crate) account: AccountId,
    pub(crate) change: SetupChange,
    pub(crate) action: StepAction,
}

/// The steps of [`StepPhase::Access`] for one target.
#[derive(Default)]
pub(crate) struct PlannedAccess {
    pub(crate) change: AccessChange,
    pub(crate) reports: Vec<SetupChange>,
}

pub(crate) type PlannedAccesses = BTreeMap<(AccountId, AccessTarget), PlannedAccess>;

/// One setting of a tenant, bucket, table or queue, as the file names it.
#[derive(PartialEq)]
pub(crate) struct SettingName {
    pub(crate) account: AccountId,
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) field: &'static str,
}

/// A setting whose step would fail, or undo too much, without the step of another. A start keeps both or neither.
pub(crate) struct StepNeed {
    pub(crate) dependent: SettingName,
    pub(crate) needed: SettingName,
}

/// A tenant of the file.
pub(crate) struct FileTenant<'a> {
    /// Its name in the file; `None` for the root tenant.
    pub(crate) label: Option<String>,
    pub(crate) path: FieldPath,
    pub(crate) setup: &'a TenantSetup,
    pub(crate) numbers: AccountNumbers,
    pub(crate) exists: bool,
    /// Its settings after the run.
    pub(crate) settings: TenantSettings,
    /// Whether its public access block refuses public policies before the run.
    pub(crate) blocked_policies: bool,
    /// Set if a run has closed it and did not finish: see [`crate::closure`].
    pub(crate) is_closed: bool,
}

/// The identities of one tenant. The reconciler decides about each again in the commit that changes it.
pub(crate) struct PlannedIdentities {
    pub(crate) label: Option<String>,
    pub(crate) account: AccountId,
    pub(crate) wanted: IdentityStates,
    /// Each precedes those that it needs.
    pub(crate) surplus: Vec<(ImportedName, IdentityState)>,
    pub(crate) changes: Vec<SetupChange>,
    /// The kind of each entry that the switch is expected to change.
    pub(crate) switched: Vec<ImportedKind>,
    /// See [`FileTenant::is_closed`].
    pub(crate) is_closed: bool,
}

#[derive(Default)]
pub(crate) struct SetupPlan {
    pub(crate) faults: Vec<FileFault>,
    pub(crate) steps: Vec<PlannedStep>,
    pub(crate) needs: Vec<StepNeed>,
    /// For a bucket's public policy, the text that a start sets in its place if a kept block refuses it.
    pub(crate) substitutes: Vec<(SettingName, String)>,
    pub(crate) identities: Vec<PlannedIdentities>,
    /// See [`control::setup::SetupReport::kept`].
    pub(crate) kept: Vec<String>,
}

/// The state of planning.
pub(crate) struct SetupPlanner<'a> {
    pub(crate) control: &'a SetupHandles,
    pub(crate) faces: &'a OperatorFaces,
    pub(crate) lines: &'a FileLines,
    pub(crate) terms: RunTerms,
    pub(crate) plan: SetupPlan,
    /// The accounts of the file's tenants.
    pub(crate) accounts: BTreeSet<AccountId>,
    /// The ARNs of the users and roles that the run creates, or that the file declares with a fault.
    pub(crate) new_principals: BTreeSet<String>,
    /// The ARNs of those that it removes.
    pub(crate) pruned_principals: BTreeSet<String>,
    /// The owners and names of the queues that get another policy.
    pub(crate) new_queue_policies: BTreeSet<(AccountId, String)>,
    /// The policies of the file's queues before the run, by owner and name.
    pub(crate) former_queue_policies: BTreeMap<(AccountId, String), String>,
    /// The kinds and names of what only one tenant of a cluster can have.
    claimed: BTreeSet<(&'static str, String)>,
}

/// A thing of a tenant, for the changes that concern it.
pub(crate) struct PlanSubject<'a> {
    pub(crate) tenant: &'a FileTenant<'a>,
    pub(crate) kind: &'static str,
    pub(crate) name: &'a str,
    pub(crate) exists: bool,
}

impl FileTenant<'_> {
    pub(crate) fn account(&self) -> AccountId {
        self.numbers.own
    }

    pub(crate) fn subject<'a>(
        &'a self,
        kind: &'static str,
        name: &'a str,
        exists: bool,
    ) -> PlanSubject<'a> {
        PlanSubject { tenant: self, kind, name, exists }
    }
}

impl PlanSubject<'_> {
    pub(crate) fn setting(&self, field: &'static str) -> SettingName {
        let account = self.tenant.account();
        SettingName { account, kind: self.kind, name: self.name.to_owned(), field }
    }
}

impl SetupPlan {
    /// The access settings of the targets that the run creates, or of those that it changes.
    pub(crate) fn access(&self, action: SetupAction) -> PlannedAccesses {
        let mut all = PlannedAccesses::new();
        for step in self.steps.iter().filter(|step| step.change.action == action) {
            if let StepAction::SetAccess(target, setting) = &step.action {
                let planned = all.entry((step.account, target.clone())).or_default();
                planned.change.add(setting.clone());
                planned.reports.push(step.change.clone());
            }
        }
        all
    }

    /// All changes: those of tenants, of identities, and of the rest.
    pub(crate) fn changes(&self) -> impl Iterator<Item = &SetupChange> {
        let of_steps = |is_first: bool| {
            let steps =
                self.steps.iter().filter(move |it| (it.phase == StepPhase::Tenants) == is_first);
            steps.map(|step| &step.change)
        };
        let of_identities = self.identities.iter().flat_map(|it| &it.changes);
        of_steps(true).chain(of_identities).chain(of_steps(false))
    }
}

impl<'a> SetupPlanner<'a> {
    pub(crate) fn new(
        control: &'a SetupHandles,
        faces: &'a OperatorFaces,
        lines: &'a FileLines,
        terms: RunTerms,
    ) -> Self {
        Self {
            control,
            faces,
            lines,
            terms,
            plan: SetupPlan::default(),
            accounts: BTreeSet::new(),
            new_principals: BTreeSet::new(),
            pruned_principals: BTreeSet::new(),
            new_queue_policies: BTreeSet::new(),
            former_queue_policies: BTreeMap::new(),
            claimed: BTreeSet::new(),
        }
    }

    pub(crate) fn refuse(&mut self, path: &FieldPath, cause: impl Display) {
        self.plan.faults.push(self.lines.fault(path, cause));
    }

    /// The value, or else `None` after its error has become a fault.
    pub(crate) fn accept<T>(
        &mut self,
        path: &FieldPath,
        result: Result<T, impl Display>,
    ) -> Option<T> {
        result.map_err(|cause| self.refuse(path, cause)).ok()
    }

    /// Refuses the second declaration of a name that all tenants share.
    pub(crate) fn claim(&mut self, path: &FieldPath, kind: &'static str, name: &str) {
        if !self.claimed.insert((kind, name.to_owned())) {
            self.refuse(path, format!("the file has this {kind} twice"));
        }
    }

    /// Adds a step that creates `subject`, or changes its `field`. That names the setting as the file does, and may end
    /// with a remark in brackets.
    pub(crate) fn add(
        &mut self,
        phase: StepPhase,
        subject: &PlanSubject<'_>,
        field: &str,
        action: StepAction,
    ) {
        let change = SetupChange {
            action: if subject.exists { SetupAction::Change } else { SetupAction::Create },
            tenant: subject.tenant.label.clone(),
            kind: subject.kind.to_owned(),
            name: subject.name.to_owned(),
            fields: Vec::from_iter((!field.is_empty()).then(|| field.to_owned())),
        };
        self.plan.steps.push(PlannedStep {
            phase,
            account: subject.tenant.account(),
            change,
            action,
        });
    }

    pub(crate) fn add_access(
        &mut self,
        subject: &PlanSubject<'_>,
        field: &str,
        target: AccessTarget,
        setting: AccessSetting,
    ) {
        self.add(StepPhase::Access, subject, field, StepAction::SetAccess(target, setting));
    }

    pub(crate) fn add_need(&mut self, dependent: SettingName, needed: SettingName) {
        self.plan.needs.push(StepNeed { dependent, needed });
    }

    /// Notes that `subject` stays different from the file.
    pub(crate) fn keep(&mut self, subject: &PlanSubject<'_>, reason: &str) {
        let PlanSubject { tenant, kind, name, .. } = subject;
        let of_tenant =
            tenant.label.as_ref().map(|it| format!(" of tenant {it}")).unwrap_or_default();
        self.plan.kept.push(format!("{kind} {name}{of_tenant}: {reason}"));
    }

    /// With `--prune`, names the holders of data that the file lacks.
    pub(crate) fn keep_data<'n>(
        &mut self,
        tenant: &FileTenant<'_>,
        kind: &'static str,
        names: impl Iterator<Item = &'n str>,
    ) {
        for name in names.filter(|_| self.terms.prunes).collect::<Vec<_>>() {
            self.keep(
                &tenant.subject(kind, name, true),
                "the file lacks it, and pruning removes no data",
            );
        }
    }

    /// Parses a policy, and checks that its principals exist after the run. `None` after a fault.
    pub(crate) async fn check_policy(
        &mut self,
        path: &FieldPath,
        text: &str,
        kind: PolicyKind<'_>,
    ) -> StepResult<Option<Policy>> {
        let Some(policy) = self.accept(path, Policy::parse(text, kind)) else { return Ok(None) };
        let kv = &*self.control.kv;
        for principal in policy.principals() {
            let cause = match principal {
                NamedPrincipal::Account(id) => {
                    if self.accounts.contains(&id) || account::find(kv, id).await?.is_some() {
                        continue;
                    }
                    format!(
                        "it names the tenant {id}, which does not exist; write ${{account}} for its own"
                    )
                }
                NamedPrincipal::Entity { arn, .. } if self.new_principals.contains(&arn) => {
                    continue;
                }
                NamedPrincipal::Entity { arn, .. } if self.pruned_principals.contains(&arn) => {
                    format!("it names {arn}, which --prune would remove")
                }
                NamedPrincipal::Entity { arn, account, is_role, name } => {
                    let stored = match is_role {
                        true => {
                            find_named::<Role>(kv, account, &name).await?.map(|it| it.arn(account))
                        }
                        false => {
                            find_named::<User>(kv, account, &name).await?.map(|it| it.arn(account))
                        }
                    };
                    if stored.as_ref() == Some(&arn) {
                        continue;
                    }
                    format!("it names {arn}, which does not exist")
                }
            };
            self.refuse(path, cause);
        }
        Ok(Some(policy))
    }
}
