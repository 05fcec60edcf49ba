//! The operator of a standby, as docs/operate/standby.md describes.

use std::cell::Cell;
use std::time::Duration;

use serde_json::Value;

use super::clients::{BegunScan, ObjectName};
use super::disasters::SavedFiles;
use super::{AUDIT_TIME, KEY_FILE, Pair, Side};
use crate::{Checked, Finding};

const BUCKET: &str = "docs";
const SWITCHED: &str = "a switchover loses nothing";
const PROMOTED: &str = "a promotion loses only what it has stated";

#[derive(Clone, Copy, Debug)]
enum StandbyJob {
    SwitchOver,
    FailOver,
    /// The former primary returns from a backup.
    LosePrimary,
    LoseStandby,
    LoseBytesOfPrimary,
    LoseBytesOfStandby,
    /// The same while the primary is off, just before a promotion.
    LoseBytesInFailover,
}

const JOBS: [StandbyJob; 9] = [
    StandbyJob::SwitchOver,
    StandbyJob::SwitchOver,
    StandbyJob::FailOver,
    StandbyJob::FailOver,
    StandbyJob::LosePrimary,
    StandbyJob::LoseStandby,
    StandbyJob::LoseBytesOfPrimary,
    StandbyJob::LoseBytesOfStandby,
    StandbyJob::LoseBytesInFailover,
];

/// What else happens in a failover.
enum FailoverTwist {
    None,
    PrimaryIsLost(SavedFiles),
    StandbyLosesBytes,
}

struct StandbyOperator<'a> {
    pair: &'a Pair,
    /// The index of the primary.
    primary: Cell<usize>,
    /// The stream's consumer has read all older records, because a command has told it to.
    unread_from: Cell<Duration>,
}

impl Pair {
    pub(super) async fn operate_standby(&self) -> Checked {
        let operator =
            StandbyOperator { pair: self, primary: Cell::new(0), unread_from: Cell::default() };
        operator.set_up().await?;
        for _ in 0..self.dice.within(2..=4) {
            self.sleep(self.dice.up_to(Duration::from_secs(10))).await;
            if self.dice.happens(0.5) {
                self.upgrade(&self.sides[self.dice.index(2)]).await?;
            }
            self.tend_keys().await?;
            operator.carry_out(self.dice.one_of(&JOBS)).await?;
        }
        self.line.end();
        operator.end().await
    }
}

fn has_entries(list: &Value) -> bool {
    list.as_array().is_none_or(|entries| !entries.is_empty())
}

