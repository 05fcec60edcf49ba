//! Compares each quota with its use.

use std::collections::BTreeMap;

use quotas::{TenantLimits, TenantQuotas, counted};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::metering::{Growth, Quota, RateLimit, Resource};
use types::{AccountId, BucketName};
use usage::{Holding, Usage};

use super::QuotasError;

/// The limits of a tenant or a bucket, and its use.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct QuotaInfo {
    /// The account number of the tenant, or of the bucket's owner.
    #[schemars(with = "String")]
    pub tenant: AccountId,
    /// That tenant's name, if it has one.
    pub tenant_name: Option<String>,
    /// The bucket; `null` for the limits of the whole tenant.
    pub bucket: Option<String>,
    /// Bytes of versions, unfinished parts and items, without parity.
    pub size: QuotaUse,
    /// Current and noncurrent objects.
    pub objects: QuotaUse,
    /// The limit on requests a second on each machine.
    pub requests: Option<u64>,
    /// The limit on bytes a second on each machine.
    pub bandwidth: Option<u64>,
    /// Set when the use has reached a limit.
    pub warning: Option<String>,
}

/// One limit of a quota, and its use.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct QuotaUse {
    /// The current use.
    pub used: u64,
    /// `null` without a limit.
    pub limit: Option<u64>,
    /// The use in percent of the limit, rounded down; 100 for a limit of 0.
    pub percent: Option<u64>,
}

impl QuotaUse {
    fn new(used: u64, limit: Option<u64>) -> Self {
        let percent = limit.map(|limit| {
            let percent = (u128::from(used) * 100).checked_div(u128::from(limit)).unwrap_or(100);
            u64::try_from(percent).unwrap_or(u64::MAX)
        });
        Self { used, limit, percent }
    }
}

impl QuotaInfo {
    pub(super) fn of_tenant(
        tenant: AccountId,
        name: Option<String>,
        limits: TenantLimits,
        holdings: &[Holding],
    ) -> Self {
        Self::new(tenant, name, None, limits, counted(holdings))
    }

    pub(super) fn of_bucket(
        owner: AccountId,
        owner_name: Option<String>,
        bucket: &BucketName,
        quota: Quota,
        used: Growth,
    ) -> Self {
        let limits = TenantLimits { quota, rate: RateLimit::default() };
        Self::new(owner, owner_name, Some(bucket.to_string()), limits, used)
    }

    fn new(
        tenant: AccountId,
        tenant_name: Option<String>,
        bucket: Option<String>,
        TenantLimits { quota, rate }: TenantLimits,
        used: Growth,
    ) -> Self {
        let mut info = Self {
            tenant,
            tenant_name,
            bucket,
            size: QuotaUse::new(used.bytes, quota.bytes),
            objects: QuotaUse::new(used.objects, quota.objects),
            requests: rate.requests,
            bandwidth: rate.bytes,
            warning: None,
        };
        if info.percent() >= Some(100) {
            info.warning =
                Some(format!("{}: it cannot grow, but reads and deletes work", info.fullness()));
        }
        info
    }

    /// The percent of the fuller limit; `None` without a quota.
    pub(super) fn percent(&self) -> Option<u64> {
        self.size.percent.max(self.objects.percent)
    }

    /// Such as `bucket photos uses 93% of its quota`.
    pub(super) fn fullness(&self) -> String {
        let subject = match (&self.bucket, &self.tenant_name) {
            (Some(bucket), _) => format!("bucket {bucket}"),
            (None, Some(name)) => format!("tenant {name}"),
            (None, None) => format!("tenant {}", self.tenant),
        };
        format!("{subject} uses {}% of its quota", self.percent().unwrap_or(0))
    }
}

/// Each tenant's own limits come before those of its buckets.
pub(super) async fn list(
    usage: &Usage,
    quotas: &TenantQuotas,
    only: Option<AccountId>,
) -> Result<Vec<QuotaInfo>, QuotasError> {
    let (limits, holdings) = (quotas.list().await?, usage.holdings(only).await?);
    if limits.is_empty() && holdings.iter().all(|holding| holding.quota == Quota::default()) {
        return Ok(Vec::new());
    }
    let names = usage.tenant_names().await?;
    let mut owned = BTreeMap::<AccountId, Vec<Holding>>::new();
    for holding in holdings {
        owned.entry(holding.payer.tenant).or_default().push(holding);
    }
    let mut all = Vec::new();
    for (tenant, limits) in limits.into_iter().filter(|(id, _)| only.is_none_or(|it| it == *id)) {
        let holdings = owned.get(&tenant).map(Vec::as_slice).unwrap_or_default();
        all.push(QuotaInfo::of_tenant(tenant, names.get(&tenant).cloned(), limits, holdings));
    }
    for holding in owned.values().flatten().filter(|holding| holding.quota != Quota::default()) {
        if let Resource::Bucket(bucket) = &holding.payer.resource {
            let (owner, used) = (holding.payer.tenant, counted([holding]));
            all.push(QuotaInfo::of_bucket(
                owner,
                names.get(&owner).cloned(),
                bucket,
                holding.quota,
                used,
            ));
        }
    }
    all.sort_by_cached_key(|info| (info.tenant_name.clone(), info.tenant, info.bucket.clone()));
    Ok(all)
}
