//! Snapshots of whole machines, as a hypervisor takes them, and the return to one.

use std::rc::Rc;
use std::time::Duration;

use sim_linux::{DiskId, DiskImage};

use super::losses::PermittedLoss;
use super::{Operator, Removal};
use crate::Checked;
use crate::site::{Drive, Outage, Server};

/// After the end of a fault, a start that it has doomed still fails, and the service manager pauses before the next.
const RESTART_TIME: Duration = Duration::from_secs(7);
/// The time in which a machine that has started on an old image meets the others.
const MEETING_TIME: Duration = Duration::from_secs(10);
/// A start that knows none of them says so after the deadline of its first read, and the operator then names one.
const INTRODUCTION_TIME: Duration = Duration::from_secs(25);
/// A machine has recorded its new key this long after it has made it.
const NEW_KEY_TIME: Duration = Duration::from_secs(10);

impl Operator<'_> {
    pub(super) async fn take_snapshots(&self) {
        self.snapshot(self.site.servers()).await;
    }

    /// Takes a snapshot of the first machine as soon as it serves, which is often before the others have joined.
    pub(crate) async fn snapshot_founder(&self) {
        let site = self.site;
        let founder = site.servers()[0].clone();
        // It is not ready before they have.
        while founder.ask(site, "/health").await["metadata"]["available"] != true {
            site.sleep(Duration::from_millis(50)).await;
        }
        self.snapshot(vec![founder]).await;
    }

    pub(super) async fn snapshot(&self, servers: Vec<Rc<Server>>) {
        let site = self.site;
        let health = site.running_server().ask(site, "/health").await;
        let spare_machines = health["metadata"]["machines_may_be_lost_now"].as_u64();
        for server in servers {
            server.may_snapshot_lead_alone.set(spare_machines.is_none_or(|count| count == 0));
            self.copy_disks(&server, |disk| site.world.snapshot(disk));
        }
    }

    /// Copies the disks of a machine that was permitted to stop, with the marks of its orderly stop.
    pub(super) fn snapshot_stopped(&self, server: &Server) {
        self.site.timeline.count("a stopped machine is copied");
        server.may_snapshot_lead_alone.set(false);
        self.copy_disks(server, |disk| self.site.world.copy(disk));
    }

    /// Starts a machine that is off from its snapshots.
    pub(super) async fn roll_back_machine(&self, server: &Rc<Server>, outage: Outage) {
        let site = self.site;
        let fate = match server.may_snapshot_lead_alone.get() {
            true => "a machine returns in a state in which it may lead alone",
            false => "a machine returns in an earlier state",
        };
        let restore = || {
            for (disk, image) in images_of(server).into_iter().flatten() {
                site.world.restore_disk(disk, image);
            }
            site.timeline.step(format_args!("{fate}: {server}"));
            site.timeline.count(fate);
            server.end_outage(site, outage);
        };
        self.roll_back(server, server.may_snapshot_lead_alone.get(), restore).await;
    }

    /// Lets a machine replace its key, because a drive comes and goes, and then starts it from an image with the former key.
    pub(super) async fn return_to_former_key(&self) -> Checked {
        let site = self.site;
        let machines = self.machines_with_drives();
        if machines.len() < 3 || self.rotten_drive().is_some() {
            return Ok(());
        }
        let server = site.keys.dice.pick(machines).expect("there are three");
        self.snapshot(vec![server.clone()]).await;
        let replaced_keys = site.keys.replaced_machine_keys.get();
        self.add_drive_to(&server).await?;
        let drive = server.drives().pop().expect("one was added");
        let id = self.look_up(&drive, "id").await?;
        self.insist(None, &format!("drive drain {id}")).await?;
        self.remove(Removal::Drive(&id), false).await?;
        server.discard_drive(site, &drive);
        self.until(&format!("for a new key of {server}"), async || {
            let is_replaced = site.keys.replaced_machine_keys.get() > replaced_keys;
            is_replaced.then_some(()).ok_or(format!("{drive} has its key"))
        })
        .await?;
        site.sleep(NEW_KEY_TIME).await;
        let loss = self.take(async || self.stop_if_permitted(&server).await).await?;
        if let Some(PermittedLoss::Stopped(_, outage)) = loss {
            site.timeline.count("a machine returns with a former key");
            self.roll_back_machine(&server, outage).await;
        }
        Ok(())
    }

    /// Plugs a drive in with the content of `image`.
    pub(super) async fn roll_back_drive(&self, drive: &Drive, image: DiskImage) {
        const FATE: &str = "a drive returns in an earlier state";
        let site = self.site;
        let server = site.owner(drive);
        // Even a running server starts on this image alone, if a fault ends it before it has looked at the drive.
        let is_whole_machine = server.drives().len() == 1;
        let restore = || {
            site.world.restore_disk(drive.disk(), image);
            site.timeline.step(format_args!("{FATE}: {drive}"));
            site.timeline.count(FATE);
            drive.plug_in(site);
        };
        let needs_meeting = is_whole_machine && server.may_snapshot_lead_alone.get();
        self.roll_back(&server, needs_meeting, restore).await;
    }

    /// A machine that may hold a majority of the metadata replicas must reach the others after `restore`, as
    /// docs/operate/health.md demands.
    async fn roll_back(&self, server: &Server, needs_meeting: bool, restore: impl FnOnce()) {
        let site = self.site;
        let calm = if needs_meeting { Some(self.weather.freeze_when_calm().await) } else { None };
        if needs_meeting {
            let restarted_at = self.weather.changed_at() + RESTART_TIME;
            site.sleep(restarted_at.saturating_sub(site.world.now())).await;
        }
        site.had_rollback.set(true);
        server.had_rollback.set(true);
        self.note_destruction();
        restore();
        // The image names the machines that have left since.
        self.machine_removed_at.update(|removed_at| removed_at.map(|_| site.world.now()));
        if needs_meeting {
            self.await_meeting(server).await;
        }
        drop(calm);
    }

    async fn await_meeting(&self, server: &Server) {
        let site = self.site;
        let began = site.world.now();
        site.sleep(MEETING_TIME).await;
        while !server.is_ready(site).await && site.world.now() < began + INTRODUCTION_TIME {
            site.sleep(Duration::from_secs(1)).await;
        }
    }

    fn copy_disks(&self, server: &Server, image_of: impl Fn(DiskId) -> DiskImage) {
        server.root_snapshot.replace(Some(image_of(server.root)));
        for drive in server.drives() {
            drive.snapshot.replace(Some(image_of(drive.disk())));
        }
    }
}

pub(super) fn has_snapshots(server: &Server) -> bool {
    images_of(server).is_some()
}

/// `None` if a disk of the machine has no snapshot.
fn images_of(server: &Server) -> Option<Vec<(DiskId, DiskImage)>> {
    let drives = server.drives();
    let disks = drives.iter().map(|drive| Some((drive.disk(), drive.snapshot.borrow().clone()?)));
    let root = server.root_snapshot.borrow().clone().map(|image| (server.root, image));
    disks.chain([root]).collect()
}
