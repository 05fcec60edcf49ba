//! The shares and rotations of each site. A site has its own keyring, which the other one never needs.

use super::{Pair, Side};
use crate::Checked;
use crate::site::SharesOutcome;

/// Each is followed by `key save`.
const CHANGES: [&str; 4] =
    ["ca rotate", "key rotate --keyring", "key rotate --all", "key shares off"];

impl Side {
    fn may_have_shares(&self) -> bool {
        self.site.plan.keys.uses_shares && !self.runs_former_release()
    }
}

impl Pair {
    /// Runs between two other jobs.
    pub(super) async fn tend_keys(&self) -> Checked {
        for side in &self.sides {
            let site = &side.site;
            let dice = &site.keys.dice;
            if !side.may_have_shares() || side.is_recovering.get() {
                continue;
            }
            if site.keys.wants_shares.get() {
                if !dice.happens(site.plan.keys.job_chance) {
                    continue;
                }
                let line = dice.one_of(&CHANGES);
                if line == "key shares off" {
                    site.keys.give_up_shares();
                }
                // A fault may interrupt it, and a standby or a single server may refuse it.
                let _ = site.change_keys(line).await;
            }
            self.until("for `key save`", async || site.save_keyring().await).await?;
            let _ = site.pursue_shares().await;
            if site.plan.keys.begins_early {
                self.await_shares(side).await?;
            }
        }
        Ok(())
    }

    async fn await_shares(&self, side: &Side) -> Checked<SharesOutcome> {
        self.until("for the shares", async || side.site.pursue_shares().await).await
    }

    /// Judges the disks of both sites, once the faults have ended.
    pub(super) async fn conclude_keys(&self) -> Checked {
        for side in &self.sides {
            if side.site.plan.keys.is_forced {
                self.upgrade(side).await?;
            }
            if !side.may_have_shares() {
                continue;
            }
            drop(side.weather.freeze_when_calm().await);
            self.until("for the health of a site", async || side.is_healthy().await).await?;
            side.site.check_shares_stay().await?;
            if self.await_shares(side).await? != SharesOutcome::TooFewHolders {
                self.count("a run ends with shares on");
                side.site.check_disks_lack_keys()?;
            }
        }
        Ok(())
    }
}
