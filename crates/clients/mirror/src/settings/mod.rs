//! Carries the settings of buckets over.
//!
//! Versioning, the lock and encryption come before the objects. All else comes after them: a lifecycle rule would
//! delete from a half-filled bucket, a quota would stop the copy, and notifications would announce it.
//!
//! A setting is *pending* from the start of the copy into a new bucket until it has arrived once. Only then may a run
//! without `--delete` write it. A tag of the target's bucket lists the pending settings, so that a run can continue
//! another. If the tag is lost, the next run names the missing settings and writes none.

mod accounts;
mod denials;
mod document;
mod prepare;
mod target;
mod translation;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use s3_client::Observed;

pub(crate) use self::accounts::AccountMove;
use self::denials::is_closed;
pub(crate) use self::denials::unprotected_buckets;
use self::document::{PENDING_TAG, Setting, SettingDocument};
use self::target::TargetBucket;
use self::translation::SettingTranslation;
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::plan::settings::{SettingFacts, SettingStep};
use crate::plan::{Harm, Mandate, Permit};
use crate::report::{Findings, Severity};
use crate::run::{BucketPair, MirrorJob};
use crate::stores::server::concerns_all;
use crate::stores::{MirrorTarget, StoreKind};

/// AWS may show the former value of a setting for some seconds.
const READ_BACK_PAUSES_S: [u64; 4] = [0, 1, 2, 4];

/// The pending settings of each target bucket that this run has found or created.
#[derive(Default)]
pub(crate) struct PendingSettings(Mutex<BTreeMap<String, BTreeSet<Setting>>>);

/// The settings of one bucket.
pub(crate) struct BucketSettings<'a> {
    pub(crate) job: &'a MirrorJob,
    pub(crate) pair: &'a BucketPair,
    pub(crate) findings: &'a mut Findings,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CarryOutcome {
    Settled,
    /// A later run may succeed, so a pending setting stays pending.
    Open,
}

impl PendingSettings {
    fn of(&self, bucket: &str) -> Option<BTreeSet<Setting>> {
        self.0.lock().get(bucket).cloned()
    }

    fn has(&self, bucket: &str, setting: Setting) -> bool {
        self.0.lock().get(bucket).is_some_and(|pending| pending.contains(&setting))
    }

    fn add(&self, bucket: &str, settings: impl IntoIterator<Item = Setting>) {
        self.0.lock().entry(bucket.to_owned()).or_default().extend(settings);
    }
}

