//! A whole run: it revokes, plans, executes, and plans again after a failure that a concurrent change may have caused.

use std::time::Duration;

use control::setup::{
    ApplySetup, ExportScope, SetupAction, SetupChange, SetupError, SetupExport, SetupReport,
    SetupService,
};
use control::{Control, OperationError as _, Refusal};
use iam::reconcile::{ConflictRule, IdentityStates, RevocationScope};
use runtime::Backoff;
use setup_file::{LoadedSetup, TenantSetup};
use types::{AccountId, ErrorKind};

use crate::declarations::Declarations;
use crate::execute::{ChangeList, PlanRun};
use crate::faces::OperatorFaces;
use crate::failure::{StepFailure, StepResult};
use crate::handles::SetupHandles;
use crate::history::{FileStage, SetupHistory, StartDuty, digest_of};
use crate::plan::{RunTerms, SetupPlan, SetupPlanner};
use crate::switch::closure_warnings;

/// The attempts in a row that may fail for a passing cause without progress. Their pauses add up to about ten seconds.
const STALLED_MAX: u32 = 10;
const PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Applies and exports the set-up files of this process.
pub struct ClusterSetup {
    faces: OperatorFaces,
    /// Runs take turns, so that two files do not interleave on one machine.
    turn: tokio::sync::Mutex<()>,
}

/// The cause of a run.
#[derive(Clone, Copy)]
pub(crate) enum RunCause {
    Operator {
        prunes: bool,
    },
    /// A start keeps what operators have changed, and applies each file once.
    Start,
}

/// The result of a run.
pub(crate) enum RunEnd {
    Applied(SetupReport),
    /// Only for a start.
    Skipped(StartDuty),
}

/// The state that the attempts of a run share.
struct FileRun<'a> {
    control: &'a SetupHandles,
    setup: &'a LoadedSetup,
    cause: RunCause,
    digest: &'a str,
    done: ChangeList,
    /// The number of changes in the last plan.
    remaining: usize,
}

fn unread(failure: StepFailure) -> SetupError {
    SetupError::Unread(failure.into_refusal())
}

/// Notes that a start has read its file, and returns its duty.
async fn note_start(
    control: &SetupHandles,
    digest: &str,
    declared: &Declarations,
) -> StepResult<StartDuty> {
    let see = |history: &mut SetupHistory| {
        history.reach(digest, FileStage::Seen);
        // An operator has applied this file before the start. The next file is compared with it alone.
        if history.duty(digest) == StartDuty::Done {
            history.settings.forget_replaced(declared);
        }
    };
    Ok(SetupHistory::change(control, &see).await?.duty(digest))
}

impl<'a> FileRun<'a> {
    fn new(
        control: &'a SetupHandles,
        setup: &'a LoadedSetup,
        digest: &'a str,
        cause: RunCause,
    ) -> Self {
        Self { control, setup, cause, digest, done: ChangeList::default(), remaining: usize::MAX }
    }

    fn execution<'r>(&'r mut self, faces: &'r OperatorFaces) -> PlanRun<'r> {
        PlanRun {
            control: self.control,
            faces,
            rule: self.cause.terms().rule,
            start_digest: matches!(self.cause, RunCause::Start).then_some(self.digest),
            done: &mut self.done,
            step: "the note that it is being applied".to_owned(),
        }
    }

    fn stopped(&self, step: &str, cause: Refusal) -> SetupError {
        let step = format!("{}: {step}", self.setup.lines.name);
        SetupError::Stopped { step, done: self.done.changes.len(), cause }
    }

    async fn revoke(
        &mut self,
        faces: &OperatorFaces,
        scope: RevocationScope,
    ) -> Result<(), SetupError> {
        let file = &self.setup.file;
        let revoked = Box::pin(self.execution(faces).revoke(file, scope)).await;
        revoked.map_err(|failure| self.stopped("a revocation", failure.into_refusal()))
    }

    /// Ends a run that has failed for good: applies the revocations that were left to the switch, and names all changes.
    async fn give_up(&mut self, faces: &OperatorFaces, error: SetupError) -> SetupError {
        let revoked = self.revoke(faces, RevocationScope::All).await;
        match (error, revoked) {
            (SetupError::Refused(_), Err(failure)) => failure,
            (SetupError::Refused(mut refusal), Ok(())) => {
                refusal.applied = self.done.changes.iter().map(ToString::to_string).collect();
                refusal.into()
            }
            (SetupError::Unread(cause), _) if !self.done.changes.is_empty() => {
                self.stopped("a read of the cluster", cause)
            }
            (SetupError::Stopped { step, cause, .. }, _) => {
                SetupError::Stopped { step, done: self.done.changes.len(), cause }
            }
            (error @ SetupError::Unread(_), _) => error,
        }
    }
}

