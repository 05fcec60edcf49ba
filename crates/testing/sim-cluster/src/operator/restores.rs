//! Backups under load, and restores as docs/operate/backup-restore.md describes.

use std::ops::Range;

use futures::future::join_all;

use super::Operator;
use crate::Checked;
use crate::clients::ClientState;
use crate::ledger::Moment;
use crate::site::StopKind;

const FILE: &str = "/backups/restored";

pub(super) struct SavedBackup {
    bytes: Vec<u8>,
    made: Range<Moment>,
    is_finalized: bool,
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

    async fn back_up(&self) {
        let ledger = &self.clients.ledger;
        let server = self.site.running_server();
        let file = format!("/backups/{}", ledger.serial());
        self.clients.rush().await;
        let began = ledger.now();
        if self.run(&server, &format!("meta backup {file}")).await.is_success {
            let bytes = self.site.world.read_file(server.machine, &file).unwrap_or_default();
            let is_finalized = self.is_finalized.get();
            self.backup.replace(Some(SavedBackup {
                bytes,
                made: began..ledger.now(),
                is_finalized,
            }));
        }
    }

    async fn restore(&self, backup: SavedBackup) -> Checked {
        let site = self.site;
        // The command writes replicas to the drives, so the operator waits until they work.
        let frozen = self.weather.freeze_when_calm().await;
        site.timeline.step("the clients and all machines stop for a restore");
        self.clients.set_state(ClientState::Waiting).await;
        let servers = site.servers();
        let outages: Vec<_> = servers.iter().map(|it| it.stop(site, StopKind::Terminate)).collect();
        join_all(servers.iter().map(|server| server.stopped(site))).await;

        let first =
            self.dice.pick(servers.iter().filter(|it| !it.is_gateway)).expect("one has drives");
        site.world.write_file(first.machine, FILE, &backup.bytes);
        let restored = self.run(first, &format!("meta restore {FILE} --yes")).await;
        if !restored.is_success {
            return Err(crate::Finding::new("a backup can be restored", restored.errors));
        }
        site.timeline.count("a backup is restored");
        self.clients.ledger.roll_back(backup.made)?;
        self.clients.forget_kept_objects();
        for (server, outage) in servers.iter().zip(outages) {
            server.end_outage(site, outage);
        }
        drop(frozen);

        self.insist(Some(first), "recover --yes").await?;
        self.clients.set_state(ClientState::Working).await;
        self.insist(Some(first), "meta reconcile --yes").await?;
        self.take_snapshots().await;
        Ok(())
    }

    /// Lets the collector have what backups keep.
    pub(crate) async fn remove_holds(&self) -> Checked {
        let holds = self.insist(None, "meta holds --json").await?;
        let holds: serde_json::Value = serde_json::from_str(&holds).unwrap_or_default();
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
