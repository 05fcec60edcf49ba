//! Brings a tenant's identities into wanted states. Set-up files, MinIO's import and `mirror` all use it.
//!
//! The commit that changes an entry also stores its [`ImportMark`]. A run can therefore be killed, repeated, or made by
//! several machines at once, and an entry keeps its id. From the mark, a later run knows which side has changed, and can
//! keep a change or a removal that was made here. `order` has the steps of a run.

mod entities;
mod export;
mod keys;
mod merge;
mod order;
mod revocation;
mod source;
mod state;

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::Value;
use tenancy::formats;
use types::ErrorKind;

use self::entities::StoredEntity;
pub use self::export::{ExportedIdentities, KeySecrets};
use self::keys::StoredKey;
pub use self::merge::ConflictRule;
use self::merge::{EntryStep, KeepReason, StoredEntry};
use self::order::EntryTurn;
pub use self::order::StagedEntry;
pub use self::revocation::RevocationScope;
pub use self::source::ImportSource;
pub use self::state::{
    EntityState, IdentityState, IdentityStates, KeyState, PolicyName, is_same_policy,
};
use crate::transaction::{Transaction, needs_format_4};
use crate::{
    Actor, EntityKind, Iam, IamError, IamResult, ImportMark, ImportedKind, ImportedName,
    chosen_keys,
};

/// The most marks of a tenant. They outlive their identities, so no quota of IAM bounds them.
const MARKS_MAX: usize = 200_000;

/// The terms of a run.
#[derive(Clone, Debug)]
pub struct ReconcileTerms {
    /// The origin of the wanted states.
    pub source: ImportSource,
    /// The treatment of entries that the tenant has changed.
    pub rule: ConflictRule,
    /// Set to decide and validate as usual, and store nothing.
    pub is_dry: bool,
}

/// The change that an entry got, or would get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryChange {
    /// It is new.
    Created,
    /// It had been removed here.
    Restored,
    /// With the names of the fields.
    Changed(Vec<&'static str>),
}

/// The result of a run so far. It does not list the entries that were equal.
#[derive(Debug, Default)]
pub struct ReconcileOutcome {
    /// The entries that have their wanted state because of this run.
    pub written: BTreeMap<ImportedName, EntryChange>,
    /// The entries that stay different, with the reasons.
    pub kept: BTreeMap<ImportedName, String>,
    /// The entries that cannot have their wanted state, with the causes.
    pub refused: BTreeMap<ImportedName, String>,
}

/// One run over one tenant. The actor is an operator, or the tenant's root with a key without limits.
pub struct IdentityReconciler {
    iam: Iam,
    actor: Actor,
    terms: ReconcileTerms,
    /// Cleared in a dry run for a tenant that is yet to be created.
    has_tenant: bool,
    marks: BTreeMap<ImportedName, ImportMark>,
    /// In a dry run, the number of entities that each kind would have.
    counts: BTreeMap<ImportedKind, usize>,
    /// The entries whose turn is [`EntryTurn::Joint`].
    joint: IdentityStates,
    /// The entries whose turn is [`EntryTurn::Last`].
    last: IdentityStates,
    /// The result so far.
    pub outcome: ReconcileOutcome,
}

/// An entry as one transaction has read it.
enum FoundEntry {
    Entity(EntityKind, Option<Box<StoredEntity>>),
    Key(Option<StoredKey>),
}

/// A stored entry that a merge leaves as it is.
struct KeptEntry<'a> {
    found: &'a FoundEntry,
    differences: Vec<&'static str>,
    reason: String,
}

/// The effect of one transaction.
#[derive(Default)]
struct EntryResult {
    change: Option<EntryChange>,
    kept: Option<String>,
    /// Set if and only if the transaction has something to commit.
    mark: Option<ImportMark>,
    turn: EntryTurn,
}

/// The writes that a transaction may make.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PutScope {
    Any,
    /// Those that give no caller other rights than it has today, or end all of them.
    Inert,
    Revocation(RevocationScope),
}

fn digest_of(value: &Value) -> String {
    types::hex::encode(digest(&SHA256, value.to_string().as_bytes()).as_ref())
}

/// Whether the error is about one entry. Any other ends the run.
fn concerns_entry(error: &IamError) -> bool {
    !matches!(error, IamError::NeedsFormat2 | IamError::NeedsFormat3 | IamError::Kv(_))
        && matches!(error.kind(), ErrorKind::Invalid | ErrorKind::NotFound | ErrorKind::Conflict)
}

