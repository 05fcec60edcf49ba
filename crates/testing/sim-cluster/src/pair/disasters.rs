//! The loss of all bytes of a site or of the whole site, and the way back of docs/operate/restore.md.

use futures::future::join_all;
use serde_json::Value;

use super::{BACKUP_BUCKET, KEY_FILE, Pair, Relation, Side};
use crate::http::{ACCESS_KEY, SECRET_KEY};
use crate::site::{Outage, Server, Site, StopKind};
use crate::{Checked, Finding};

const BACKUP_FILE: &str = "/backups/saved";
const KEYRING_FILE: &str = "/backups/keyring";

/// What the operator keeps in a safe.
pub(super) struct SavedFiles {
    /// `None` if the backups go to the other site.
    backup: Option<Vec<u8>>,
    keyring: Vec<u8>,
}

/// The outcome of the command that brings the objects back.
pub(super) struct RecoveredObjects {
    /// The path and the id of each version that it has named as missing.
    pub(super) missing: Vec<[String; 2]>,
}

pub(super) fn install_key(site: &Site, server: &Server) {
    site.world.write_file(
        server.machine,
        KEY_FILE,
        format!("{ACCESS_KEY}:{SECRET_KEY}").as_bytes(),
    );
}

impl Side {
    /// Whether its metadata outlives the loss of all drives. With three of them it has replicas there.
    pub(super) fn can_lose_only_bytes(&self) -> bool {
        self.site.plan.drives == [1] && self.site.plan.has_own_meta
    }

    pub(super) fn cut_power(&self) -> Vec<Outage> {
        self.site.servers().iter().map(|it| it.stop(&self.site, StopKind::PowerCut)).collect()
    }

    pub(super) fn restore_power(&self, outages: Vec<Outage>) {
        for (server, outage) in self.site.servers().iter().zip(outages) {
            server.end_outage(&self.site, outage);
        }
    }

    fn exchange_drives(&self) {
        self.site.had_disaster.set(true);
        for drive in self.site.drives() {
            drive.unplug(&self.site);
            drive.exchange(&self.site);
            drive.plug_in(&self.site);
        }
    }
}

impl Pair {
    /// Replaces all drives of a site that [can lose only bytes](Side::can_lose_only_bytes).
    pub(super) async fn lose_bytes(&self, side: &Side) -> Checked {
        let site = &side.site;
        let _frozen = side.weather.freeze_when_calm().await;
        let server = side.first();
        let outage = server.stop(site, StopKind::Terminate);
        server.stopped(site).await;
        self.count("a site loses all its bytes");
        self.step(format_args!("{server} gets empty disks"));
        side.exchange_drives();
        site.drives().iter().for_each(|drive| drive.is_accepted_empty.set(true));
        server.end_outage(site, outage);
        let has_started = async || match side.ask("/health").await["status"].as_str() {
            Some("healthy" | "degraded" | "unhealthy") => Ok(()),
            // The drive has held its own share, and that of the unlock file.
            Some("locked") => {
                site.unlock_by_hand(&server).await?;
                Err("it was locked".to_owned())
            }
            _ => Err(server.refusal().unwrap_or_default()),
        };
        self.within("a server starts on replaced drives", super::AUDIT_TIME, has_started).await
    }

    pub(super) async fn save(&self, side: &Side) -> Checked<SavedFiles> {
        let keyring = self.saved_by(side, "key save").await?;
        side.site.keys.keep_copy(&keyring);
        if self.relation == Relation::TargetWithBackups {
            let target = &self.sides[1].site;
            let has_backup = async || self.clients.has_objects(target, BACKUP_BUCKET).await;
            self.until("for a backup at the other site", has_backup).await?;
            return Ok(SavedFiles { backup: None, keyring });
        }
        Ok(SavedFiles { backup: Some(self.saved_by(side, "meta backup").await?), keyring })
    }

    /// The file that `command` writes.
    async fn saved_by(&self, side: &Side, command: &str) -> Checked<Vec<u8>> {
        self.until(&format!("for `{command}`"), async || {
            let server = side.site.running_server();
            let file = format!("/backups/{}", self.now().as_micros());
            side.run_on(&server, &format!("{command} {file}")).await?;
            side.site.world.read_file(server.machine, &file).ok_or(format!("{file} is gone"))
        })
        .await
    }