impl RunCause {
    fn terms(self) -> RunTerms {
        match self {
            Self::Operator { prunes } => RunTerms { rule: ConflictRule::Overwrite, prunes },
            Self::Start => RunTerms { rule: ConflictRule::Merge, prunes: false },
        }
    }
}

impl ClusterSetup {
    /// Over these faces.
    pub fn new(faces: OperatorFaces) -> Self {
        Self { faces, turn: tokio::sync::Mutex::new(()) }
    }

    /// A plan without faults.
    async fn plan(
        &self,
        control: &SetupHandles,
        setup: &LoadedSetup,
        terms: RunTerms,
    ) -> Result<SetupPlan, SetupError> {
        let mut plan = Box::pin(self.plan_all(control, setup, terms)).await.map_err(unread)?;
        if !plan.faults.is_empty() {
            return Err(setup.lines.refusal(plan.faults).into());
        }
        plan.steps.sort_by_key(|step| step.phase);
        Ok(plan)
    }

    async fn plan_all(
        &self,
        control: &SetupHandles,
        setup: &LoadedSetup,
        terms: RunTerms,
    ) -> StepResult<SetupPlan> {
        let mut planner = SetupPlanner::new(control, &self.faces, &setup.lines, terms);
        if !tenancy::formats::is_format_3(&*control.kv).await? {
            planner.refuse(
                &Default::default(),
                "it needs format 3: run `undercroft upgrade finalize` first",
            );
            return Ok(planner.plan);
        }
        let tenants = Box::pin(planner.tenants(&setup.file)).await?;
        let mut identities = Vec::new();
        for tenant in &tenants {
            identities.push(Box::pin(planner.identities(tenant)).await?);
        }
        for (tenant, planned) in tenants.iter().zip(&identities) {
            Box::pin(planner.check_trusts(tenant, planned)).await?;
            let queues = Box::pin(planner.queues(tenant)).await?;
            Box::pin(planner.buckets(tenant, &queues)).await?;
            Box::pin(planner.tables(tenant)).await?;
        }
        Ok(SetupPlan { identities, ..planner.plan })
    }

    pub(crate) async fn run(
        &self,
        control: &SetupHandles,
        setup: &LoadedSetup,
        digest: &str,
        cause: RunCause,
    ) -> Result<RunEnd, SetupError> {
        let _turn = self.turn.lock().await;
        let mut run = FileRun::new(control, setup, digest, cause);
        let mut stalled = 0;
        let mut least_remaining = usize::MAX;
        let mut stop = None;
        loop {
            let error = match Box::pin(self.attempt(&mut run)).await {
                Ok(end) => return Ok(end),
                Err(error) => error,
            };
            stalled = if run.remaining < least_remaining { 1 } else { stalled + 1 };
            least_remaining = least_remaining.min(run.remaining);
            // Another machine's step makes ours fail with any kind of error, so each gets a second plan.
            let attempts_max = match &error {
                SetupError::Refused(_) => 1,
                _ if error.kind().is_retryable() => STALLED_MAX,
                _ => 2,
            };
            let is_stop = matches!(error, SetupError::Stopped { .. });
            if stalled >= attempts_max {
                // The other errors say that nothing was changed.
                let error = if is_stop { error } else { stop.unwrap_or(error) };
                return Err(run.give_up(&self.faces, error).await);
            }
            stop = if is_stop { Some(error) } else { stop };
            control.runtime.clock.sleep(PAUSES.nth_pause(stalled - 1)).await;
        }
    }

    /// For a file that the reader has refused: applies the revocations in the part that was read.
    pub(crate) async fn revoke_only(
        &self,
        control: &SetupHandles,
        part: &LoadedSetup,
        cause: RunCause,
    ) -> Result<Vec<SetupChange>, SetupError> {
        let _turn = self.turn.lock().await;
        let digest = &digest_of(control, &part.file).await.map_err(unread)?;
        let declared = Declarations::of(&part.file);
        let mut run = FileRun::new(control, part, digest, cause);
        let is_due = match cause {
            RunCause::Start => {
                note_start(control, digest, &declared).await.map_err(unread)? == StartDuty::Apply
            }
            RunCause::Operator { .. } => true,
        };
        if is_due {
            run.revoke(&self.faces, RevocationScope::All).await?;
        }
        Ok(run.done.changes)
    }