impl IdentityReconciler {
    /// Begins a run in the actor's tenant.
    #[runtime::boxed]
    pub async fn open(iam: &Iam, actor: Actor, terms: ReconcileTerms) -> IamResult<Self> {
        let marks = iam.import_marks(&actor).await?;
        Ok(Self { has_tenant: true, marks, terms, ..Self::of_new_tenant(iam, actor) })
    }

    /// Begins a dry run of a set-up file for a tenant that does not exist.
    pub fn of_new_tenant(iam: &Iam, actor: Actor) -> Self {
        let source = ImportSource::SetupFile;
        Self {
            iam: iam.clone(),
            actor,
            terms: ReconcileTerms { source, rule: ConflictRule::Overwrite, is_dry: true },
            has_tenant: false,
            marks: BTreeMap::new(),
            counts: BTreeMap::new(),
            joint: IdentityStates::new(),
            last: IdentityStates::new(),
            outcome: ReconcileOutcome::default(),
        }
    }

    /// The marks of the tenant, with those that this run has set.
    pub fn marks(&self) -> &BTreeMap<ImportedName, ImportMark> {
        &self.marks
    }

    /// Refuses a run over these entries if their marks would be too many.
    pub fn require_room<'a>(
        &self,
        entries: impl Iterator<Item = &'a ImportedName>,
    ) -> IamResult<()> {
        let unmarked = entries.filter(|entry| !self.marks.contains_key(*entry)).count();
        if self.marks.len() + unmarked <= MARKS_MAX {
            return Ok(());
        }
        Err(IamError::LimitExceeded(format!(
            "A tenant can import at most {MARKS_MAX} identities, counting removed ones. Nothing was changed."
        )))
    }

    /// Puts one entry at once, after those that it needs. A fault of the entry goes into the outcome.
    #[runtime::boxed]
    pub async fn put(&mut self, entry: &ImportedName, state: &IdentityState) -> IamResult<()> {
        self.put_in(entry, state, PutScope::Any).await
    }

    /// Notes that an entry cannot be put.
    pub fn refuse(&mut self, entry: &ImportedName, cause: &str) {
        self.outcome.written.remove(entry);
        self.outcome.refused.insert(entry.clone(), cause.trim_end_matches('.').to_owned());
    }

    /// The first entry that `state` needs and this run has refused.
    pub fn refused_need(&self, state: &IdentityState) -> Option<ImportedName> {
        state.needs().into_iter().find(|need| self.outcome.refused.contains_key(need))
    }

    /// Whether the entry exists in this state.
    #[runtime::boxed]
    pub async fn is_equal(&self, entry: &ImportedName, state: &IdentityState) -> IamResult<bool> {
        let tx = self.iam.begin(&self.actor).await?;
        match tx.find_entry(entry, state).await {
            Err(error) if concerns_entry(&error) => Ok(false),
            found => {
                let stored = self.compare(entry, &found?, state, None);
                Ok(stored.is_some_and(|stored| stored.differences.is_empty()))
            }
        }
    }

    /// Stores a mark that no identity's commit carries.
    #[runtime::boxed]
    pub async fn mark(&mut self, entry: &ImportedName, mark: ImportMark) -> IamResult<()> {
        if !self.terms.is_dry && self.marks.get(entry) != Some(&mark) {
            self.iam.put_import_mark(&self.actor, entry, &mark).await?;
        }
        self.marks.insert(entry.clone(), mark);
        Ok(())
    }

    /// Removes an entry for an operator, after those that need it.
    #[runtime::boxed]
    pub async fn remove(&mut self, entry: &ImportedName, state: &IdentityState) -> IamResult<()> {
        let Actor::Operator(account) = self.actor else {
            return Err(IamError::Denied("Only an operator may prune identities.".to_owned()));
        };
        // The mark comes first: without it, a merge of an older state would take the entry for a new one.
        if !self.marks.get(entry).is_some_and(ImportMark::has_state) {
            self.mark(entry, self.blank_mark()).await?;
        }
        let removed = match (entry.kind.entity(), state) {
            _ if self.terms.is_dry => Ok(()),
            (Some(kind), _) => self.iam.purge(account, kind.named(&entry.name)).await,
            (None, IdentityState::Key(key)) => {
                self.iam.delete_key(&self.actor, key.user.as_deref(), &entry.name).await
            }
            (None, IdentityState::Entity(_)) => Err(mismatch(entry)),
        };
        match removed {
            Err(IamError::NoSuchEntity(_)) => Ok(()),
            other => other,
        }
    }

    async fn put_in(
        &mut self,
        entry: &ImportedName,
        state: &IdentityState,
        scope: PutScope,
    ) -> IamResult<()> {
        if let Some(need) = self.refused_need(state) {
            self.refuse(entry, &format!("its {} {} was refused", need.kind.word(), need.name));
            return Ok(());
        }
        let result = match Box::pin(self.try_put(entry, state, scope)).await {
            Err(error) if concerns_entry(&error) => {
                self.refuse(entry, &error.to_string());
                return Ok(());
            }
            result => result?,
        };
        match result.turn {
            EntryTurn::Now => {}
            EntryTurn::Joint => drop(self.joint.insert(entry.clone(), state.clone())),
            EntryTurn::Last => drop(self.last.insert(entry.clone(), state.clone())),
        }
        self.note(entry, result);
        Ok(())
    }

    fn note(&mut self, entry: &ImportedName, result: EntryResult) {
        self.marks.extend(result.mark.map(|mark| (entry.clone(), mark)));
        self.outcome.kept.extend(result.kept.map(|reason| (entry.clone(), reason)));
        if let Some(change) = result.change {
            // A group or role that this run has created changes once more.
            self.outcome.written.entry(entry.clone()).or_insert(change);
        }
    }

    async fn try_put(
        &mut self,
        entry: &ImportedName,
        state: &IdentityState,
        scope: PutScope,
    ) -> IamResult<EntryResult> {
        let result = if self.has_tenant {
            let this = &*self;
            let attempt = || -> crate::transaction::Pending<'_, _> {
                Box::pin(this.attempt(entry, state, scope))
            };
            this.iam.retry(&this.actor, &attempt).await?
        } else {
            self.validate(None, entry, state, None).await?;
            EntryResult { change: Some(EntryChange::Created), ..EntryResult::default() }
        };
        let is_new = matches!(result.change, Some(EntryChange::Created | EntryChange::Restored));
        if is_new && self.terms.is_dry {
            self.count_new(entry).await?;
        }
        Ok(result)
    }

    /// Applies the checks that the commit of a new entity makes against the names of the tenant.
    async fn count_new(&mut self, entry: &ImportedName) -> IamResult<()> {
        let Some(kind) = entry.kind.entity() else { return Ok(()) };
        let is_namesake = |other: &&ImportedName| {
            other.kind == entry.kind && other.name.eq_ignore_ascii_case(&entry.name)
        };
        if let Some(other) = self.outcome.written.keys().find(is_namesake) {
            return Err(entities::namesake(&entry.name, &other.name));
        }
        let count = match self.counts.get(&entry.kind) {
            Some(count) => *count,
            None if self.has_tenant => self.iam.begin(&self.actor).await?.count(kind).await?,
            None => 0,
        };
        kind.quota().check(count + 1)?;
        self.counts.insert(entry.kind, count + 1);
        Ok(())
    }

    /// `None` after a conflict.
    async fn attempt(
        &self,
        entry: &ImportedName,
        state: &IdentityState,
        scope: PutScope,
    ) -> IamResult<Option<EntryResult>> {
        let mut tx = self.iam.begin(&self.actor).await?;
        let result = match scope {
            PutScope::Revocation(scope) => {
                self.decide_revocation(&mut tx, entry, state, scope).await?
            }
            _ => Box::pin(self.decide(&mut tx, entry, state, scope)).await?,
        };
        if result.mark.is_none() {
            return Ok(Some(result));
        }
        Ok(tx.commit().await?.map(|()| result))
    }

    /// Decides about one entry, and adds its writes to the transaction.
    async fn decide(
        &self,
        tx: &mut Transaction<'_>,
        entry: &ImportedName,
        state: &IdentityState,
        scope: PutScope,
    ) -> IamResult<EntryResult> {
        let found = tx.find_entry(entry, state).await?;
        let old_mark = self.mark_of(tx, entry).await?;
        let mut result = EntryResult::default();
        let stored = self.compare(entry, &found, state, old_mark.as_ref());
        let source = &self.terms.source;
        if stored.as_ref().is_some_and(|stored| stored.has_additions) {
            result.kept = Some(KeepReason::Extended.text(source.here()));
        }
        let step = merge::decide(stored.as_ref(), old_mark.as_ref(), self.terms.rule);
        let reason_to_keep = match step {
            EntryStep::Equal => None,
            EntryStep::Keep(reason) => Some(reason.text(source.here())),
            EntryStep::Write => self.reason_to_wait(state, &found, old_mark.as_ref()),
        };
        if let Some(reason) = reason_to_keep {
            let Some(stored) = stored.filter(|_| source.is_file()) else {
                return Ok(EntryResult { kept: Some(reason), ..result });
            };
            let kept = KeptEntry { found: &found, differences: stored.differences, reason };
            return Box::pin(self.keep_against_file(tx, entry, state, kept, old_mark)).await;
        }
        let mut mark = old_mark.clone().unwrap_or_default();
        match step {
            // An entry that two sources share keeps following the first.
            EntryStep::Equal if source.is_foreign(old_mark.as_ref()) => return Ok(result),
            // Agreement with a backup must not hide a change that was made here.
            EntryStep::Equal if source.is_outdated() => return Ok(result),
            EntryStep::Equal => {
                mark.fingerprint = stored.map(|stored| stored.fingerprint);
                mark.source = source.id().or(mark.source);
                if self.terms.is_dry || old_mark.as_ref() == Some(&mark) {
                    return Ok(result);
                }
            }
            EntryStep::Keep(_) | EntryStep::Write => {
                result.change = Some(match stored {
                    Some(stored) => EntryChange::Changed(stored.differences),
                    None if old_mark.is_some() => EntryChange::Restored,
                    None => EntryChange::Created,
                });
                let mut state = self.completed(state, &found);
                self.validate(Some(tx), entry, &state, Some(&found)).await?;
                if self.terms.is_dry {
                    return Ok(result);
                }
                if scope == PutScope::Inert {
                    result.turn = EntryTurn::of(entry.kind, &state, &found);
                }
                if result.turn != EntryTurn::Now {
                    let Some(shell) = order::shell_of(&state, &found) else {
                        return Ok(EntryResult { change: None, ..result });
                    };
                    state = shell;
                }
                Box::pin(self.stage(tx, entry, &state, &found, &mut mark)).await?;
                mark.source = source.id();
            }
        }
        self.remember_secret(entry, state, &mut mark);
        tx.stage_import_mark(entry, &mark).await?;
        result.mark = Some(mark);
        Ok(result)
    }

    /// A dry run has the marks that it would have stored.
    async fn mark_of(
        &self,
        tx: &Transaction<'_>,
        entry: &ImportedName,
    ) -> IamResult<Option<ImportMark>> {
        match self.terms.is_dry {
            true => Ok(self.marks.get(entry).cloned()),
            false => tx.import_mark(entry).await,
        }
    }

    /// Leaves an entry different from a file, except for what the file revokes. It also gets a mark, so that no later
    /// start creates it again after its removal.
    async fn keep_against_file(
        &self,
        tx: &mut Transaction<'_>,
        entry: &ImportedName,
        wanted: &IdentityState,
        KeptEntry { found, mut differences, reason }: KeptEntry<'_>,
        old_mark: Option<ImportMark>,
    ) -> IamResult<EntryResult> {
        let mut result = EntryResult::default();
        let mut mark = old_mark.clone().unwrap_or_else(|| self.blank_mark());
        let scope = RevocationScope::All;
        let fields = self.stage_revocation(tx, entry, wanted, found, scope, &mut mark).await?;
        if !fields.is_empty() {
            differences.retain(|field| !fields.contains(field));
            result.change = Some(EntryChange::Changed(fields));
        }
        if !differences.is_empty() {
            result.kept = Some(format!("{reason} (it differs in: {})", differences.join(", ")));
        }
        if self.terms.is_dry {
            return Ok(result);
        }
        self.remember_secret(entry, wanted, &mut mark);
        if result.change.is_none() && old_mark.as_ref() == Some(&mark) {
            return Ok(result);
        }
        tx.stage_import_mark(entry, &mark).await?;
        result.mark = Some(mark);
        Ok(result)
    }

    /// Notes the secret that a file has for a key. A later start can then tell a new secret from this one, which an
    /// operator may have replaced.
    fn remember_secret(&self, entry: &ImportedName, state: &IdentityState, mark: &mut ImportMark) {
        if let IdentityState::Key(key) = state
            && let Some(secret) = &key.settings.secret
            && self.terms.source.is_file()
        {
            keys::retire(mark, self.actor.account(), &entry.name, secret);
        }
    }

    /// Says that the source has met an entry, in a state that no stored one equals.
    fn blank_mark(&self) -> ImportMark {
        let source = self.terms.source.id();
        ImportMark { fingerprint: Some(String::new()), source, ..ImportMark::default() }
    }

    /// The wanted state, with what its source cannot express.
    fn completed(&self, state: &IdentityState, found: &FoundEntry) -> IdentityState {
        match (state, found) {
            (IdentityState::Entity(wanted), FoundEntry::Entity(_, Some(stored)))
                if self.terms.source.is_minio() =>
            {
                wanted.with_additions_of(&stored.state).into()
            }
            _ => state.clone(),
        }
    }

    fn compare(
        &self,
        entry: &ImportedName,
        found: &FoundEntry,
        state: &IdentityState,
        mark: Option<&ImportMark>,
    ) -> Option<StoredEntry> {
        let source = &self.terms.source;
        let must_not_revive = source.is_file() && self.terms.rule == ConflictRule::Merge;
        match (found, self.completed(state, found)) {
            (FoundEntry::Entity(_, Some(stored)), IdentityState::Entity(wanted)) => {
                let state = &stored.state;
                let default = source.default_of(&entry.name);
                let document = state.document.as_deref();
                let is_former = source.is_minio()
                    && self::state::is_former_translation(document, wanted.document.as_deref());
                Some(StoredEntry {
                    fingerprint: entities::fingerprint(&stored.identity.record, state),
                    differences: state.differences(&wanted),
                    is_default: is_former || (default.is_some() && default == document),
                    has_additions: source.is_minio()
                        && (!state.inline.is_empty() || state.boundary.is_some()),
                    would_revive: must_not_revive && state.is_disabled && !wanted.is_disabled,
                })
            }
            (FoundEntry::Key(Some(stored)), IdentityState::Key(wanted)) => {
                let retired = mark.map_or(&[][..], |mark| &mark.retired_secrets);
                let differences = stored.differences(&wanted);
                let old = stored.listed.limits.policy.as_deref();
                let new = wanted.settings.policy.as_ref().and_then(Option::as_deref);
                Some(StoredEntry {
                    fingerprint: keys::fingerprint(&stored.listed),
                    is_default: source.is_minio()
                        && differences == ["policy"]
                        && self::state::is_former_translation(old, new),
                    differences,
                    would_revive: must_not_revive && stored.would_revive(&wanted.settings, retired),
                    ..StoredEntry::default()
                })
            }
            _ => None,
        }
    }

    /// A kept policy, group or user may allow more than its namesake in the source, so a merge builds nothing on it.
    fn reason_to_wait(
        &self,
        state: &IdentityState,
        found: &FoundEntry,
        mark: Option<&ImportMark>,
    ) -> Option<String> {
        let source = &self.terms.source;
        if self.terms.rule == ConflictRule::Overwrite {
            return None;
        }
        if let Some(objection) = source.objection(mark) {
            return Some(objection.to_owned());
        }
        if let IdentityState::Key(key) = state {
            // A revocation grants nothing, and must not wait.
            if matches!(found, FoundEntry::Key(Some(_))) && key.settings.is_disabled == Some(true) {
                return None;
            }
            if let Some(user) = &key.user
                && source.is_foreign(self.marks.get(&ImportedKind::User.named(user)))
            {
                let other = if source.is_minio() { "MinIO" } else { "source" };
                return Some(format!(
                    "{}'s user {user} was imported from another {other}",
                    source.here()
                ));
            }
            // A new secret or an expiry revokes too, and gives the key no other rights.
            let is_rotation = |field: &&str| ["secret", "label", "expires"].contains(field);
            if let FoundEntry::Key(Some(stored)) = found
                && !source.is_minio()
                && stored.differences(key).iter().all(is_rotation)
            {
                return None;
            }
        }
        let need = state.needs().into_iter().find(|need| self.outcome.kept.contains_key(need))?;
        let kind = need.kind.word();
        Some(format!("it depends on the {kind} {}, which differs in {}", need.name, source.here()))
    }

    /// Refuses what the write would refuse, except principals of a trust policy that do not exist.
    async fn validate(
        &self,
        tx: Option<&Transaction<'_>>,
        entry: &ImportedName,
        state: &IdentityState,
        found: Option<&FoundEntry>,
    ) -> IamResult<()> {
        match (state, entry.kind.entity()) {
            (IdentityState::Entity(wanted), Some(kind)) => {
                wanted.validate(kind, &entry.name)?;
                if let Some(policy) = wanted.policy_of_format_4()
                    && !formats::is_format_4(&*self.iam.kv).await?
                {
                    return Err(IamError::InvalidInput(needs_format_4(policy)));
                }
                if let Some(FoundEntry::Entity(_, Some(stored))) = found
                    && stored.state.path() != wanted.path()
                {
                    let path = stored.state.path();
                    let message = format!("its path is {path}, and another would change its ARN");
                    return Err(IamError::InvalidInput(message));
                }
            }
            (IdentityState::Key(wanted), None) => {
                let id = chosen_keys::validate(&entry.name, &wanted.settings)?;
                match found {
                    Some(FoundEntry::Key(Some(stored))) if stored.user != wanted.user => {
                        return Err(stored.taken(&id));
                    }
                    Some(FoundEntry::Key(Some(_))) => {}
                    _ if wanted.settings.secret.is_none() => {
                        let message = "it does not exist yet, so it needs a secret";
                        return Err(IamError::InvalidInput(message.to_owned()));
                    }
                    _ => self.iam.access_keys.check_new(&id).await?,
                }
            }
            _ => return Err(mismatch(entry)),
        }
        for need in state.needs().iter().filter(|need| !self.outcome.written.contains_key(need)) {
            let kind = need.kind.entity().ok_or_else(|| mismatch(need))?;
            let tx = tx.ok_or_else(|| kind.named(&need.name).missing())?;
            tx.required(kind, &need.name).await?;
        }
        Ok(())
    }

    /// Adds the write to the batch, and puts the state that it leaves into `mark`.
    async fn stage(
        &self,
        tx: &mut Transaction<'_>,
        entry: &ImportedName,
        state: &IdentityState,
        found: &FoundEntry,
        mark: &mut ImportMark,
    ) -> IamResult<()> {
        match (state, found) {
            (IdentityState::Entity(wanted), FoundEntry::Entity(kind, stored)) => {
                let record = tx.stage_entity(*kind, &entry.name, stored.as_deref(), wanted).await?;
                mark.fingerprint =
                    Some(entities::fingerprint(&record, &tx.state_of(&record).await?));
            }
            (IdentityState::Key(wanted), FoundEntry::Key(stored)) => {
                let id = chosen_keys::validate(&entry.name, &wanted.settings)?;
                tx.stage_key(wanted.user.as_deref(), &id, &wanted.settings).await?;
                let listed = tx.staged_key.as_ref().map(|staged| &staged.listed);
                // Only a concurrent change leaves nothing to stage, and the commit then conflicts.
                mark.fingerprint = listed.map(keys::fingerprint);
                if let Some(StoredKey { replaced_secret: Some(secret), .. }) = stored
                    && self.terms.source.is_file()
                {
                    keys::retire(mark, self.actor.account(), &entry.name, secret);
                }
            }
            _ => return Err(mismatch(entry)),
        }
        Ok(())
    }
}

fn mismatch(entry: &ImportedName) -> IamError {
    IamError::InvalidInput(format!("The state of {} is not that of its kind.", entry.name))
}

impl Transaction<'_> {
    async fn find_entry(
        &self,
        entry: &ImportedName,
        state: &IdentityState,
    ) -> IamResult<FoundEntry> {
        match (entry.kind.entity(), state) {
            (Some(kind), _) => {
                let stored = self.stored_entity(kind, &entry.name).await?;
                Ok(FoundEntry::Entity(kind, stored.map(Box::new)))
            }
            (None, IdentityState::Key(key)) => {
                self.require_format_3().await?;
                let id = chosen_keys::chosen_id(&entry.name)?;
                Ok(FoundEntry::Key(self.stored_key(&id, key.settings.secret.as_ref()).await?))
            }
            (None, IdentityState::Entity(_)) => Err(mismatch(entry)),
        }
    }
}
