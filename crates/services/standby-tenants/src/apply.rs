//! Stores the changes of a round at the standby.
//!
//! The changes of one owner commit together. If they are too many for one batch, or the store is full, they commit in
//! pieces, and those that may revoke something come first. Each batch rewrites the tenant's record, which invalidates the
//! caches of all gates.

use std::collections::BTreeMap;

use kv::control::{self, ACCESS_KEY, ACCESS_KEY_USE, KEPT_BUCKET, KEPT_TABLE, TENANT};
use kv::{Batch, Cursor, Key, KeyRange, KvError, Versioned, Write};
use serde_json::Value;
use tenancy::access_keys::ConfiguredTwin;
use tenancy::account::{self, Account};
use tenancy::site::{RecordOwner, SiteRecord};
use tenancy::{Sealer, holdings};
use types::{AccountId, ErrorKind, hex, limits};

use crate::kinds::{AccountField, FollowedKind, RecordForm};
use crate::position::Position;
use crate::records::JsonRecord;
use crate::wire::{Changes, Fault, OwnerChanges, RecordChange, RecordEdit, TenantRecord};
use crate::{ChangeError, TenantsConfig};

/// Every store takes such a piece: a record needs at most five operations, and the batch itself seven.
const RECORDS_PER_PIECE: usize = (limits::SMALL_BATCH_MAX_OPS - 7) / 5;
const RECORDS_PER_READ: usize = 64;

/// Whether a batch may use the last room of a full store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    Ordinary,
    /// It only removes or replaces what is stored.
    Revoking,
}

/// One record's change, with what the standby has in its place.
struct RecordStep<'a> {
    owner: RecordOwner,
    key: &'a Key,
    stored: Option<&'a Versioned>,
    sealer: Option<&'a Sealer>,
    /// See [`TenantsConfig::new_copy`].
    new_copy: Option<&'a str>,
}

impl TenantsConfig {
    /// Answers the second call of a round. An owner's fault holds back no other owner.
    pub(crate) async fn apply(
        &self,
        site: &SiteRecord,
        changes: Changes,
    ) -> Result<Vec<Fault>, ChangeError> {
        // Another machine may have adopted the root account a moment ago, and this one's configured keys are compared below.
        self.access_keys.load_root().await?;
        let round = Position::new(site, changes.revision);
        let mut faults = Vec::new();
        for changes in &changes.owners {
            let causes = match self.apply_owner(&round, changes).await {
                Ok(causes) => causes,
                Err(error) if error.kind() == ErrorKind::Unavailable => return Err(error),
                Err(error) => vec![format!("at the standby, {error}")],
            };
            faults.extend(causes.into_iter().map(|cause| Fault { owner: changes.owner, cause }));
        }
        Ok(faults)
    }

    /// Returns why single records were not stored.
    async fn apply_owner(
        &self,
        round: &Position,
        changes: &OwnerChanges,
    ) -> Result<Vec<String>, ChangeError> {
        // First, because the stored record of the tenant is the only evidence that its records are a predecessor's.
        if let (RecordOwner::Tenant(id), TenantRecord::Present(portable)) =
            (changes.owner, &changes.tenant)
        {
            self.clear_for_successor(round, id, portable).await?;
        }
        let all = Vec::from_iter(&changes.records);
        let causes = match self.commit_piece(round, changes, &all, Urgency::Ordinary).await {
            Err(ChangeError::Kv(KvError::Full(_) | KvError::TooLarge(_))) => {
                self.commit_in_pieces(round, changes).await?
            }
            whole => whole?,
        };
        // Last, because the revocations must not depend on it.
        if let RecordOwner::Tenant(id) = changes.owner {
            match changes.tenant {
                TenantRecord::Absent => {
                    self.hide_leftovers(round, id).await?;
                    self.remove_tenant(round, id).await?;
                }
                TenantRecord::Placeholder(_) => self.hide_leftovers(round, id).await?,
                TenantRecord::Present(_) | TenantRecord::Unreadable => {}
            }
        }
        Ok(causes)
    }

    async fn commit_in_pieces(
        &self,
        round: &Position,
        changes: &OwnerChanges,
    ) -> Result<Vec<String>, ChangeError> {
        let revocations = control::REVOKED_SESSIONS.prefix(&[])?;
        let may_revoke = |change: &&RecordChange| {
            !matches!(change.edit, RecordEdit::Add(_))
                || change.key.as_bytes().starts_with(revocations.as_bytes())
        };
        let (urgent, additions): (Vec<_>, Vec<_>) = changes.records.iter().partition(may_revoke);
        // The tenant's own record may have a new limit.
        let mut causes = self.commit_piece(round, changes, &[], Urgency::Revoking).await?;
        for (records, urgency) in [(urgent, Urgency::Revoking), (additions, Urgency::Ordinary)] {
            for piece in records.chunks(RECORDS_PER_PIECE) {
                causes.extend(self.commit_piece(round, changes, piece, urgency).await?);
            }
        }
        Ok(causes)
    }

