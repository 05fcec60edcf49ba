//! What was taken away returns, returns in an earlier state, or is replaced as docs/operate/replace.md describes.

use std::rc::Rc;

use super::snapshots::has_snapshots;
use super::{Operator, Removal};
use crate::Checked;
use crate::http::Request;
use crate::service::NOTICE_TIME;
use crate::site::{Drive, Outage, Server, has_problem};

impl Operator<'_> {
    /// Decides the fates of unplugged drives.
    pub(super) async fn settle_drives(&self, drives: Vec<Rc<Drive>>) -> Checked {
        // The fate of one drive may be that of its machine.
        let has_machine = |drive: &&Rc<Drive>| self.site.owner(drive).is_in_service();
        // A start may wait for every disk, so all are plugged in before the wait for a replacement.
        for drive in drives.iter().filter(has_machine) {
            self.settle_drive(drive).await?;
        }
        for drive in drives.iter().filter(has_machine).filter(|it| it.is_accepted_empty.get()) {
            self.await_replacement(drive).await?;
        }
        Ok(())
    }

    async fn settle_drive(&self, drive: &Rc<Drive>) -> Checked {
        let site = self.site;
        let server = site.owner(drive);
        let snapshot = drive.snapshot.borrow().clone();
        let mut scrubs = false;
        let fate = match (self.dice.index(8), snapshot) {
            (0 | 1, _) => {
                self.insert_empty_disk(drive);
                return Ok(());
            }
            (2, _) if server.drives().len() > 1 && site.drives().len() > self.drives_min() => {
                let id = self.look_up(drive, "id").await?;
                self.remove(Removal::Drive(&id), true).await?;
                self.note_destruction();
                server.discard_drive(site, drive);
                return Ok(());
            }
            (3 | 4, Some(snapshot)) => {
                self.roll_back_drive(drive, snapshot).await;
                return Ok(());
            }
            (5, _) if self.rotten_drive().is_none() => {
                self.rot(drive);
                scrubs = self.dice.happens(0.5);
                "a drive returns with flipped bits"
            }
            _ => "a drive returns",
        };
        site.timeline.step(format_args!("{fate}: {drive}"));
        site.timeline.count(fate);
        drive.plug_in(site);
        if scrubs {
            // The server needs a moment to find the drive.
            site.sleep(NOTICE_TIME).await;
            server.admin(site, Request::new("POST", "/workers/scrub/run")).await;
        }
        Ok(())
    }

    pub(super) fn rot(&self, drive: &Rc<Drive>) {
        let site = self.site;
        for _ in 0..self.dice.within(1..=4) {
            // Most files are the metadata's, and most bytes are shards.
            let spares_metadata = self.dice.happens(0.6);
            let mut files = site.world.files(drive.disk());
            files.retain(|it| {
                it.allocated_bytes > 0 && !(spares_metadata && it.path.starts_with("/meta"))
            });
            // Health cannot speak for a write that is under way. The next fault may take its only spare shard.
            files.retain(|it| !it.path.starts_with("/temp/"));
            let Some(file) = self.dice.pick(files) else {
                break;
            };
            let offset = site.world.rot(drive.disk(), &file.path).unwrap_or_default();
            site.timeline.step(format_args!("a bit flips at {offset} of {drive}{}", file.path));
        }
        self.rotten.replace(Some(drive.clone()));
    }

    /// Puts an empty disk in place of an unplugged one, and waits until it is a drive.
    pub(super) async fn replace_drive(&self, drive: &Rc<Drive>) -> Checked {
        self.insert_empty_disk(drive);
        self.await_replacement(drive).await
    }

    fn insert_empty_disk(&self, drive: &Drive) {
        let site = self.site;
        site.timeline.step(format_args!("{drive} gets an empty disk"));
        site.timeline.count("a drive is replaced");
        self.note_destruction();
        site.owner(drive).former_node_id.take();
        drive.exchange(site);
        drive.is_accepted_empty.set(true);
        drive.plug_in(site);
    }

    async fn await_replacement(&self, drive: &Rc<Drive>) -> Checked {
        let site = self.site;
        let server = site.owner(drive);
        let goal = format!("for the replacement of {drive}");
        let has_identity = self.until(&goal, async || {
            if site.world.read_file(server.machine, &format!("{drive}/drive.json")).is_some() {
                drive.is_accepted_empty.set(false);
                return Ok(true);
            }
            if server.refusal().is_some_and(|why| why.contains("no lost drive was there")) {
                return Ok(false);
            }
            let entry = self.entry(&server, drive).await?.ok_or("it is not listed")?;
            let id = entry["id"].as_str().unwrap_or_default();
            Err(self.run(&server, &format!("drive replace {id}")).await.errors)
        });
        if !has_identity.await? {
            return Box::pin(self.replace_machine(&server)).await;
        }
        Box::pin(self.remove_former_identity(&server)).await
    }

    /// A server that restarts itself on empty disks joins as a new machine. Health must then name the former one.
    async fn remove_former_identity(&self, server: &Server) -> Checked {
        let site = self.site;
        let Some(id) = server.former_node_id.take() else { return Ok(()) };
        site.timeline.step(format_args!("{server} has joined as a new machine"));
        let problem = format!("has taken the address of machine {id}");
        let remedy = format!("undercroft node remove {id} --forced");
        let is_named = async || {
            let health = server.ask(site, "/health").await;
            // The former release says that only in its log.
            let is_advised = has_problem(&health, &problem) && has_problem(&health, &remedy);
            match is_advised || server.runs_former_program(site) {
                true => Ok(()),
                false => Err(health["problems"].to_string()),
            }
        };
        self.until(&format!("for the problem \"{problem}\""), is_named).await?;
        self.remove(Removal::Machine(&id, None), true).await
    }

    pub(super) async fn replace_machine(&self, server: &Server) -> Checked {
        let site = self.site;
        let drives = server.drives();
        site.timeline.step(format_args!("{server} is destroyed"));
        site.timeline.count("a machine is replaced");
        self.note_destruction();
        server.scrap(site);
        let id = self.look_up(&drives[0], "node").await?;
        self.join(drives.len()).await?;
        self.remove(Removal::Machine(&id, None), true).await
    }

    /// Decides the fate of a machine that is off.
    pub(super) async fn settle_machine(&self, server: Rc<Server>, outage: Outage) -> Checked {
        let site = self.site;
        match self.dice.index(4) {
            0 if !server.is_gateway => return self.replace_machine(&server).await,
            1 | 2 if has_snapshots(&server) => {
                self.roll_back_machine(&server, outage).await;
                return Ok(());
            }
            _ => {}
        }
        site.timeline.step(format_args!("a machine returns: {server}"));
        site.timeline.count("a machine returns");
        server.end_outage(site, outage);
        Ok(())
    }

    /// The drive with flipped bits, unless it has left.
    pub(crate) fn rotten_drive(&self) -> Option<Rc<Drive>> {
        let rotten = self.rotten.borrow().clone()?;
        let is_removed = self.removed.borrow().iter().any(|drive| Rc::ptr_eq(drive, &rotten));
        self.site.drives().into_iter().find(|drive| Rc::ptr_eq(drive, &rotten) && !is_removed)
    }

    /// Whether the replacement of the drive with flipped bits may end with that of its machine.
    pub(super) fn has_rotten_machine(&self) -> bool {
        let is_only_disk = |drive: Rc<Drive>| self.site.owner(&drive).drives().len() == 1;
        !self.site.plan.has_own_meta && self.rotten_drive().is_some_and(is_only_disk)
    }

    /// Replaces the drive with flipped bits, if there is one.
    pub(crate) async fn replace_rotten_drive(&self) -> Checked {
        let Some(drive) = self.rotten_drive() else { return Ok(()) };
        self.rotten.take();
        drive.unplug(self.site);
        self.replace_drive(&drive).await
    }
}