impl StandbyOperator<'_> {
    fn primary(&self) -> &Side {
        &self.pair.sides[self.primary.get()]
    }

    fn standby(&self) -> &Side {
        &self.pair.sides[1 - self.primary.get()]
    }

    fn exchange_roles(&self) {
        self.primary.set(1 - self.primary.get());
        self.pair.clients.move_to(&self.primary().site);
    }

    async fn set_up(&self) -> Checked {
        let Pair { clients, dice, .. } = self.pair;
        let site = &self.primary().site;
        self.pair
            .until("for a bucket and a table", async || {
                clients.create_bucket(site, BUCKET).await?;
                if site.plan.is_versioned {
                    clients.enable_versions(site, BUCKET).await?;
                }
                clients.create_table(site).await
            })
            .await?;
        clients.use_bucket(BUCKET);
        self.pair.sleep(dice.up_to(Duration::from_secs(10))).await;
        let own = self.primary().url();
        let line =
            format!("site add --to {} --own-url {own} --key-file {KEY_FILE}", self.standby().url());
        self.pair.insist(self.standby(), "operator add --root").await?;
        self.pair
            .until("for `site add`", async || {
                // An earlier attempt may have succeeded without an answer.
                if self.primary().ask("/v1/site").await["pair"]["role"] == "primary" {
                    return Ok(());
                }
                self.primary().run(&line).await.map(drop)
            })
            .await
    }

    async fn carry_out(&self, job: StandbyJob) -> Checked {
        let pair = self.pair;
        if !matches!(job, StandbyJob::SwitchOver | StandbyJob::FailOver) {
            // The former release has the faults that these jobs look for.
            for side in &pair.sides {
                pair.upgrade(side).await?;
            }
        }
        pair.step(format_args!("the operator begins: {job:?}"));
        match job {
            StandbyJob::SwitchOver => {
                if pair.dice.happens(0.7) {
                    self.await_copy().await?;
                }
                self.switch_over().await
            }
            StandbyJob::FailOver => {
                if pair.dice.happens(0.7) {
                    self.await_copy().await?;
                }
                self.fail_over(FailoverTwist::None).await
            }
            StandbyJob::LosePrimary => {
                self.await_health().await?;
                let saved = pair.save(self.primary()).await?;
                self.fail_over(FailoverTwist::PrimaryIsLost(saved)).await
            }
            StandbyJob::LoseStandby => self.lose_standby().await,
            StandbyJob::LoseBytesOfPrimary if self.primary().can_lose_only_bytes() => {
                self.lose_bytes_of_primary().await
            }
            StandbyJob::LoseBytesOfStandby if self.standby().can_lose_only_bytes() => {
                self.await_health().await?;
                self.discard_rescued().await?;
                pair.lose_bytes(self.standby()).await?;
                self.switch_over().await
            }
            StandbyJob::LoseBytesInFailover if self.standby().can_lose_only_bytes() => {
                self.await_health().await?;
                self.discard_rescued().await?;
                self.fail_over(FailoverTwist::StandbyLosesBytes).await
            }
            _ => self.switch_over().await,
        }
    }

    /// Waits until the primary says that the standby has all changes from before this call.
    async fn await_copy(&self) -> Checked {
        let began = self.pair.now();
        self.pair
            .until("for the standby to catch up", async || {
                self.finish_recoveries().await?;
                let asked = self.pair.now();
                let status = &self.primary().ask("/v1/site").await["pair"];
                let loss = status["loss_ms"].as_u64().map(Duration::from_millis);
                let has_all = loss.is_some_and(|loss| began + loss <= asked);
                if has_all && !has_entries(&status["missing"]) {
                    Ok(())
                } else {
                    Err(status.to_string())
                }
            })
            .await
    }

    /// Waits until both sites say that all is well. Frees what they keep, because that has no second copy.
    async fn await_health(&self) -> Checked {
        self.pair
            .until("for both sites to be healthy", async || {
                self.finish_recoveries().await?;
                for side in &self.pair.sides {
                    if let Err(why) = side.is_healthy().await {
                        discard_kept(side).await?;
                        return Err(why);
                    }
                }
                Ok(())
            })
            .await?;
        self.await_copy().await
    }

    /// One attempt at the last steps of each recovery.
    async fn finish_recoveries(&self) -> Result<(), String> {
        for side in self.pair.sides.iter().filter(|side| side.is_recovering.get()) {
            discard_kept(side).await?;
            match side.run("recover --yes").await {
                // An earlier attempt has reconciled, but without some drives.
                Err(said) if said.contains("there is no recovery to finish") => {}
                recovered => drop(recovered?),
            }
            if !side.run("meta reconcile --yes").await?.contains("reconcile again") {
                side.is_recovering.set(false);
            }
        }
        Ok(())
    }

    /// The role in which a site stays after a command that has failed, and may have had its effect.
    async fn settled_role(&self, side: &Side) -> Checked<String> {
        // A request that a fault holds up has arrived by then.
        drop(side.weather.freeze_when_calm().await);
        self.pair.sleep(Duration::from_secs(5)).await;
        self.pair
            .until("for a lasting role", async || {
                let status = side.ask("/v1/site").await;
                match status["pair"]["role"].as_str() {
                    Some(role @ ("primary" | "standby" | "replaced")) => Ok(role.to_owned()),
                    _ => Err(status.to_string()),
                }
            })
            .await
    }

    async fn switch_over(&self) -> Checked {
        let pair = self.pair;
        let mut scan = pair.clients.begin_scan(&self.primary().site).await;
        match self.primary().run("site switchover --yes").await {
            Ok(said) => self.heed(&said, &mut scan),
            Err(_) if self.settled_role(self.primary()).await? == "primary" => {
                pair.count("a switchover is refused or given up");
                return Ok(());
            }
            Err(said) => {
                pair.count("a switchover ends after its command");
                self.heed(&said, &mut scan);
                let leads = async || match self.standby().ask("/v1/site").await {
                    status if status["pair"]["role"] == "primary" => Ok(()),
                    status => Err(status.to_string()),
                };
                pair.until("for the new primary", leads).await?;
                // The interrupted command has not printed its final list of what stays behind, so read the status.
                let waiting = async || match self.primary().ask("/v1/site").await {
                    status if status["pair"]["role"] == "standby" => {
                        Ok(status["pair"]["waiting_at_standby"].to_string())
                    }
                    status => Err(status.to_string()),
                };
                self.heed(&pair.until("for the list of what waits", waiting).await?, &mut scan);
            }
        }
        pair.count("the sites switch over");
        self.exchange_roles();
        self.audit_new_primary(SWITCHED, scan).await
    }

    /// Does what a list of the things that stay behind asks of the clients.
    fn heed(&self, said: &str, scan: &mut Option<BegunScan>) {
        // The former release names neither.
        let is_silent = self.pair.sides.iter().any(|side| side.runs_former_release());
        let is_uncounted = said.contains("unknown things");
        if said.contains("stream records") || is_silent || is_uncounted {
            self.unread_from.set(self.pair.now());
        }
        scan.take_if(|_| said.contains("positions of scans") || is_silent || is_uncounted);
    }

    async fn audit_new_primary(&self, check: &str, scan: Option<BegunScan>) -> Checked {
        let pair = self.pair;
        let side = self.primary();
        // At once, so that the other site cannot make up for what this one lacks.
        let _cut = pair.line.cut();
        let _paused = pair.clients.pause().await;
        let _frozen = side.weather.freeze_when_calm().await;
        pair.audit(side, check).await?;
        if let Some(scan) = scan {
            pair.within(check, AUDIT_TIME, async || pair.clients.end_scan(&side.site, &scan).await)
                .await??;
        }
        let read = async || pair.clients.audit_stream(&side.site, self.unread_from.get()).await;
        pair.within(check, AUDIT_TIME, read).await?
    }

    async fn fail_over(&self, twist: FailoverTwist) -> Checked {
        let pair = self.pair;
        let former = self.primary();
        let scan = pair.clients.begin_scan(&former.site).await;
        let outages = former.cut_power();
        pair.step(format_args!("{} and its peers are switched off", former.first()));
        let paused = pair.clients.pause().await;
        if matches!(twist, FailoverTwist::StandbyLosesBytes) {
            pair.lose_bytes(self.standby()).await?;
        }
        let Some(status) = self.promote().await? else {
            pair.count("a promotion is refused or declined");
            former.restore_power(outages);
            return Ok(());
        };
        pair.count("a standby is promoted");
        self.exchange_roles();
        // The standby has the primary's list as it was up to a minute ago, so the consumers cannot rely on it.
        self.unread_from.set(pair.now());
        let mut scan =
            scan.filter(|_| pair.sides.iter().all(|it| !it.site.plan.starts_on_former_release));
        self.heed(&status["left_behind"].to_string(), &mut scan);
        self.audit_new_primary(PROMOTED, scan).await?;
        drop(paused);

        pair.sleep(pair.dice.up_to(Duration::from_secs(10))).await;
        former.restore_power(outages);
        if let FailoverTwist::PrimaryIsLost(saved) = &twist {
            pair.rebuild(former, saved).await?;
        }
        pair.until("for the rejoin", async || {
            match former.ask("/v1/site").await["pair"]["role"].as_str() {
                Some("standby") => Ok(()),
                Some("replaced") => former.run("site rejoin --yes").await.map(drop),
                role => Err(format!("its role is {role:?}")),
            }
        })
        .await?;
        if pair.dice.happens(0.5) {
            if !former.is_recovering.get() {
                self.await_copy().await?;
            }
            self.switch_over().await?;
        }
        Ok(())
    }

    /// Promotes the standby unless it says that it lacks something. Returns what it has said before.
    async fn promote(&self) -> Checked<Option<Value>> {
        let pair = self.pair;
        let standby = self.standby();
        let asked = pair.now();
        let status = standby.ask("/v1/site").await["pair"].clone();
        let parts = status["parts"].as_array().into_iter().flatten();
        let losses: Option<Vec<u64>> = parts.map(|part| part["loss_ms"].as_u64()).collect();
        let Some(loss_ms) = losses.and_then(|losses| losses.into_iter().max()) else {
            return Ok(None);
        };
        // The command must refuse a copy that is not readable. It cannot judge what the primary has failed to send.
        if status["copy"]["state"] == "readable" && has_entries(&status["missing"]) {
            return Ok(None);
        }
        let is_promoted = standby.run("site promote --yes").await.is_ok()
            || self.settled_role(standby).await? == "primary";
        if is_promoted {
            pair.step(format_args!("the stated loss was {loss_ms} ms at {asked:.3?}"));
            pair.clients.forget_after(asked.saturating_sub(Duration::from_millis(loss_ms)));
        }
        Ok(is_promoted.then_some(status))
    }

    async fn lose_standby(&self) -> Checked {
        let pair = self.pair;
        self.await_health().await?;
        let saved = pair.save(self.standby()).await?;
        pair.sleep(pair.dice.up_to(Duration::from_secs(5))).await;
        pair.rebuild(self.standby(), &saved).await?;
        // The operator of the primary knows nothing of the recovery's last steps.
        pair.sleep(pair.dice.up_to(Duration::from_secs(20))).await;
        self.switch_over().await
    }

    async fn lose_bytes_of_primary(&self) -> Checked {
        let pair = self.pair;
        let primary = self.primary();
        self.await_health().await?;
        let paused = pair.clients.pause().await;
        self.await_copy().await?;
        let cut = pair.line.cut();
        pair.lose_bytes(primary).await?;
        let victim =
            pair.clients.sharded_object().filter(|_| !self.pair.sides[0].site.plan.is_versioned);
        if let Some(victim) = victim {
            let _frozen = primary.weather.freeze_when_calm().await;
            let delete = async || {
                primary.restart_if_advised().await;
                pair.clients.delete(&primary.site, victim).await
            };
            pair.within("an unreadable object can be deleted", AUDIT_TIME, delete).await?;
        }
        drop(cut);
        let healed = async || pair.clients.audit(&primary.site).await;
        pair.until("for the primary's bytes", healed).await??;
        if let Some(victim) = victim {
            self.await_copy().await?;
            self.find_last_copy(victim).await?;
        }
        drop(paused);
        Ok(())
    }

    /// Demands that the standby can give back an object that the primary could not read when it deleted it.
    async fn find_last_copy(&self, object: ObjectName) -> Checked {
        let pair = self.pair;
        let standby = self.standby();
        let is_kept = pair.until("for the kept buckets", async || {
            for kept in list_kept(standby).await? {
                if kept["cause"] != "unsent" || kept["kind"] != "bucket" {
                    continue;
                }
                let id = kept["id"].as_str().unwrap_or_default();
                if kept["name"] != id {
                    standby.run(&format!("site recover {id} --as {id}")).await?;
                }
                if pair.clients.has_copy(&standby.site, id, object).await == Ok(true) {
                    return Ok(true);
                }
            }
            if pair.has_calmed() { Ok(false) } else { Err("a fault may hide it".to_owned()) }
        });
        if !is_kept.await? {
            return Err(Finding::new("no deletion removes the last good copy", object.to_string()));
        }
        pair.count("a standby keeps the last copy of a deleted object");
        Ok(())
    }

    /// Frees the buckets that [`Self::find_last_copy`] has recovered, because nothing can heal their bytes.
    async fn discard_rescued(&self) -> Checked {
        let standby = self.standby();
        let discard = async || {
            for kept in list_kept(standby).await?.iter().filter(|it| it["name"] == it["id"]) {
                let id = kept["id"].as_str().unwrap_or_default();
                standby.run(&format!("site discard {id} --yes")).await?;
            }
            Ok(())
        };
        self.pair.until("for the discarding of rescued buckets", discard).await
    }

    async fn end(&self) -> Checked {
        let _paused = self.pair.clients.pause().await;
        self.await_health().await?;
        for side in &self.pair.sides {
            self.pair.audit(side, "both healthy sites have all data").await?;
        }
        Ok(())
    }
}

async fn list_kept(side: &Side) -> Result<Vec<Value>, String> {
    let list = side.ask("/v1/site/kept").await;
    list["kept"].as_array().cloned().ok_or(list.to_string())
}

async fn discard_kept(side: &Side) -> Result<(), String> {
    for kept in list_kept(side).await? {
        let id = kept["id"].as_str().unwrap_or_default();
        side.run(&format!("site discard {id} --yes")).await?;
    }
    Ok(())
}
