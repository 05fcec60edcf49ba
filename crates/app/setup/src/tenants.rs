//! Tenants with their settings, quotas and keys for SSE-KMS.

use api_s3::BucketSetting;
use bucket_keys::KeyName;
use control::accounting::quotas::{LimitValue, parse_limits};
use iam::reconcile::ConflictRule;
use quotas::TenantLimits;
use serde_json::json;
use setup_file::{AwsDocument, FieldPath, PlainValue, QuotaSetup, SetupFile, TenantSetup};
use tenancy::account::{self, Account, Tenant, TenantError, TenantSettings};
use tenancy::holdings;
use tenancy::policy::acl::PublicAccessBlock;
use types::{AccountId, TenantName};

use crate::access::{AccessSetting, AccessTarget};
use crate::accounts::AccountNumbers;
use crate::buckets::documents::PUBLIC_ACCESS_BLOCK;
use crate::closure;
use crate::failure::StepResult;
use crate::handles::SetupHandles;
use crate::history::SetupHistory;
use crate::plan::{CopySetting, FileTenant, SetupPlanner, StepAction, StepPhase};

/// Each has its own step, because a start may keep some of them.
const SETTINGS: [(&str, CopySetting); 2] = [
    ("uses_acls", |to, from| to.uses_acls = from.uses_acls),
    ("email", |to, from| to.email.clone_from(&from.email)),
];

/// The account that a tenant of the file stands for.
struct FoundTenant {
    id: AccountId,
    name: Option<TenantName>,
    stored: Option<TenantSettings>,
}