impl BucketSettings<'_> {
    /// Carries the remaining settings over. Lifecycle rules wait for a run in which the objects are complete.
    pub(crate) async fn finish(&mut self, is_complete: bool) -> MirrorResult<()> {
        self.name_acls_of_objects().await?;
        if !self.copies_settings() {
            return Ok(());
        }
        let job = self.job;
        let pair = self.pair;
        match &job.target {
            MirrorTarget::Server(server) => {
                let bucket = TargetBucket { server, name: &pair.to.bucket };
                Box::pin(self.carry_all(bucket, is_complete)).await?;
            }
            MirrorTarget::Folder(_) => {
                for setting in Setting::ALL {
                    if setting.is_removable() {
                        self.name_lost(setting).await?;
                    }
                }
            }
        }
        if self.count_elements("replication", "Rule").await? > 0 {
            self.note(
                Severity::Left,
                "its replication rules stay behind: see `undercroft replicate add`",
            );
        }
        if self.count_elements("acl", "Permission").await? > 1 {
            self.note(Severity::Left, "its ACL stays behind, as do those of its objects");
        }
        Ok(())
    }

    /// Reading each object's ACL would double the requests, so the bucket's ownership stands for them.
    async fn name_acls_of_objects(&mut self) -> MirrorResult<()> {
        if !matches!(self.job.source.kind(), StoreKind::Undercroft | StoreKind::S3) {
            return Ok(());
        }
        let Observed::Present(bytes) = self.ask_source("ownershipControls").await? else {
            self.note(Severity::Note, "if its objects have ACLs, those stay behind");
            return Ok(());
        };
        let ownership = String::from_utf8_lossy(&bytes);
        if ["ObjectWriter", "BucketOwnerPreferred"].iter().any(|it| ownership.contains(it)) {
            self.note(
                Severity::Left,
                "it has ACLs turned on, and those of its objects stay behind",
            );
        }
        Ok(())
    }

    /// A source that another mirror is still filling is incomplete, and most likely meant as the target.
    pub(crate) async fn sign_of_swap(&self) -> MirrorResult<Option<String>> {
        let Observed::Present(tags) = self.ask_source(Setting::Tagging.name()).await? else {
            return Ok(None);
        };
        Ok(String::from_utf8_lossy(&tags).contains(PENDING_TAG).then(|| {
            format!(
                "the source's {} is an unfinished copy. Check the order of the arguments; if it \
                 is right, remove that bucket's tag `{PENDING_TAG}`",
                self.pair.from.bucket
            )
        }))
    }

    /// The mandate to change a value that the target's owner has set. An empty bucket may be a fresh one, which must
    /// not strip an empty original of its settings.
    async fn mandate_to_discard(&self) -> Mandate {
        let job = self.job;
        let mut mandate = job.mandate();
        if mandate.allows_losses() && !job.options.allows_empty_source {
            let first = job.source.clone().list(self.pair.from.clone()).next().await;
            if !matches!(first, Some(Ok(_))) {
                mandate.withhold(
                    "the source shows no object in it; --allow-empty-source accepts that",
                );
            }
        }
        mandate
    }

    fn copies_settings(&self) -> bool {
        self.pair.is_whole() && self.job.source.kind() != StoreKind::Folder
    }

    fn note(&mut self, severity: Severity, cause: &str) {
        self.findings.add(severity, cause, &self.pair.name());
    }

    fn note_unknown(&mut self, name: &str, cause: &str) {
        self.note(
            Severity::Left,
            &format!("its setting `{name}` cannot be read, so the target keeps its own: {cause}"),
        );
    }

    /// Prints a change at once, and keeps it for the report.
    fn announce(&self, change: &str) {
        self.job.progress.say(&format!("Bucket {}: {change}", self.pair.name()));
        self.job.remark(Severity::Note, change, &self.pair.name());
    }

    async fn ask_source(&self, name: &'static str) -> MirrorResult<Observed<Bytes>> {
        retry(&*self.job.clock, || self.job.source.setting(&self.pair.from.bucket, name)).await
    }

    async fn read_source(&self, setting: Setting) -> MirrorResult<Observed<SettingDocument>> {
        Ok(setting.parse(self.ask_source(setting.name()).await?))
    }

    /// Looks into a setting that no mirror copies.
    async fn count_elements(&mut self, name: &'static str, element: &str) -> MirrorResult<u64> {
        match self.ask_source(name).await? {
            Observed::Present(bytes) => {
                return Ok(xml::scan::count(&String::from_utf8_lossy(&bytes), element));
            }
            Observed::Absent => {}
            Observed::Unknown(cause) => self.note_unknown(name, &cause),
        }
        Ok(0)
    }

    async fn name_lost(&mut self, setting: Setting) -> MirrorResult<()> {
        let name = setting.name();
        match self.read_source(setting).await? {
            Observed::Present(_) => {
                self.note(Severity::Left, &format!("a directory keeps no setting `{name}`"))
            }
            Observed::Absent => {}
            Observed::Unknown(cause) => self.note_unknown(name, &cause),
        }
        Ok(())
    }

    async fn carry_all(&mut self, bucket: TargetBucket<'_>, is_complete: bool) -> MirrorResult<()> {
        // A dry run may have found no bucket.
        let Some(pending) = self.job.pending_settings.of(bucket.name) else { return Ok(()) };
        let permit = self.job.mandate().judge(Harm::None).ok();
        let mut open = BTreeSet::new();
        for setting in Setting::ALL {
            let must_wait = setting == Setting::Lifecycle && !is_complete && permit.is_some();
            let outcome = if must_wait && self.read_source(setting).await? != Observed::Absent {
                self.note(
                    Severity::Differs,
                    "its lifecycle rules wait until all its objects are copied",
                );
                CarryOutcome::Open
            } else {
                Box::pin(self.carry(bucket, setting)).await?
            };
            if outcome == CarryOutcome::Open {
                open.insert(setting);
                if setting == Setting::Policy
                    && is_closed(bucket.name, &bucket.read(setting).await?)
                {
                    let cause = "it admits only root until it has its policy: mend that in the source and run this again, or set one in the target";
                    self.note(Severity::Differs, cause);
                }
            }
            // The source's tags have replaced ours.
            if setting == Setting::Tagging
                && let Some(permit) = &permit
            {
                bucket.store_pending(&pending, permit).await?;
            }
        }
        // A public policy needs the removal of the default block.
        if open.contains(&Setting::Policy) {
            open.insert(Setting::PublicAccessBlock);
        }
        let Some(permit) = permit else { return Ok(()) };
        match bucket.store_pending(&(&pending & &open), &permit).await {
            Err(fault) if !concerns_all(&fault) => {
                self.note(
                    Severity::Left,
                    &format!("remove its tag `{PENDING_TAG}` in the target yourself: {fault}"),
                );
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// The source's setting in the target's language; `None` if the two sides cannot be compared in it.
    async fn wanted(
        &mut self,
        setting: Setting,
    ) -> MirrorResult<Option<Observed<SettingDocument>>> {
        let source = self.job.source.kind();
        let mut translation =
            SettingTranslation { source, target: self.job.target_kind, left_out: Vec::new() };
        if translation.skips(setting) {
            return Ok(None);
        }
        let wanted = match self.read_source(setting).await? {
            Observed::Present(document) => {
                translation.apply(setting, document).map(Observed::Present)
            }
            // In Undercroft a quota is the operator's setting, which a tenant can neither read nor take along.
            Observed::Unknown(_)
                if setting == Setting::Quota && source == StoreKind::Undercroft =>
            {
                self.findings
                    .add_once(Severity::Note, "quotas are copied only with the key of an operator");
                None
            }
            Observed::Absent if setting == Setting::Quota => None,
            other => Some(other),
        };
        translation.left_out.iter().for_each(|cause| self.note(Severity::Left, cause));
        Ok(wanted)
    }

    /// The source's setting with the target's account in its ARNs, if it can have any.
    async fn moved(
        &self,
        setting: Setting,
        source: &Observed<SettingDocument>,
    ) -> MirrorResult<Option<Observed<SettingDocument>>> {
        let Observed::Present(document) = source else { return Ok(None) };
        let has_arns = matches!(setting, Setting::Policy | Setting::Notification)
            || (setting == Setting::Encryption && !setting.is_default(document));
        if !has_arns {
            return Ok(None);
        }
        Ok(AccountMove::of(self.job).await?.map(|it| Observed::Present(it.apply(document))))
    }

    async fn carry(
        &mut self,
        bucket: TargetBucket<'_>,
        setting: Setting,
    ) -> MirrorResult<CarryOutcome> {
        let name = setting.name();
        let Some(mut source) = self.wanted(setting).await? else {
            return Ok(CarryOutcome::Settled);
        };
        let target = bucket.read(setting).await?;
        let is_closed = is_closed(bucket.name, &target);
        // The target's owner loses nothing with a value that a mirror has put there.
        let mut is_ours = is_closed;
        if let Some(moved) = self.moved(setting, &source).await? {
            // Without the identities, a namesake in the target is a stranger. A policy that has moved stays so.
            let has_moved = is_closed || target == moved;
            if setting != Setting::Policy || self.job.moves_identities() || has_moved {
                is_ours |= target == source;
                source = moved;
            }
        }
        let is_default = |side: &Observed<SettingDocument>| matches!(side, Observed::Present(it) if setting.is_default(it));
        // A source with only AES256, or with a lock and no default retention, must not weaken the target's choice.
        if matches!(setting, Setting::Encryption | Setting::ObjectLock)
            && is_default(&source)
            && matches!(target, Observed::Present(_))
        {
            return Ok(CarryOutcome::Settled);
        }
        // No value of the target would count as a difference.
        if source == Observed::Absent && !setting.is_removable() && target.is_unknown() {
            return Ok(CarryOutcome::Settled);
        }
        // A bucket without versioning has never had it.
        let was_never_set = setting == Setting::Versioning && target == Observed::Absent;
        let facts = SettingFacts {
            source: &source,
            target: &target,
            is_pending: is_ours
                || was_never_set
                || self.job.pending_settings.has(bucket.name, setting),
            has_default: is_ours || is_default(&target),
            is_removable: setting.is_removable(),
        };
        let discards =
            matches!(target, Observed::Present(_)) && !facts.has_default && source != target;
        let mandate = if discards { self.mandate_to_discard().await } else { self.job.mandate() };
        let step = match mandate.judge(Harm::None) {
            Ok(permit) if is_closed && source == Observed::Absent => SettingStep::Remove(permit),
            _ => facts.decide(&mandate),
        };
        let written = match step {
            SettingStep::Equal => return Ok(CarryOutcome::Settled),
            SettingStep::TargetsOwn => {
                if !facts.has_default {
                    self.note(
                        Severity::Note,
                        &format!(
                            "only the target has a setting `{name}`, which a mirror never removes"
                        ),
                    );
                }
                return Ok(CarryOutcome::Settled);
            }
            SettingStep::Unknown(cause) => {
                self.note_unknown(name, cause);
                return Ok(CarryOutcome::Open);
            }
            SettingStep::Keep { difference, refusal } => {
                self.note(
                    Severity::Differs,
                    &refusal.explain_state(&format!("its setting `{name}` {difference}")),
                );
                return Ok(CarryOutcome::Settled);
            }
            SettingStep::Remove(permit) => {
                // A source that has lost drives since the last pass may show no settings.
                self.job.source.health().await?;
                let removed = bucket.remove(setting, &permit).await;
                removed.inspect(|()| self.announce(&format!("its setting `{name}` was removed")))
            }
            SettingStep::Put { value, harm, permit } => {
                let stored = match setting {
                    Setting::Policy => Box::pin(self.put_policy(bucket, value, &permit)).await,
                    _ => bucket.put(setting, value, &permit).await,
                };
                if stored.is_ok() && harm == Harm::Loss {
                    self.announce(&format!("its setting `{name}` was replaced by the source's"));
                }
                stored
            }
        };
        match written {
            Ok(()) => self.read_back(bucket, setting, &source).await,
            Err(fault) if !concerns_all(&fault) => {
                self.note(Severity::Left, &format!("its setting `{name}` was refused: {fault}"));
                Ok(CarryOutcome::Open)
            }
            Err(fault) => Err(fault),
        }
    }

    /// Some servers accept a setting, and store only a part of it, or nothing.
    async fn read_back(
        &mut self,
        bucket: TargetBucket<'_>,
        setting: Setting,
        wanted: &Observed<SettingDocument>,
    ) -> MirrorResult<CarryOutcome> {
        for pause_s in READ_BACK_PAUSES_S {
            self.job.clock.sleep(Duration::from_secs(pause_s)).await;
            if bucket.read(setting).await? == *wanted {
                return Ok(CarryOutcome::Settled);
            }
        }
        self.note(
            Severity::Left,
            &format!("the target accepted its setting `{}`, but shows another", setting.name()),
        );
        Ok(CarryOutcome::Settled)
    }

    /// Closes the bucket if copied identities need a policy that cannot be set.
    async fn put_policy(
        &self,
        bucket: TargetBucket<'_>,
        policy: &SettingDocument,
        permit: &Permit,
    ) -> MirrorResult<()> {
        let accounts = AccountMove::of(self.job).await?.filter(|_| self.job.moves_identities());
        let stored = if accounts.is_some_and(|it| it.names_source(policy)) {
            let message = "a condition names callers by an id or a pattern that fits only the source: write their ARNs";
            Err(MirrorFault::new(FaultKind::Impossible, message))
        } else {
            self.put_unblocked(bucket, policy, permit).await
        };
        if stored.as_ref().is_err_and(|fault| !concerns_all(fault)) {
            self.close(bucket, permit).await?;
        }
        stored
    }

    /// A new bucket refuses public policies. If the source does not, the target's block goes.
    async fn put_unblocked(
        &self,
        bucket: TargetBucket<'_>,
        policy: &SettingDocument,
        permit: &Permit,
    ) -> MirrorResult<()> {
        const BLOCK: Setting = Setting::PublicAccessBlock;
        let blocked = match bucket.put(Setting::Policy, policy, permit).await {
            Err(fault) if fault.message.contains("BlockPublicPolicy") => fault,
            outcome => return outcome,
        };
        let source_has_none = self.job.source.kind().is_minios()
            || self.read_source(BLOCK).await? == Observed::Absent;
        let harm =
            if self.job.pending_settings.has(bucket.name, BLOCK) { Harm::None } else { Harm::Loss };
        let removal = self.job.mandate().judge(harm).ok();
        let Some(removal) = removal.filter(|_| source_has_none) else { return Err(blocked) };
        bucket.remove(BLOCK, &removal).await?;
        self.announce("it is public, as in the source, so its public access block was removed");
        bucket.put(Setting::Policy, policy, permit).await
    }
}