    async fn commit_piece(
        &self,
        round: &Position,
        changes: &OwnerChanges,
        records: &[&RecordChange],
        urgency: Urgency,
    ) -> Result<Vec<String>, ChangeError> {
        kv::transact(&self.runtime, || async {
            let mut batch = Batch::default();
            let site = self.guard_round(round, &mut batch).await?;
            let causes = self.stage_records(&mut batch, &site, changes.owner, records).await?;
            let is_known = match changes.owner {
                RecordOwner::Cluster => true,
                RecordOwner::Tenant(id) => {
                    self.stage_tenant(&mut batch, id, &changes.tenant, &site).await?
                }
            };
            if urgency == Urgency::Revoking && is_known {
                batch.frees_room();
            }
            batch.check_limits().map_err(KvError::from)?;
            Ok((batch.writes.is_empty() || self.commit(batch).await?).then_some(causes))
        })
        .await
    }

    /// Returns why single records were left out, or have no effect.
    async fn stage_records(
        &self,
        batch: &mut Batch,
        site: &SiteRecord,
        owner: RecordOwner,
        records: &[&RecordChange],
    ) -> Result<Vec<String>, KvError> {
        let sealer = self.keychain.sealer().await?;
        batch.guards.extend(sealer.as_ref().map(Sealer::guard));
        let new_copy = self.new_copy(site).await?;
        let mut causes = Vec::new();
        for some in records.chunks(RECORDS_PER_READ) {
            let keys = some.iter().map(|change| Key::control(&change.key));
            let keys = keys.collect::<Result<Vec<_>, _>>()?;
            let found = self.kv.multi_get(&keys).await?;
            for ((change, key), stored) in some.iter().zip(&keys).zip(&found) {
                let step = RecordStep {
                    owner,
                    key,
                    stored: stored.as_ref(),
                    sealer: sealer.as_ref(),
                    new_copy: new_copy.as_deref(),
                };
                let staged = match &change.edit {
                    RecordEdit::Remove => self.stage_removal(batch, &step).await?,
                    RecordEdit::Replace(value) | RecordEdit::Add(value)
                        if control::kind_of(key) == Some(control::QUEUE) =>
                    {
                        self.stage_queue(batch, &step, value.as_bytes()).await?
                    }
                    RecordEdit::Replace(value) | RecordEdit::Add(value) => {
                        self.stage_value(batch, &step, value.as_bytes())
                    }
                };
                causes.extend(staged.err().map(|cause| format!("{}: {cause}", change.key)));
            }
        }
        Ok(causes)
    }