impl SetupPlanner<'_> {
    /// Plans the tenants themselves, and returns those without a fault in their name or number.
    pub(crate) async fn tenants<'f>(
        &mut self,
        file: &'f SetupFile,
    ) -> StepResult<Vec<FileTenant<'f>>> {
        let others = file.tenants.iter().map(|(label, setup)| (Some(label), setup));
        let root = (file.root != TenantSetup::default()).then_some((None, &file.root));
        let declared = Vec::from_iter(root.into_iter().chain(others));
        // Read before the tenants: one that another machine creates meanwhile must not count as removed.
        let history = SetupHistory::read(self.control).await?;
        let mut tenants = Vec::new();
        for (label, setup) in declared {
            let top = FieldPath::default();
            let path = label.map_or(top.clone(), |label| top.join("tenants").join(label));
            let Some(mut found) = self.find_tenant(&path, label, setup).await? else { continue };
            let mut is_closed = false;
            if let Some(stored) = &mut found.stored {
                is_closed = closure::is_closed(stored.limit.as_deref());
                stored.limit = closure::opened(stored.limit.take());
            }
            if let Some(label) = label
                && self.terms.rule == ConflictRule::Merge
                && found.stored.is_none()
                && history.has_tenant(label)
            {
                self.plan.kept.push(format!("tenant {label}: it was removed from the cluster"));
                continue;
            }
            if !self.accounts.insert(found.id) {
                self.refuse(&path, format!("the file describes the tenant {} twice", found.id));
                continue;
            }
            let block = found.stored.as_ref().and_then(|it| it.public_access_block);
            let mut tenant = FileTenant {
                label: label.cloned(),
                path,
                setup,
                numbers: AccountNumbers { own: found.id, root: self.control.root_account },
                exists: found.stored.is_some(),
                settings: found.stored.clone().unwrap_or_default(),
                blocked_policies: block.is_some_and(|it| it.blocks_policy),
                is_closed,
            };
            self.set_settings(&mut tenant).await?;
            self.tenant_steps(&tenant, found).await?;
            tenants.push(tenant);
        }
        Ok(tenants)
    }

    async fn find_tenant(
        &mut self,
        path: &FieldPath,
        label: Option<&String>,
        setup: &TenantSetup,
    ) -> StepResult<Option<FoundTenant>> {
        let kv = &*self.control.kv;
        let called = label.map_or(Ok(Tenant::Number(self.control.root_account)), |it| it.parse());
        let Some(called) = self.accept(path, called) else { return Ok(None) };
        let at = path.join("account");
        let number = match setup.account.as_ref().map(|it| it.0.parse()) {
            None => None,
            Some(Ok(Tenant::Number(number))) => Some(number),
            Some(_) => {
                self.refuse(&at, "an account number has 12 digits");
                return Ok(None);
            }
        };
        let stored = match account::called(kv, &called).await {
            Err(TenantError::Unknown(_)) => None,
            found => Some(found?),
        };
        let (known, name) = match called {
            Tenant::Number(number) => (Some(number), None),
            Tenant::Name(name) => (stored.as_ref().map(|it| it.id), Some(name)),
        };
        let id = known.or(number).unwrap_or_else(|| account::random_number(&self.control.runtime));
        let cause = if number.is_some_and(|number| number != id) {
            format!("this tenant has the number {id}, which cannot change")
        } else if stored.is_none() && account::find(kv, id).await?.is_some() {
            format!("another tenant has the number {id}")
        } else if stored.is_none()
            && let Some(blocker) = holdings::blocker(kv, id).await?
        {
            TenantError::NumberInUse(id, blocker).to_string()
        } else {
            return Ok(Some(FoundTenant { id, name, stored: stored.map(|it| it.settings) }));
        };
        self.refuse(&at, cause);
        Ok(None)
    }

    /// Puts the file's settings over the stored ones.
    async fn set_settings(&mut self, tenant: &mut FileTenant<'_>) -> StepResult<()> {
        let FileTenant { path, setup, numbers, settings, .. } = tenant;
        settings.uses_acls = setup.uses_acls.unwrap_or(settings.uses_acls);
        if let Some(text) = &setup.email {
            let at = path.join("email");
            settings.email = if text.is_empty() { None } else { self.accept(&at, text.parse()) };
            if let Some(email) = &settings.email {
                self.claim(&at, "address", &email.to_string());
                let holder = account::with_email(&*self.control.kv, email).await?;
                if let Some(holder) = holder.filter(|holder| *holder != numbers.own) {
                    self.refuse(&at, format!("the tenant {holder} has this address"));
                }
            }
        }
        match &setup.limit {
            Some(limit) if limit.is_empty() => settings.limit = None,
            Some(limit) => {
                let text = numbers.fill_policy(limit);
                self.accept(&path.join("limit"), account::validate_limit(&text));
                let is_same = |old: &String| iam::reconcile::is_same_policy(old, &text);
                settings.limit = settings.limit.take().filter(is_same).or(Some(text));
            }
            None => {}
        }
        if let Some(document) = &setup.public_access_block {
            settings.public_access_block =
                match self.read_setting(path, &PUBLIC_ACCESS_BLOCK, document) {
                    Some(BucketSetting::PublicAccessBlock(block)) => Some(block),
                    _ => None,
                };
        }
        Ok(())
    }

    async fn tenant_steps(
        &mut self,
        tenant: &FileTenant<'_>,
        found: FoundTenant,
    ) -> StepResult<()> {
        let subject =
            tenant.subject("tenant", tenant.label.as_deref().unwrap_or("root"), tenant.exists);
        let wanted = tenant.settings.clone();
        match found.stored {
            None => self.add(
                StepPhase::Tenants,
                &subject,
                "",
                StepAction::CreateTenant(found.name, wanted),
            ),
            Some(stored) => {
                let mut restrict = |field, setting| {
                    self.add_access(&subject, field, AccessTarget::Tenant, setting)
                };
                if wanted.limit != stored.limit {
                    restrict("limit", AccessSetting::Policy(wanted.limit.clone()));
                }
                if wanted.public_access_block != stored.public_access_block {
                    restrict(
                        PUBLIC_ACCESS_BLOCK.field,
                        AccessSetting::Block(wanted.public_access_block),
                    );
                }
                if tenant.is_closed {
                    let field = "access (opens, after a run that did not finish)";
                    restrict(field, AccessSetting::Policy(wanted.limit.clone()));
                }
                for (field, copy) in SETTINGS {
                    let mut changed = stored.clone();
                    copy(&mut changed, &wanted);
                    if changed != stored {
                        let action = StepAction::SetTenant(wanted.clone(), copy);
                        self.add(StepPhase::Tenants, &subject, field, action);
                    }
                }
            }
        }
        if let Some(quota) = &tenant.setup.quota
            && let Some(limits) = self.accept(&tenant.path.join("quota"), limits_of(quota))
            && limits != stored_limits(self.control, found.id).await?
        {
            self.add(StepPhase::Tenants, &subject, "quota", StepAction::SetLimits(limits));
        }
        // The keys of a deleted tenant with this number are removed before the new one is created.
        let stored = match tenant.exists {
            true => self.control.engine.bucket_keys().list_named(found.id).await?,
            false => Vec::new(),
        };
        for (index, text) in tenant.setup.kms_keys.iter().enumerate() {
            let name =
                self.accept(&tenant.path.join("kms_keys").join(index), text.parse::<KeyName>());
            if let Some(name) = name.filter(|name| stored.iter().all(|key| key.name != *name)) {
                let subject = tenant.subject("KMS key", text, false);
                self.add(StepPhase::Tenants, &subject, "", StepAction::CreateKmsKey(name));
            }
        }
        Ok(())
    }
}

