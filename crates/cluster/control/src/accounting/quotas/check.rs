//! Reports nearly full quotas to health and metrics.

use std::sync::Arc;
use std::time::Duration;

use quotas::TenantQuotas;
use runtime::Clock;
use tokio::sync::Mutex;
use usage::Usage;

use super::info::{self, QuotaInfo};
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};

const NEARLY_FULL_PERCENT: u64 = 90;
/// The list reads every bucket, so reports reuse it for this long.
const LIST_INTERVAL: Duration = Duration::from_secs(15);

/// Adds a note for nearly full quotas, and a problem while this machine cannot read a tenant's use.
pub struct QuotaCheck {
    usage: Usage,
    quotas: Arc<TenantQuotas>,
    clock: Arc<dyn Clock>,
    /// The monotonic time of the next list, and the findings of the last one.
    listed: Mutex<(Duration, Findings)>,
}

impl QuotaCheck {
    /// For the server of `control`.
    pub fn new(control: &Control) -> Self {
        let (usage, quotas) = (control.usage.clone(), control.quotas.clone());
        Self { usage, quotas, clock: control.runtime.clock.clone(), listed: Mutex::default() }
    }
}

#[async_trait::async_trait]
impl HealthCheck for QuotaCheck {
    async fn findings(&self) -> Option<Findings> {
        let mut listed = self.listed.lock().await;
        let (due_at, last) = &mut *listed;
        if self.clock.monotonic() >= *due_at {
            *due_at = self.clock.monotonic() + LIST_INTERVAL;
            if let Ok(all) = info::list(&self.usage, &self.quotas, None).await {
                *last = judge(&all);
            }
        }
        let mut findings = last.clone();
        findings.problems.extend(self.quotas.stale_tenants().first().map(|tenant| {
            format!(
                "this machine cannot read the use of tenant {tenant} in time, so its quota may refuse writes early: \
                 `undercroft quota list` and `undercroft meta status` show the cause"
            )
        }));
        Some(findings)
    }
}

fn judge(all: &[QuotaInfo]) -> Findings {
    let nearly_full = all.iter().filter(|info| info.percent() >= Some(NEARLY_FULL_PERCENT)).count();
    let fullest = all.iter().max_by_key(|info| info.percent());
    let note = fullest.filter(|_| nearly_full > 0).map(|fullest| {
        let others = match nearly_full {
            1 => String::new(),
            count => {
                format!(", and {count} quotas in all are at least {NEARLY_FULL_PERCENT}% full")
            }
        };
        format!("{}{others}: see `undercroft quota list`", fullest.fullness())
    });
    let gauges = vec![
        ("undercroft_quotas_nearly_full", nearly_full as u64),
        ("undercroft_quota_fullest_percent", fullest.and_then(QuotaInfo::percent).unwrap_or(0)),
    ];
    Findings { notes: Vec::from_iter(note), gauges, ..Findings::default() }
}
