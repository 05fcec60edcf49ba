//! Shares, rotations and the authority, as docs/operate/keys.md describes.

use std::time::Duration;

use super::Operator;
use crate::site::{SharesOutcome, has_note};
use crate::weather::FrozenWeather;
use crate::{Checked, Finding};

/// How long the operator watches a change before the next job, which often meets it half done.
const WATCHING_TIME: Duration = Duration::from_secs(6);
/// How long a job that needs a healthy cluster waits for one.
const SETTLING_TIME: Duration = Duration::from_secs(15);

#[derive(Clone, Copy)]
enum KeyJob {
    SwitchSharesOffAndOn,
    RotateAuthority,
    RotateKeyring,
    RotateAllAndRewrite,
    DamageShares,
    SufferTheft,
    SearchDisks,
    ReturnToFormerKey,
    /// Restores a backup from before another of these jobs.
    RestoreFormerKeys,
}

const KEY_JOBS: [KeyJob; 11] = [
    KeyJob::SwitchSharesOffAndOn,
    KeyJob::RotateAuthority,
    KeyJob::RotateAuthority,
    KeyJob::RotateKeyring,
    KeyJob::RotateAllAndRewrite,
    KeyJob::DamageShares,
    KeyJob::SufferTheft,
    KeyJob::SearchDisks,
    KeyJob::ReturnToFormerKey,
    KeyJob::RestoreFormerKeys,
    KeyJob::RestoreFormerKeys,
];

/// The jobs whose effect a restore must not undo.
const LASTING_CHANGES: [KeyJob; 6] = [
    KeyJob::SwitchSharesOffAndOn,
    KeyJob::RotateAuthority,
    KeyJob::RotateKeyring,
    KeyJob::RotateAllAndRewrite,
    KeyJob::SufferTheft,
    KeyJob::SufferTheft,
];

/// The jobs that need a healthy cluster.
const CALM_JOBS: [KeyJob; 3] =
    [KeyJob::DamageShares, KeyJob::SufferTheft, KeyJob::ReturnToFormerKey];