    /// The inner error concerns only this record.
    async fn stage_removal(
        &self,
        batch: &mut Batch,
        step: &RecordStep<'_>,
    ) -> Result<Result<(), &'static str>, KvError> {
        let Some(followed) = changeable_kind(step.key) else { return Ok(Err(UNKNOWN_KIND)) };
        let Some(stored) = step.stored else { return Ok(Ok(())) };
        // A name or the id of a key may have passed to another tenant since the comparison.
        let owner = followed.owner_of(step.key, &stored.value).unwrap_or(RecordOwner::Cluster);
        if owner != step.owner {
            return Ok(Ok(()));
        }
        if followed.form != RecordForm::Queue {
            stage_deletion(batch, step.key, stored)?;
            return Ok(Ok(()));
        }
        match self.events.stage_removal(batch, step.key, stored, step.new_copy).await {
            Err(KvError::Corrupt(_)) => Ok(Err(UNREADABLE)),
            staged => staged.map(Ok),
        }
    }

    /// The inner error concerns only this record.
    async fn stage_queue(
        &self,
        batch: &mut Batch,
        step: &RecordStep<'_>,
        portable: &[u8],
    ) -> Result<Result<(), &'static str>, KvError> {
        let RecordStep { owner, key, stored, new_copy, .. } = *step;
        if changeable_kind(key).and_then(|it| it.owner_of(key, portable)) != Some(owner) {
            return Ok(Err(UNREADABLE));
        }
        match self.events.stage_definition(batch, key, stored, portable, new_copy).await {
            Err(KvError::Corrupt(_)) => Ok(Err(UNREADABLE)),
            staged => staged.map(Ok),
        }
    }

    fn stage_value(
        &self,
        batch: &mut Batch,
        step: &RecordStep<'_>,
        portable: &[u8],
    ) -> Result<(), &'static str> {
        let RecordStep { owner, key, stored, sealer, .. } = *step;
        let followed = changeable_kind(key).ok_or(UNKNOWN_KIND)?;
        if followed.owner_of(key, portable) != Some(owner) || !followed.kind.has_form(portable) {
            return Err(UNREADABLE);
        }
        let twin = self.access_keys.configured_twin(key, portable);
        if twin == Some(ConfiguredTwin::Equal) {
            // A record would keep the key alive after its removal from this site's configuration.
            let deleted = stored.map_or(Ok(()), |stored| stage_deletion(batch, key, stored));
            return deleted.map_err(|_| UNREADABLE);
        }
        let value = match followed.form {
            RecordForm::Queue => return Err(UNKNOWN_KIND),
            RecordForm::Sealed(field) => sealed(key, portable, field, sealer)?,
            RecordForm::Plain | RecordForm::SetupHistory | RecordForm::Tenant => portable.to_vec(),
        };
        batch.unchanged(key.clone(), stored.map(|stored| stored.revision)).put(key.clone(), value);
        if twin == Some(ConfiguredTwin::Different) { Err(HIDDEN_KEY) } else { Ok(()) }
    }

    /// Rewrites the tenant's record, and returns whether the standby had one.
    async fn stage_tenant(
        &self,
        batch: &mut Batch,
        id: AccountId,
        wanted: &TenantRecord,
        site: &SiteRecord,
    ) -> Result<bool, ChangeError> {
        let key = TENANT.key(&[&id])?;
        let found = self.kv.get(&key).await?;
        let stored = found.as_ref().and_then(|found| control::parse::<Account>(&found.value));
        let mut account = match (wanted, stored) {
            (TenantRecord::Present(portable) | TenantRecord::Placeholder(portable), _) => {
                control::decode(&key, portable.as_bytes())?
            }
            (TenantRecord::Unreadable, stored) => stored.ok_or(ChangeError::NoTenant)?,
            (TenantRecord::Absent, None) => return Ok(true),
            (TenantRecord::Absent, Some(stored)) => {
                let bare = without_names(stored.clone());
                if bare == stored && batch.writes.is_empty() {
                    return Ok(true);
                }
                bare
            }
        };
        account.read_only = site.refusal();
        control::put(batch, key, found.as_ref().map(|found| found.revision), &account)?;
        Ok(found.is_some())
    }

    /// Deletes the record of a tenant that the primary lacks, unless data still needs it. A later comparison tries again.
    async fn remove_tenant(&self, round: &Position, id: AccountId) -> Result<(), ChangeError> {
        let key = TENANT.key(&[&id])?;
        kv::transact(&self.runtime, || async {
            let Some(found) = self.kv.get(&key).await? else { return Ok(Some(())) };
            // In this order: a bucket leaves the directory in the batch that sets it aside.
            if holdings::blocker(&*self.kv, id).await?.is_some()
                || self.has_kept_data(id).await?
                || events::has_queues_of_clients(&*self.kv, id).await?
            {
                return Ok(Some(()));
            }
            let mut batch = Batch::default();
            self.guard_round(round, &mut batch).await?;
            holdings::guard_no_blocker(&mut batch, id)?;
            stage_deletion(&mut batch, &key, &found)?;
            Ok(self.commit(batch).await?.then_some(()))
        })
        .await
    }

    async fn has_kept_data(&self, id: AccountId) -> Result<bool, KvError> {
        for kind in [KEPT_BUCKET, KEPT_TABLE] {
            let mut entries = Cursor::live(&*self.kv, KeyRange::prefix(&kind.prefix(&[])?));
            while let Some(entry) = entries.next().await? {
                // A record that names no account may be this tenant's.
                let kept = control::parse::<AccountField>(&entry.value);
                if kept.is_none_or(|kept| kept.account == id) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

const UNKNOWN_KIND: &str = "the standby does not know this kind of record: upgrade it";
const UNREADABLE: &str =
    "the standby cannot read this record or its own copy: run `undercroft check` there";
const NO_KEYRING: &str =
    "a machine of the standby lacks the keyring: see `undercroft status` there";
const HIDDEN_KEY: &str = "the standby's configuration has another key with this id: give it the same secret or another id";

fn changeable_kind(key: &Key) -> Option<FollowedKind> {
    FollowedKind::of(key).filter(|followed| followed.form != RecordForm::Tenant)
}

fn stage_deletion(batch: &mut Batch, key: &Key, stored: &Versioned) -> Result<(), KvError> {
    batch.unchanged(key.clone(), Some(stored.revision)).write(Write::Delete(key.clone()));
    if let Some(id) = key.as_bytes().strip_prefix(ACCESS_KEY.prefix(&[])?.as_bytes()) {
        batch.write(Write::Delete(ACCESS_KEY_USE.key(&[&String::from_utf8_lossy(id)])?));
    }
    Ok(())
}

/// The stored form of a portable record whose secret is in `field`.
fn sealed(
    key: &Key,
    portable: &[u8],
    field: &str,
    sealer: Option<&Sealer>,
) -> Result<Vec<u8>, &'static str> {
    let mut record: JsonRecord = control::parse(portable).ok_or(UNREADABLE)?;
    if let Some(Value::String(secret)) = record.get_mut(field) {
        let clear = hex::decode(secret).ok_or(UNREADABLE)?;
        *secret = sealer.ok_or(NO_KEYRING)?.seal(key, &clear);
    }
    control::encode(&record).map_err(|_| UNREADABLE)
}

/// A deleted tenant frees its name and address at once, even if its data stays for a while.
pub(crate) fn without_names(tenant: Account) -> Account {
    let settings = account::TenantSettings { email: None, ..tenant.settings };
    Account { name: None, settings, identity_counts: BTreeMap::new(), ..tenant }
}