async fn stored_limits(control: &SetupHandles, account: AccountId) -> StepResult<TenantLimits> {
    Ok(control.quotas.list().await?.remove(&account).unwrap_or_default())
}

pub(crate) fn limits_of(quota: &QuotaSetup) -> Result<TenantLimits, String> {
    let value = |given: &Option<PlainValue>| {
        let PlainValue(text) = given.as_ref()?;
        Some(text.parse().map_or_else(|_| LimitValue::Text(text.clone()), LimitValue::Number))
    };
    parse_limits(
        value(&quota.size),
        value(&quota.objects),
        value(&quota.requests),
        value(&quota.bandwidth),
    )
    .map_err(|error| error.to_string())
}

/// `None` without any limit.
pub(crate) fn quota_of(limits: TenantLimits) -> Option<QuotaSetup> {
    let count = |count: u64| PlainValue(count.to_string());
    let quota = QuotaSetup {
        size: limits.quota.bytes.map(exact_size),
        objects: limits.quota.objects.map(count),
        requests: limits.rate.requests.map(count),
        bandwidth: limits.rate.bytes.map(exact_size),
    };
    Some(quota).filter(|quota| *quota != QuotaSetup::default())
}

/// The size in the largest unit that divides it, so that it is read back as it is.
fn exact_size(bytes: u64) -> PlainValue {
    const UNITS: [(u64, &str); 6] = [
        (1 << 40, "TiB"),
        (1_000_000_000_000, "TB"),
        (1 << 30, "GiB"),
        (1_000_000_000, "GB"),
        (1 << 20, "MiB"),
        (1_000_000, "MB"),
    ];
    let exact = UNITS.into_iter().find(|(unit, _)| bytes > 0 && bytes.is_multiple_of(*unit));
    let (unit, name) = exact.unwrap_or((1, "B"));
    PlainValue(format!("{}{name}", bytes / unit))
}

pub(crate) fn block_document(block: PublicAccessBlock) -> AwsDocument {
    let switches = [
        ("BlockPublicAcls", block.blocks_acls),
        ("IgnorePublicAcls", block.ignores_acls),
        ("BlockPublicPolicy", block.blocks_policy),
        ("RestrictPublicBuckets", block.restricts_buckets),
    ];
    switches.into_iter().map(|(name, is_on)| (name.to_owned(), json!(is_on))).collect()
}

/// The tenant itself, without its identities and data.
pub(crate) async fn export(
    control: &SetupHandles,
    tenant: &Account,
    numbers: AccountNumbers,
    limits: TenantLimits,
    notes: &mut Vec<String>,
) -> StepResult<TenantSetup> {
    let TenantSettings { uses_acls, limit, public_access_block, email } = &tenant.settings;
    let kms_keys = control.engine.bucket_keys().list_named(tenant.id).await?;
    for key in kms_keys.iter().filter(|key| !key.is_enabled) {
        notes.push(format!("KMS key {}: that it is disabled", key.name));
    }
    let is_named = tenant.name.is_some() && tenant.id != control.root_account;
    Ok(TenantSetup {
        account: is_named.then(|| PlainValue(tenant.id.to_string())),
        email: email.as_ref().map(ToString::to_string),
        uses_acls: uses_acls.then_some(true),
        limit: closure::opened(limit.clone()).map(|text| numbers.portable_policy(&text)),
        public_access_block: public_access_block.map(block_document),
        quota: quota_of(limits),
        kms_keys: kms_keys.iter().map(|key| key.name.to_string()).collect(),
        ..TenantSetup::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exported_size_is_read_back_exactly() {
        for bytes in [0, 1, 1536, 5_000_000_000, 100 << 30, (1 << 53) + 1] {
            let quota = QuotaSetup { size: Some(exact_size(bytes)), ..QuotaSetup::default() };
            assert_eq!(limits_of(&quota).unwrap().quota.bytes, Some(bytes));
        }
    }
}
