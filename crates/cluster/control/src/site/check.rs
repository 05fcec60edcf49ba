//! The pair's findings in health, and its gauges.

use standby::{LocalSite, PairView};
use tenancy::site::SiteRole;
use types::units::TimeSpan;

use crate::health::{Findings, HealthCheck};

/// Reports the leader's last knowledge of the pair. It makes no call to the other site.
pub struct SiteCheck(pub LocalSite);

#[async_trait::async_trait]
impl HealthCheck for SiteCheck {
    async fn findings(&self) -> Option<Findings> {
        let view = self.0.known_view().await.ok()?;
        let gauges = gauges(view.as_ref());
        let notes = view.iter().filter_map(note).collect();
        let problems = view.map(|view| view.problems).unwrap_or_default();
        Some(Findings { problems, notes, gauges, ..Findings::default() })
    }
}

fn note(view: &PairView) -> Option<String> {
    let url = &view.site.other_url;
    let pair = match view.site.role {
        SiteRole::Primary => format!("this site is the primary, and {url} is its standby"),
        SiteRole::Standby => format!("this site is the standby of {url}, and takes no writes"),
        SiteRole::HandingOver | SiteRole::TakingOver => {
            return Some(format!("this site and {url} are changing their roles"));
        }
        SiteRole::Replaced => return None,
    };
    Some(match view.loss_ms {
        Some(loss_ms) => {
            let loss = TimeSpan::from_secs(loss_ms.div_ceil(1000));
            format!("{pair}; a failover would lose the writes of {loss}")
        }
        None if view.parts.iter().all(|part| part.loss_ms.is_some()) => {
            format!("{pair}; the loss of a failover is unknown")
        }
        None => format!("{pair}; the standby has no whole copy yet"),
    })
}

/// An unpaired site reports zeroes, because a gauge that is left out keeps its last value.
fn gauges(view: Option<&PairView>) -> Vec<(&'static str, u64)> {
    let role = view.map_or(0, |view| match view.site.role {
        SiteRole::Primary => 1,
        SiteRole::Standby => 2,
        SiteRole::HandingOver | SiteRole::TakingOver => 3,
        SiteRole::Replaced => 4,
    });
    let loss_ms = view.map(|view| view.loss_ms);
    vec![
        ("undercroft_site_role", role),
        ("undercroft_site_loss_seconds", loss_ms.flatten().unwrap_or(0).div_ceil(1000)),
        ("undercroft_site_loss_unknown", u64::from(loss_ms == Some(None))),
        ("undercroft_site_problems", view.map_or(0, |view| view.problems.len() as u64)),
    ]
}