    /// The arguments of `recover` that name what was saved. Brings the files to `server`.
    fn recovery_source(&self, side: &Side, server: &Server, saved: &SavedFiles) -> String {
        let world = &side.site.world;
        world.write_file(server.machine, KEYRING_FILE, &saved.keyring);
        let backup = match &saved.backup {
            Some(bytes) => {
                world.write_file(server.machine, BACKUP_FILE, bytes);
                BACKUP_FILE.to_owned()
            }
            None => format!("{}/{BACKUP_BUCKET} --backup-key-file {KEY_FILE}", self.sides[1].url()),
        };
        format!("{backup} --saved-keyring {KEYRING_FILE} --allow-outbound 127.0.0.1")
    }

    /// Whether a drill says that everything would come back.
    pub(super) async fn drill(&self, side: &Side, saved: &SavedFiles) -> bool {
        let _frozen = side.weather.freeze_when_calm().await;
        let server = side.first();
        let source = self.recovery_source(side, &server, saved);
        side.run_on(&server, &format!("recover {source} --drill /tmp")).await.is_ok()
    }

    /// Destroys all disks of a site, and does the first three steps of a recovery at the same addresses.
    pub(super) async fn rebuild(&self, side: &Side, saved: &SavedFiles) -> Checked {
        let site = &side.site;
        let _frozen = side.weather.freeze_when_calm().await;
        let servers = site.servers();
        let outages = Vec::from_iter(servers.iter().map(|it| it.stop(site, StopKind::Kill)));
        join_all(servers.iter().map(|server| server.stopped(site))).await;
        self.count("a site is lost, and recovered from its backup");
        self.step(format_args!("{} and its peers get empty disks", side.first()));
        for server in &servers {
            server.reinstall(site);
            install_key(site, server);
        }
        side.exchange_drives();
        site.drives().iter().for_each(|drive| drive.is_accepted_empty.set(false));
        side.is_recovering.set(true);

        let line = format!("recover {} --yes", self.recovery_source(side, &servers[0], saved));
        match saved.backup {
            Some(_) => {
                let recovered = side.run_on(&servers[0], &line).await;
                recovered.map_err(|said| Finding::new("a backup can be recovered", said))?
            }
            // The other site has its own faults.
            None => {
                self.until("for the backup", async || side.run_on(&servers[0], &line).await).await?
            }
        };
        side.restore_power(outages);
        let has_all = async || {
            let nodes = side.first().ask(site, "/health").await;
            let count = nodes["nodes"].as_array().map_or(0, Vec::len);
            if count >= servers.len() { Ok(()) } else { Err(nodes.to_string()) }
        };
        self.within("a recovered site starts", 2 * super::AUDIT_TIME, has_all).await
    }

    /// Repeats step 4 until it has looked everywhere.
    pub(super) async fn recover_objects(&self, side: &Side) -> Checked<RecoveredObjects> {
        self.until("for `recover`", async || {
            let (Ok(said) | Err(said)) = side.run("recover --yes --json").await;
            let json = said.find("\n{").map(|start| serde_json::from_str::<Value>(&said[start..]));
            let Some(Ok(report)) = json else { return Err(said) };
            if report["obstacles"].as_array().is_none_or(|all| !all.is_empty()) {
                return Err(report["obstacles"].to_string());
            }
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let version = |it: &Value| {
                [format!("/{}/{}", text(&it["bucket"]), text(&it["key"])), text(&it["version"])]
            };
            let missing = report["missing"].as_array().into_iter().flatten().map(version).collect();
            Ok(RecoveredObjects { missing })
        })
        .await
    }

    /// Step 6.
    pub(super) async fn reconcile(&self, side: &Side) -> Checked {
        self.until("for a reconciliation of all drives", async || {
            let said = side.run("meta reconcile --yes").await?;
            if said.contains("reconcile again") { Err(said) } else { Ok(()) }
        })
        .await?;
        side.is_recovering.set(false);
        Ok(())
    }
}
