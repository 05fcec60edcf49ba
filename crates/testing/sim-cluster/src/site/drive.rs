//! A slot of a machine, and the disk in it.

use std::cell::{Cell, RefCell};
use std::fmt;

use sim_linux::{DiskId, DiskImage};

use super::Site;

pub(crate) struct Drive {
    /// The index of its machine.
    pub(super) server: usize,
    /// Its mount point, which no other machine has.
    pub(crate) path: String,
    disk: Cell<DiskId>,
    /// The number of parties that keep the disk unplugged.
    unplugged: Cell<u32>,
    /// Whether a start gets `--accept-empty` for it.
    pub(crate) is_accepted_empty: Cell<bool>,
    /// An earlier state of the disk, as a hypervisor keeps it.
    pub(crate) snapshot: RefCell<Option<DiskImage>>,
}

impl Drive {
    pub(super) fn new(site: &Site, server: usize, path: String) -> Self {
        let disk = Cell::new(site.world.add_disk(site.plan.draw_disk(&site.dice)));
        Self {
            server,
            path,
            disk,
            unplugged: Cell::new(1),
            is_accepted_empty: Cell::new(false),
            snapshot: RefCell::default(),
        }
    }

    pub(crate) fn disk(&self) -> DiskId {
        self.disk.get()
    }

    pub(super) fn is_plugged_in(&self) -> bool {
        self.unplugged.get() == 0
    }

    pub(crate) fn unplug(&self, site: &Site) {
        self.unplugged.set(self.unplugged.get() + 1);
        let server = site.owner(self);
        site.world.unplug(server.machine, &self.path);
        server.write_mount_tables(site);
    }

    pub(crate) fn plug_in(&self, site: &Site) {
        self.unplugged.set(self.unplugged.get() - 1);
        if self.is_plugged_in() {
            let server = site.owner(self);
            site.world.mount(server.machine, &self.path, self.disk());
            server.write_mount_tables(site);
        }
    }

    /// Puts an empty disk in place of the unplugged one.
    pub(crate) fn exchange(&self, site: &Site) {
        self.disk.set(site.world.add_disk(site.plan.draw_disk(&site.dice)));
        self.snapshot.take();
    }
}

impl fmt::Display for Drive {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.path)
    }
}