    /// The operation `apply`.
    pub(crate) async fn apply_file(
        &self,
        control: &SetupHandles,
        request: &ApplySetup,
    ) -> Result<SetupReport, SetupError> {
        let cause = RunCause::Operator { prunes: request.prune };
        if request.dry_run {
            let plan = self.plan(control, &request.setup, cause.terms()).await?;
            let mut list = ChangeList::default();
            plan.changes().for_each(|change| list.add(change));
            closure_warnings(&plan, control.batch_max_ops).iter().for_each(|it| list.add(it));
            return Ok(SetupReport { changes: list.changes, kept: plan.kept });
        }
        let digest = digest_of(control, &request.setup.file).await.map_err(unread)?;
        match self.run(control, &request.setup, &digest, cause).await? {
            RunEnd::Applied(report) => Ok(report),
            RunEnd::Skipped(_) => {
                Err(unread(StepFailure::new(ErrorKind::Internal, "an operator's file was skipped")))
            }
        }
    }

    async fn attempt(&self, run: &mut FileRun<'_>) -> Result<RunEnd, SetupError> {
        let FileRun { control, setup, cause, digest, .. } = *run;
        let is_start = matches!(cause, RunCause::Start);
        let mut declared = Declarations::of(&setup.file);
        if is_start {
            match note_start(control, digest, &declared).await.map_err(unread)? {
                StartDuty::Apply => {}
                duty => return Ok(RunEnd::Skipped(duty)),
            }
        }
        run.revoke(&self.faces, RevocationScope::Callers).await?;
        let mut plan = self.plan(control, setup, cause.terms()).await?;
        if is_start {
            // Read after the plan: a run drops a declaration before its first step, so no half-made bucket is kept.
            let history = SetupHistory::read(control).await.map_err(unread)?;
            history.settings.keep_changes_by_hand(&mut plan, &mut declared);
        }
        run.remaining = plan.changes().count();
        let renews = !is_start && (run.remaining > 0 || !run.done.changes.is_empty());
        let mut execution = run.execution(&self.faces);
        let executed = async {
            let begin = |history: &mut SetupHistory| {
                if !is_start || history.duty(digest) == StartDuty::Apply {
                    for step in
                        plan.steps.iter().filter(|it| it.change.action == SetupAction::Create)
                    {
                        history.settings.forget_subject(&step.change);
                    }
                    if is_start {
                        history.settings.forget_replaced(&declared);
                    }
                }
                history.reach(digest, FileStage::Begun);
                if renews {
                    history.renew(digest);
                }
            };
            // This precedes the first change, so a machine with an older file undoes none, even after a kill.
            SetupHistory::change(control, &begin).await?;
            execution.execute(&plan).await?;
            execution.step = "the note that it is applied".to_owned();
            let complete = |history: &mut SetupHistory| {
                if !is_start {
                    history.clear_kept(digest);
                } else if history.duty(digest) == StartDuty::Apply {
                    history.set_kept(digest, &plan.kept);
                }
                history.reach(digest, FileStage::Complete);
                history.settings.add(&declared);
            };
            SetupHistory::change(control, &complete).await
        };
        if let Err(failure) = Box::pin(executed).await {
            let step = execution.step;
            return Err(run.stopped(&step, failure.into_refusal()));
        }
        Ok(RunEnd::Applied(SetupReport {
            changes: std::mem::take(&mut run.done).changes,
            kept: plan.kept,
        }))
    }
}

#[async_trait::async_trait]
impl SetupService for ClusterSetup {
    async fn apply(
        &self,
        control: &Control,
        request: &ApplySetup,
    ) -> Result<SetupReport, SetupError> {
        self.apply_file(&SetupHandles::of(control), request).await
    }

    async fn revoke(
        &self,
        control: &Control,
        part: &LoadedSetup,
    ) -> Result<Vec<SetupChange>, SetupError> {
        self.revoke_only(&SetupHandles::of(control), part, RunCause::Operator { prunes: false })
            .await
    }

    async fn export(
        &self,
        control: &Control,
        scope: ExportScope,
    ) -> Result<SetupExport, SetupError> {
        crate::export::export(&SetupHandles::of(control), &self.faces, &scope).await.map_err(unread)
    }

    fn identity_states(
        &self,
        tenant: &TenantSetup,
        account: AccountId,
    ) -> Result<IdentityStates, String> {
        crate::identities::portable_identities(tenant, account)
    }
}
