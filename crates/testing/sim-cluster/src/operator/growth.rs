//! Adds and retires drives and machines, as docs/operate/cluster.md describes.

use std::rc::Rc;

use super::{Operator, Removal};
use crate::Checked;
use crate::site::{Drive, Server};

const MACHINES_MAX: usize = 9;
const DRIVES_PER_MACHINE_MAX: usize = 6;

impl Operator<'_> {
    pub(super) fn machines_with_drives(&self) -> Vec<Rc<Server>> {
        self.site.servers().into_iter().filter(|server| !server.is_gateway).collect()
    }

    /// The drives below which the operator does not shrink the cluster.
    pub(super) fn drives_min(&self) -> usize {
        let of_geometry = self.site.plan.geometry.map_or(0, |[data, parity]| data + parity);
        let at_first = self.site.plan.drives.iter().sum::<usize>().min(3);
        // A drive with flipped bits is destroyed later, which the metadata survives only with three replicas.
        of_geometry.max(if self.rotten_drive().is_some() { 3 } else { at_first })
    }

    pub(super) async fn add_drive(&self) -> Checked {
        let mut servers = self.machines_with_drives();
        servers.retain(|server| server.drives().len() < DRIVES_PER_MACHINE_MAX);
        match self.dice.pick(servers) {
            Some(server) => self.add_drive_to(&server).await,
            None => Ok(()),
        }
    }

    pub(super) async fn add_drive_to(&self, server: &Rc<Server>) -> Checked {
        let drive = server.add_drive(self.site);
        self.until(&format!("for the addition of {drive}"), async || {
            let result = self.run(server, &format!("drive add {drive}")).await;
            // A start adds it too, because it is in `--data`.
            let is_added = result.is_success || self.entry(server, &drive).await?.is_some();
            if is_added { Ok(()) } else { Err(result.errors) }
        })
        .await
    }

    /// Drains some drives, removes them as soon as the product allows it, and throws their disks away now or after the job.
    pub(super) async fn retire_drives(&self) -> Checked {
        let dice = &self.dice;
        let mut leaving: Vec<Rc<Drive>> = Vec::new();
        for _ in 0..dice.one_of(&[1, 2, 3, 3]) {
            let stays = |drive: &Rc<Drive>| !leaving.iter().any(|other| Rc::ptr_eq(other, drive));
            let Some(drive) = dice.pick(self.site.drives().into_iter().filter(stays)) else {
                break;
            };
            let server = self.site.owner(&drive);
            if self.holds_single_store(&drive).await {
                continue;
            }
            let is_last = server.drives().into_iter().filter(stays).count() == 1;
            if is_last
                || self.site.drives().len() - leaving.len() <= self.drives_min()
                || dice.happens(0.5)
            {
                self.add_drive_to(&server).await?;
            }
            leaving.push(drive);
        }
        let mut ids = Vec::new();
        for drive in &leaving {
            let id = self.look_up(drive, "id").await?;
            self.insist(None, &format!("drive drain {id}")).await?;
            ids.push(id);
        }
        // A write that is under way fails on a disk that is pulled, but succeeds on one that is only removed.
        let pulls_late = dice.happens(0.6);
        for (drive, id) in leaving.iter().zip(ids) {
            self.remove(Removal::Drive(&id), false).await?;
            self.site.timeline.count("a drained drive is removed");
            self.removed.borrow_mut().push(drive.clone());
            if !pulls_late {
                self.discard_removed_drives();
            }
        }
        Ok(())
    }

    pub(super) fn discard_removed_drives(&self) {
        for drive in self.removed.take() {
            self.site.owner(&drive).discard_drive(self.site, &drive);
        }
    }

    /// A single server that started with fewer than three drives may keep its metadata on the first.
    async fn holds_single_store(&self, drive: &Rc<Drive>) -> bool {
        let server = self.site.owner(drive);
        let plan = &self.site.plan;
        plan.transport.is_none()
            && !plan.has_own_meta
            && Rc::ptr_eq(&server.drives()[0], drive)
            && server.ask(self.site, "/health").await["metadata"]["engine"] != "raft"
    }

    pub(super) async fn add_machine(&self) -> Checked {
        // Time grows with the square of the machines, and further joins would repeat the same paths.
        let most = (self.site.plan.drives.len() + 1).clamp(3, MACHINES_MAX);
        if self.site.plan.transport.is_none() || self.site.servers().len() >= most {
            return Ok(());
        }
        self.join(1 + self.dice.index(2)).await
    }

    pub(super) async fn join(&self, drives: usize) -> Checked {
        let is_former_in_use = self.site.servers().iter().any(|it| it.runs_former_release());
        let server = self.site.add_server(drives, is_former_in_use);
        let mut attempts = 0;
        self.until(&format!("for {server} to join"), async || {
            let created = self.run(&self.site.running_server(), "token create --json").await;
            let reply: serde_json::Value =
                serde_json::from_str(&created.output).unwrap_or_default();
            let token = reply["token"].as_str().ok_or(created.errors)?;
            attempts += 1;
            let joined = self.run(&server, &format!("join --token {token}")).await;
            if joined.is_success { Ok(()) } else { Err(joined.errors) }
        })
        .await?;
        server.put_into_service(self.site);
        for drive in server.drives() {
            self.look_up(&drive, "id").await?;
        }
        if attempts > 1 { self.remove_failed_joins(&server).await } else { Ok(()) }
    }

    /// A join whose answer was lost leaves a machine that never starts.
    async fn remove_failed_joins(&self, server: &Server) -> Checked {
        let url = server.node_url(self.site);
        let nodes = self.until("for `node list`", async || {
            let nodes = server.ask(self.site, "/v1/nodes").await;
            nodes.as_array().cloned().ok_or("there is no list".to_owned())
        });
        for node in nodes.await? {
            if node["state"] == "joining" && node["urls"][0].as_str() == url.as_deref() {
                let id = node["id"].as_str().unwrap_or_default();
                self.remove(Removal::Machine(id, None), true).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn retire_machine(&self) -> Checked {
        let machines = self.machines_with_drives();
        let server = machines[self.dice.index(machines.len())].clone();
        if self.site.plan.transport.is_none() {
            return Ok(());
        }
        let drives = server.drives();
        if machines.len() <= 3 || self.site.drives().len() - drives.len() < self.drives_min() {
            self.join(drives.len()).await?;
        }
        let id = self.look_up(&drives[0], "node").await?;
        self.insist(None, &format!("node drain {id}")).await?;
        self.remove(Removal::Machine(&id, Some(&server)), false).await?;
        self.site.timeline.count("a drained machine is removed");
        server.scrap(self.site);
        Ok(())
    }
}
