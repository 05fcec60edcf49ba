//! Applies those parts of a set-up file that only take access away. They need no other entry, and no valid file.

use tenancy::access_keys::KeySettings;

use super::{
    EntityState, EntryChange, EntryResult, FoundEntry, IdentityReconciler, IdentityState,
    IdentityStates, KeyState, PutScope, concerns_entry,
};
use crate::transaction::Transaction;
use crate::{EntityKind, IamResult, ImportMark, ImportedKind, ImportedName, chosen_keys};

/// The revocations that a run applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevocationScope {
    /// Those that can precede the rest of the file: a disabled user or key, and a key's new secret or earlier expiry.
    Callers,
    /// Also a disabled group and a key's first policy. Ahead of the rest, these could withhold what both the old and the
    /// new state allow, as from a user that leaves the group.
    All,
}

/// The wanted key without the settings that are invalid or out of scope. A bad secret must not keep it enabled.
fn usable(id: &str, wanted: &KeyState, scope: RevocationScope) -> KeyState {
    let is_valid = |settings| chosen_keys::validate(id, &settings).is_ok();
    let mut settings = wanted.settings.clone();
    if !is_valid(KeySettings { secret: settings.secret.clone(), ..KeySettings::default() }) {
        settings.secret = None;
    }
    let policy = settings.policy.clone();
    if scope != RevocationScope::All || !is_valid(KeySettings { policy, ..KeySettings::default() })
    {
        settings.policy = None;
    }
    KeyState { user: wanted.user.clone(), settings }
}

impl IdentityReconciler {
    /// Applies the revocations among `states` to the entries that exist, also to those that were changed here.
    #[runtime::boxed]
    pub async fn revoke(
        &mut self,
        states: &IdentityStates,
        scope: RevocationScope,
    ) -> IamResult<()> {
        // Keys come first, because one of them may have leaked.
        for (entry, state) in states.iter().rev() {
            let state = match state {
                IdentityState::Key(key) => self.key_to_revoke(key, states).await?,
                IdentityState::Entity(entity) if entity.is_disabled => state.clone(),
                IdentityState::Entity(_) => continue,
            };
            match Box::pin(self.try_put(entry, &state, PutScope::Revocation(scope))).await {
                // The plan of the run names this fault.
                Err(error) if concerns_entry(&error) => {}
                result => self.note(entry, result?),
            }
        }
        Ok(())
    }

    /// A disabled user that no longer has its name is reached through the ids of its keys.
    async fn key_to_revoke(
        &self,
        key: &KeyState,
        states: &IdentityStates,
    ) -> IamResult<IdentityState> {
        let mut key = key.clone();
        if let Some(name) = &key.user
            && states.get(&ImportedKind::User.named(name)).is_some_and(IdentityState::is_disabled)
        {
            match self.iam.begin(&self.actor).await?.exactly(EntityKind::User, name).await {
                Ok(Some(_)) => {}
                Err(error) if !concerns_entry(&error) => return Err(error),
                Ok(None) | Err(_) => key.settings.is_disabled = Some(true),
            }
        }
        Ok(IdentityState::Key(key))
    }

    pub(super) async fn decide_revocation(
        &self,
        tx: &mut Transaction<'_>,
        entry: &ImportedName,
        wanted: &IdentityState,
        scope: RevocationScope,
    ) -> IamResult<EntryResult> {
        let found = tx.find_entry(entry, wanted).await?;
        let mut mark = tx.import_mark(entry).await?.unwrap_or_else(|| self.blank_mark());
        let fields = self.stage_revocation(tx, entry, wanted, &found, scope, &mut mark).await?;
        if fields.is_empty() {
            return Ok(EntryResult::default());
        }
        if fields.contains(&"secret") {
            self.remember_secret(entry, wanted, &mut mark);
        }
        tx.stage_import_mark(entry, &mark).await?;
        let change = Some(EntryChange::Changed(fields));
        Ok(EntryResult { change, mark: Some(mark), ..EntryResult::default() })
    }

    /// Adds the changes of `wanted` that only take access away to the batch, and returns the names of their fields.
    pub(super) async fn stage_revocation(
        &self,
        tx: &mut Transaction<'_>,
        entry: &ImportedName,
        wanted: &IdentityState,
        found: &FoundEntry,
        scope: RevocationScope,
        mark: &mut ImportMark,
    ) -> IamResult<Vec<&'static str>> {
        let (state, fields) = match (found, wanted) {
            (FoundEntry::Entity(kind, Some(stored)), IdentityState::Entity(wanted))
                if wanted.is_disabled
                    && (*kind == EntityKind::User || scope == RevocationScope::All) =>
            {
                let disabled = EntityState { is_disabled: true, ..stored.state.clone() };
                let fields = stored.state.differences(&disabled);
                (disabled.into(), fields)
            }
            (FoundEntry::Key(Some(stored)), IdentityState::Key(wanted)) => {
                let wanted = usable(&entry.name, wanted, scope);
                let state = stored.revocation(&wanted, &mark.retired_secrets);
                let fields = stored.differences(&state);
                (IdentityState::Key(state), fields)
            }
            _ => return Ok(Vec::new()),
        };
        if fields.is_empty() || self.terms.is_dry {
            return Ok(fields);
        }
        let former = mark.fingerprint.clone();
        let stored = self.compare(entry, found, &state, None).map(|stored| stored.fingerprint);
        let was_untouched = former == stored && self.terms.source.is_own(Some(mark));
        Box::pin(self.stage(tx, entry, &state, found, mark)).await?;
        // A change that was made here stays known, and an entry without one still follows its file.
        if !was_untouched {
            mark.fingerprint = former;
        }
        Ok(fields)
    }
}
