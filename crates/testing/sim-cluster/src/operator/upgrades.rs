//! Rolling upgrades and rollbacks, as docs/operate/upgrade.md describes.

use std::time::Duration;

use super::Operator;
use super::losses::PermittedLoss;
use crate::Checked;
use crate::site::StopKind;

impl Operator<'_> {
    /// Takes some steps of the upgrade.
    pub(super) async fn upgrade(&self) -> Checked {
        for _ in 0..self.dice.within(1..=5) {
            if !self.has_finalized() {
                self.upgrade_step().await?;
                self.site.sleep(self.dice.up_to(Duration::from_secs(3))).await;
            }
        }
        Ok(())
    }

    /// Upgrades one machine, rolls one back, or finalizes.
    async fn upgrade_step(&self) -> Checked {
        let site = self.site;
        let rolls_back = self.dice.happens(0.15);
        let mut servers = site.servers();
        servers.retain(|server| server.runs_former_release() != rolls_back);
        let Some(server) = self.dice.pick(servers) else {
            if !rolls_back {
                self.insist(None, "upgrade finalize").await?;
                self.is_finalized.set(true);
                site.timeline.count("an upgrade is finalized");
            }
            return Ok(());
        };
        // Clients of a cluster that tolerates no stop wait during the restart. So do those of an operator who does not ask.
        let outage = if self.machines_with_drives().len() < 3 || self.dice.happens(0.6) {
            server.stop(site, StopKind::Terminate)
        } else {
            match self.take(async || self.stop_if_permitted(&server).await).await? {
                Some(PermittedLoss::Stopped(_, outage)) => outage,
                _ => return Ok(()),
            }
        };
        server.stopped(site).await;
        let step = if rolls_back { "a machine is rolled back" } else { "a machine is upgraded" };
        site.timeline.step(format_args!("{step}: {server}"));
        site.timeline.count(step);
        server.install(site, rolls_back);
        server.end_outage(site, outage);
        Ok(())
    }
}
