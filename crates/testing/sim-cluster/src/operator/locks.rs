//! Cold starts with fewer holders of shares. The operator unlocks by hand only after the story has left one holder.

use std::rc::Rc;
use std::time::Duration;

use super::Operator;
use crate::service::{self, ServiceDemand};
use crate::site::{SHARES_FILE, Server, SharesOutcome, StopKind, UNLOCK_FILE};
use crate::weather::listed;
use crate::{Checked, Finding};

const UNATTENDED: &str = "a cluster with two holders unlocks by itself";
/// A locked cluster has elected its leader and asked all holders by then.
const LOCKED_TIME: Duration = Duration::from_secs(12);

/// A start has read its drives by then, and the service manager has not repeated it yet.
const REFUSAL_TIME: Duration = Duration::from_secs(2);

/// The share files of one holder.
struct HolderFiles {
    server: Rc<Server>,
    dirs: Vec<String>,
}

impl Operator<'_> {
    /// Cuts the power of all machines, and changes their disks with `meanwhile`.
    fn start_cold(&self, meanwhile: impl FnOnce()) {
        let site = self.site;
        site.timeline.step("all machines lose power, and start again");
        let servers = site.servers();
        let outages: Vec<_> = servers.iter().map(|it| it.stop(site, StopKind::PowerCut)).collect();
        meanwhile();
        servers.iter().zip(outages).for_each(|(server, it)| server.end_outage(site, it));
    }

    async fn demand_service(&self, check: &str, demand: ServiceDemand) -> Checked {
        let keys = self.clients.sample_of_objects();
        let served = service::check(self.site, self.clients, &keys, demand).await;
        served
            .map_err(|finding| Finding { check: format!("{check}: {}", finding.check), ..finding })
    }

    /// A running machine has the keyring in memory, so only a start shows whether a permitted loss has left two holders.
    pub(super) async fn try_cold_start_after_loss(&self) -> Checked {
        let keys = &self.site.keys;
        if !keys.wants_shares.get() || !self.weather.is_calm() || !keys.dice.happens(0.4) {
            return Ok(());
        }
        self.site.timeline.count("all machines start after a permitted loss");
        self.start_cold(|| {});
        if let Some(drive) = self.rotten_drive() {
            // A bit that has flipped in a drive's identity makes it foreign, and the start asks to leave it out.
            self.site.sleep(REFUSAL_TIME).await;
            let refusal = self.site.owner(&drive).refusal().unwrap_or_default();
            if refusal.contains(&format!("{drive} is a drive of another cluster")) {
                self.replace_rotten_drive().await?;
            }
        }
        // A machine that has lost its only drive cannot start.
        self.demand_service(UNATTENDED, ServiceDemand::Any).await
    }

    /// Damages the shares of one holder, or of all but one.
    pub(super) async fn damage_shares(&self) -> Checked {
        let site = self.site;
        let Some((outcome, _frozen)) = self.settled_shares().await else { return Ok(()) };
        let mut holders = self.holder_files(outcome);
        let chosen = holders.swap_remove(site.keys.dice.index(holders.len()));
        // The share of an unlock file lies in the files of the drives.
        let has_files = outcome == SharesOutcome::OnDrives && site.keys.has_unlock_file.get();
        let leaves_two = holders.len() >= if has_files { 1 } else { 2 };
        if leaves_two && site.keys.dice.happens(0.5) {
            site.timeline.count("the shares of one holder are damaged");
            self.start_cold(|| self.damage(&chosen));
            self.demand_service(UNATTENDED, ServiceDemand::All).await?;
        } else {
            site.timeline.count("the shares of all holders but one are damaged");
            self.lock_and_unlock(&holders).await?;
        }
        // Without the damaged files replaced, this start would need the operator again.
        self.until("for new share files", async || site.pursue_shares().await).await?;
        self.start_cold(|| {});
        self.demand_service("damaged shares are replaced", ServiceDemand::All).await
    }

    async fn lock_and_unlock(&self, lost: &[HolderFiles]) -> Checked {
        let site = self.site;
        let servers = site.servers();
        self.start_cold(|| {
            lost.iter().for_each(|holder| self.damage(holder));
            servers.iter().for_each(|it| site.world.write_file(it.machine, UNLOCK_FILE, b""));
        });
        site.sleep(LOCKED_TIME).await;
        for server in &servers {
            let health = server.ask(site, "/health").await;
            if health["status"] != "locked" {
                let evidence = format!("{server} says {health}, and {:?}", server.refusal());
                return Err(Finding::new("a cluster with one holder says `locked`", evidence));
            }
        }
        let unlocked = site.keys.dice.pick(&servers).expect("the operator keeps a machine");
        let verdict = site.unlock_by_hand(unlocked).await;
        verdict.map_err(|said| Finding::new("the saved keyring unlocks", said))?;
        self.demand_service("the saved keyring unlocks", ServiceDemand::All).await?;
        servers.iter().for_each(|server| server.install_unlock_file(site));
        self.until("for health after the unlock", async || {
            for server in &servers {
                let health = server.ask(site, "/health").await;
                if health["problems"].to_string().contains("share") {
                    return Err(health["problems"].to_string());
                }
            }
            Ok(())
        })
        .await
    }

    fn holder_files(&self, outcome: SharesOutcome) -> Vec<HolderFiles> {
        let site = self.site;
        if outcome == SharesOutcome::OnMachines {
            let of_machine = |server: Rc<Server>| HolderFiles { dirs: server.meta_dirs(), server };
            return self.machines_with_drives().into_iter().map(of_machine).collect();
        }
        let drives = site.drives().into_iter();
        drives
            .map(|it| HolderFiles { server: site.owner(&it), dirs: vec![format!("{it}/meta")] })
            .collect()
    }

    fn damage(&self, HolderFiles { server, dirs }: &HolderFiles) {
        let site = self.site;
        site.timeline.step(format_args!("{server} loses its shares in {}", listed(dirs)));
        for file in dirs.iter().map(|dir| format!("{dir}/{SHARES_FILE}")) {
            if let Some(bytes) = site.world.read_file(server.machine, &file) {
                site.world.write_file(server.machine, &file, &bytes[..bytes.len() / 2]);
            }
        }
    }
}