impl Operator<'_> {
    /// In some runs, turns the shares on before the first fault.
    pub(crate) async fn prepare_keys(&self) -> Checked {
        if !self.site.plan.keys.begins_early || !self.has_finalized() {
            return Ok(());
        }
        let limit = super::STEP_TIME;
        let late = || Finding::new("shares begin", format!("they are not on after {limit:?}"));
        self.site.world.timeout(limit, self.await_shares()).await.ok_or_else(late)?.map(drop)
    }

    /// Runs between two other jobs.
    pub(super) async fn tend_keys(&self) -> Checked {
        let site = self.site;
        let dice = &site.keys.dice;
        if !site.plan.keys.uses_shares || !self.has_finalized() {
            return Ok(());
        }
        if !site.keys.wants_shares.get() {
            self.begin_shares().await?;
        }
        while dice.happens(site.plan.keys.job_chance) && !self.weather.has_ended() {
            self.change_keys(dice.one_of(&KEY_JOBS)).await?;
            site.sleep(dice.up_to(WATCHING_TIME)).await;
            if dice.happens(0.6) {
                break;
            }
        }
        Ok(())
    }

    /// A fault may refuse or interrupt a command. The cluster must recover whether or not it has had its effect.
    async fn change_keys(&self, job: KeyJob) -> Checked {
        let site = self.site;
        match job {
            KeyJob::SwitchSharesOffAndOn => self.switch_shares_off_and_on().await?,
            KeyJob::RotateAuthority if site.plan.transport.is_none() => {}
            KeyJob::RotateAuthority => {
                if site.change_keys("ca rotate").await.is_ok() {
                    site.timeline.count("the authority is rotated");
                }
            }
            KeyJob::RotateKeyring => {
                let _ = site.change_keys("key rotate --keyring").await;
                // Otherwise health reminds the operator.
                if site.keys.dice.happens(0.8) {
                    self.save_keyring().await?;
                }
            }
            KeyJob::RotateAllAndRewrite => {
                let stolen = site.keys.saved_keyring();
                let has_begun = site.change_keys("key rotate --all").await.is_ok();
                self.save_keyring().await?;
                // Only `key rewrite` confirms that the new keys are in use, and so on every machine.
                if self.rewrite().await && has_begun {
                    site.keys.stolen_keyring.replace(stolen);
                }
            }
            KeyJob::DamageShares => self.damage_shares().await?,
            KeyJob::SufferTheft => self.suffer_theft().await?,
            KeyJob::ReturnToFormerKey => self.return_to_former_key().await?,
            KeyJob::RestoreFormerKeys => {
                self.back_up().await;
                Box::pin(self.change_keys(site.keys.dice.one_of(&LASTING_CHANGES))).await?;
                self.back_up_or_restore().await?;
            }
            KeyJob::SearchDisks => {
                if let Some((_, _frozen)) = self.settled_shares().await {
                    site.check_disks_lack_keys()?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn save_keyring(&self) -> Checked {
        self.until("for `key save`", async || self.site.save_keyring().await).await
    }

    /// Does not wait for the holders.
    async fn begin_shares(&self) -> Checked {
        self.save_keyring().await?;
        let _ = self.site.pursue_shares().await;
        Ok(())
    }

    async fn await_shares(&self) -> Checked<SharesOutcome> {
        self.until("for the shares", async || self.site.pursue_shares().await).await
    }

    async fn switch_shares_off_and_on(&self) -> Checked {
        let site = self.site;
        site.keys.give_up_shares();
        if site.change_keys("key shares off").await.is_ok() {
            site.timeline.count("shares are turned off");
            // This also shows that the search can find a key.
            if self.weather.is_calm() && !site.has_keys_in_plain() {
                return Err(Finding::new("without shares, a disk has the keyring", "none has"));
            }
        }
        site.sleep(site.keys.dice.up_to(WATCHING_TIME)).await;
        self.begin_shares().await
    }

    /// The command refuses until the rotation has come far enough. Returns whether it has succeeded.
    pub(super) async fn rewrite(&self) -> bool {
        for _ in 0..3 {
            self.site.sleep(self.site.keys.dice.up_to(WATCHING_TIME)).await;
            self.has_rewritten.set(true);
            if self.site.change_keys("key rewrite").await.is_ok() {
                self.site.timeline.count("old objects are rewritten");
                return true;
            }
        }
        false
    }

    /// Keeps faults away, and waits a while until the shares are on and all machines say `healthy`.
    pub(super) async fn settled_shares(&self) -> Option<(SharesOutcome, FrozenWeather<'_>)> {
        let site = self.site;
        if self.rotten_drive().is_some() {
            return None;
        }
        let frozen = self.weather.freeze_when_calm().await;
        let deadline = site.world.now() + SETTLING_TIME;
        while site.world.now() < deadline {
            match self.shares_if_healthy().await {
                Some(SharesOutcome::TooFewHolders) => break,
                Some(outcome) => return Some((outcome, frozen)),
                None => site.sleep(SETTLING_TIME / 5).await,
            }
        }
        None
    }

    async fn shares_if_healthy(&self) -> Option<SharesOutcome> {
        let site = self.site;
        for server in site.servers() {
            (server.ask(site, "/health").await["status"] == "healthy").then_some(())?;
        }
        site.pursue_shares().await.ok()
    }

    /// A cluster is seldom healthy during the faults, so the [`CALM_JOBS`] get another chance after them. Returns whether one ran.
    pub(crate) async fn try_calm_key_job(&self) -> Checked<bool> {
        let site = self.site;
        let dice = &site.keys.dice;
        if !site.keys.wants_shares.get() || !dice.happens(site.plan.keys.job_chance / 2.0) {
            return Ok(false);
        }
        self.change_keys(dice.one_of(&CALM_JOBS)).await?;
        Ok(true)
    }

    /// Completes the upgrade of a run that must end with shares.
    pub(crate) async fn upgrade_for_shares(&self) -> Checked {
        while self.site.plan.keys.is_forced && !self.has_finalized() {
            self.upgrade().await?;
        }
        Ok(())
    }

    /// Demands that all changes of keys end, and judges the disks. The cluster must be healthy.
    pub(crate) async fn conclude_keys(&self) -> Checked {
        let site = self.site;
        if site.plan.keys.uses_shares && self.has_finalized() {
            site.check_shares_stay().await?;
            self.until("for the end of the rotations", async || self.are_rotations_over().await)
                .await?;
            site.check_stolen_keyring_is_stale().await?;
            if self.await_shares().await? != SharesOutcome::TooFewHolders {
                site.timeline.count("a run ends with shares on");
                site.check_disks_lack_keys()?;
            }
        }
        self.try_stolen_machines().await
    }

    async fn are_rotations_over(&self) -> Result<(), String> {
        let site = self.site;
        let server = site.running_server();
        let health = server.ask(site, "/health").await;
        site.follow_key_advice(&health).await;
        if has_note(&health, "the keyring's rotation") {
            return Err(health["notes"].to_string());
        }
        let authority = server.ask(site, "/v1/authority").await;
        let has_entries = |list: &str| authority[list].as_array().is_some_and(|it| !it.is_empty());
        if has_entries("renewing") { Err(authority.to_string()) } else { Ok(()) }
    }
}
