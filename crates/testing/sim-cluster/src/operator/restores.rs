//! Backups under load, and restores as docs/operate/restore.md describes.

use std::ops::Range;

use futures::future::join_all;
use serde_json::Value;

use super::{Operator, Removal};
use crate::clients::ClientState;
use crate::ledger::Moment;
use crate::rare_paths::REENCODING;
use crate::service::NOTICE_TIME;
use crate::site::{Server, StopKind};
use crate::{Checked, Finding};

const FILE: &str = "/backups/restored";

pub(super) struct SavedBackup {
    bytes: Vec<u8>,
    made: Range<Moment>,
    is_finalized: bool,
    /// How many blobs had been encoded again before it.
    reencodings: u64,
}

impl Operator<'_> {
    pub(super) async fn back_up_or_restore(&self) -> Checked {
        // A restore would undo the finalize, which the manual leaves to the operator to repeat.
        match self.backup.take().filter(|backup| backup.is_finalized == self.is_finalized.get()) {
            Some(backup) if self.rotten_drive().is_none() => self.restore(backup).await,
            _ => {
                self.back_up().await;
                Ok(())
            }
        }
    }

    pub(super) async fn back_up(&self) {
        let ledger = &self.clients.ledger;
        let server = self.site.running_server();
        let file = format!("/backups/{}", ledger.serial());
        self.clients.rush().await;
        let began = ledger.now();
        let reencodings = self.reencodings();
        if self.run(&server, &format!("meta backup {file}")).await.is_success {
            let bytes = self.site.world.read_file(server.machine, &file).unwrap_or_default();
            let is_finalized = self.is_finalized.get();
            self.backup.replace(Some(SavedBackup {
                bytes,
                made: began..ledger.now(),
                is_finalized,
                reencodings,
            }));
        }
    }

    /// Gives up the backup if the disk that is destroyed now may have held its last shards. Health does not count the
    /// blobs that were encoded again or rewritten since, as docs/reference/health.md says.
    pub(super) fn note_destruction(&self) {
        let is_exposed = |backup: &mut SavedBackup| {
            backup.reencodings != self.reencodings() || self.has_rewritten.get()
        };
        self.backup.borrow_mut().take_if(is_exposed);
    }

    fn reencodings(&self) -> u64 {
        self.site.timeline.counts().get(REENCODING).copied().unwrap_or(0)
    }

    async fn restore(&self, backup: SavedBackup) -> Checked {
        let site = self.site;
        // The command writes replicas to the drives, so the operator waits until they work.
        let frozen = self.weather.freeze_when_calm().await;
        site.timeline.step("the clients and all machines stop for a restore");
        self.clients.set_state(ClientState::Waiting).await;
        let settled_at = self.machine_removed_at.get().map(|at| at.max(self.weather.changed_at()));
        let is_removal_fresh = settled_at.is_some_and(|at| site.world.now() < at + NOTICE_TIME);
        let servers = site.servers();
        let outages: Vec<_> = servers.iter().map(|it| it.stop(site, StopKind::Terminate)).collect();
        join_all(servers.iter().map(|server| server.stopped(site))).await;

        let first =
            self.dice.pick(servers.iter().filter(|it| !it.is_gateway)).expect("one has drives");
        site.world.write_file(first.machine, FILE, &backup.bytes);
        let line = format!("meta restore {FILE} --yes");
        let mut restored = self.run(first, &line).await;
        // The drives of one machine may have only one share.
        if !restored.is_success
            && restored.errors.contains("--keyring")
            && let Some(keyring) = site.bring_keyring(first)
        {
            site.timeline.count("a restore needs the saved keyring");
            restored = self.run(first, &format!("{line} --keyring {keyring}")).await;
        }
        if !restored.is_success {
            return Err(Finding::new("a backup can be restored", restored.errors));
        }
        site.timeline.count("a backup is restored");
        self.clients.ledger.roll_back(backup.made)?;
        self.clients.forget_kept_objects();
        for (server, outage) in servers.iter().zip(outages) {
            server.end_outage(site, outage);
        }
        drop(frozen);

        while let Some(id) = self.recover(first).await? {
            if !is_removal_fresh {
                return Err(Finding::new("a restore bans the machines that have left", id));
            }
            site.timeline.count("a restore brings back a machine that has just left");
            self.remove(Removal::Machine(&id, None), true).await?;
        }
        self.clients.set_state(ClientState::Working).await;
        self.until("for a reconciliation of all drives", async || {
            let said = self.output_of(first, "meta reconcile --yes").await?;
            if said.contains("reconcile again") { Err(said) } else { Ok(()) }
        })
        .await?;
        self.take_snapshots().await;
        self.try_stolen_machines().await
    }

    /// Repeats `recover`. Returns early with the id of a machine that it waits for, and that no longer exists.
    async fn recover(&self, server: &Server) -> Checked<Option<String>> {
        let site = self.site;
        self.until("for `recover --yes`", async || {
            let result = self.run(server, "recover --yes").await;
            if result.is_success {
                return Ok(None);
            }
            let said = result.errors + &result.output;
            let servers = site.servers();
            let nodes = server.ask(site, "/v1/nodes").await;
            let exists = |node: &Value| servers.iter().any(|it| it.is_node(site, node));
            let gone = nodes.as_array().into_iter().flatten().filter(|node| !exists(node));
            let mut ids = gone.filter_map(|node| node["id"].as_str());
            let awaited = ids.find(|id| said.contains(&format!("machine {id}")));
            awaited.map(|id| Some(id.to_owned())).ok_or(said)
        })
        .await
    }

    /// Lets the collector have what backups keep.
    pub(crate) async fn remove_holds(&self) -> Checked {
        let holds = self.insist(None, "meta holds --json").await?;
        let holds: Value = serde_json::from_str(&holds).unwrap_or_default();
        for hold in holds["holds"].as_array().or(holds.as_array()).into_iter().flatten() {
            self.insist(
                None,
                &format!("meta holds --remove {}", hold["id"].to_string().trim_matches('"')),
            )
            .await?;
        }
        Ok(())
    }
}
