//! Bans, and the machines that a thief keeps and starts again on the cluster's network.

use std::rc::Rc;
use std::time::Duration;

use super::losses::PermittedLoss;
use super::{Operator, Removal};
use crate::site::{Outage, Server, SharesOutcome, StopKind};
use crate::{Checked, Finding};

/// How long a stolen machine may try to start. That covers the wait for a leader, and a restart.
const TRIAL_TIME: Duration = Duration::from_secs(10);

/// It is off between its trials.
pub(super) struct StolenMachine {
    server: Rc<Server>,
    outage: Outage,
    /// Whether it has no more than one share of the keyring.
    has_one_share: bool,
}

impl Operator<'_> {
    /// Gives up a machine that health permits to lose, as docs/operate/keys.md describes.
    pub(super) async fn suffer_theft(&self) -> Checked {
        let site = self.site;
        if self.machines_with_drives().len() < 3 {
            return Ok(());
        }
        let Some((shares, frozen)) = self.settled_shares().await else { return Ok(()) };
        let health = site.running_server().ask(site, "/health").await;
        if health["machines_may_be_lost_now"].as_u64().unwrap_or(0) == 0 {
            return Ok(());
        }
        let server = site.keys.dice.pick(self.machines_with_drives()).expect("one has drives");
        let drives = server.drives();
        let id = self.look_up(&drives[0], "node").await?;
        site.timeline.step(format_args!("{server} is stolen"));
        site.timeline.count("a machine is stolen");
        self.note_destruction();
        server.take_out_of_service();
        let outage = server.stop(site, StopKind::PowerCut);
        let stolen_keyring = site.keys.saved_keyring();
        drop(frozen);

        self.until("for `node stolen`", async || {
            let asked = site.running_server();
            let file = site.new_keyring_file();
            site.keys.note_step(&asked);
            let said = site.run_for_keys(&asked, &format!("node stolen {id} --save {file}")).await;
            site.put_into_safe(&asked, &file);
            said
        })
        .await?;
        site.keys.stolen_keyring.replace(stolen_keyring);
        let has_one_share = shares == SharesOutcome::OnMachines;
        self.stolen.borrow_mut().push(StolenMachine { server, outage, has_one_share });
        if site.keys.dice.happens(0.5) {
            self.try_stolen_machines().await?;
        }
        self.renew_join_secret().await;
        self.join(drives.len()).await?;
        self.remove(Removal::Machine(&id, None), true).await?;
        if site.keys.dice.happens(0.5) {
            self.rewrite().await;
        }
        Ok(())
    }

    /// A ban retires the secret, without which a founder on empty disks cannot join again.
    pub(super) async fn renew_join_secret(&self) {
        let site = self.site;
        site.timeline.step("all machines get a new join secret");
        site.servers().iter().for_each(|server| server.renew_join_secret());
        site.restart_in_turn().await;
    }

    /// Demands that a banned machine which still runs serves nothing.
    pub(super) async fn check_shut_out(&self, loss: &PermittedLoss) -> Checked {
        match loss {
            PermittedLoss::Banned(server) => self.check_serves_nothing(server).await,
            _ => Ok(()),
        }
    }

    async fn check_serves_nothing(&self, server: &Server) -> Checked {
        let clients = self.clients;
        let (read, write) = futures::try_join!(clients.get_item(server), clients.put_item(server))?;
        if read.is_ok() || write.is_ok() {
            let evidence = format!("{server} answers a read with {read:?}, a write with {write:?}");
            return Err(Finding::new("a banned machine never serves again", evidence));
        }
        Ok(())
    }

    /// Starts each stolen machine for a while.
    pub(super) async fn try_stolen_machines(&self) -> Checked {
        let site = self.site;
        for StolenMachine { server, outage, has_one_share } in self.stolen.take() {
            site.timeline.step(format_args!("the thief starts {server}"));
            site.timeline.count("a thief starts a machine");
            server.has_unlocked.set(false);
            server.end_outage(site, outage);
            site.sleep(TRIAL_TIME).await;
            self.check_serves_nothing(&server).await?;
            if has_one_share && server.has_unlocked.get() {
                return Err(Finding::new("a banned machine gets no share", server.to_string()));
            }
            let outage = server.stop(site, StopKind::PowerCut);
            self.stolen.borrow_mut().push(StolenMachine { server, outage, has_one_share });
        }
        Ok(())
    }
}
