//! Drives on file systems of their own that only the server sees, and that a test can fill up or have fail.
//!
//! A method that returns `None` has reported the test as skipped.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::clients::Client;
use crate::scratch::Scratch;
use crate::server::{Launch, Server};

impl Launch {
    /// With a small file system in memory at each of these folders of `scratch`, which only the server sees, and
    /// which are gone with it. `None` where the system does not let us.
    ///
    /// # Panics
    /// When a folder cannot be made.
    #[must_use]
    pub fn on_small_disks(self, scratch: &Scratch, drives: &[&str], mib: u64) -> Option<Self> {
        let mount = |name: &&str| {
            format!("mount -t tmpfs -o size={mib}m uc '{}'", scratch.folder(name).display())
        };
        let mounts: Vec<String> = drives.iter().map(mount).collect();
        self.with_mounts(&mounts.join(" && "))
    }

    /// With an ext4 file system of this size at each of these folders of `scratch`, which only the server sees. What is
    /// on it is there again when this is started again. [`Server::fail_disks`] makes some fail, and [`Server::fill_disk`] fills one up. `None` where the system
    /// does not let us.
    ///
    /// # Panics
    /// When a folder or a file cannot be made.
    #[must_use]
    pub fn on_disks_that_may_fail(
        self,
        scratch: &Scratch,
        drives: &[&str],
        mib: u64,
    ) -> Option<Self> {
        let mut mounts = Vec::new();
        for name in drives {
            let (folder, image) =
                (scratch.folder(name), scratch.path().join(format!("{name}.img")));
            let file = std::fs::File::create(&image).expect("a file can be made");
            file.set_len(mib << 20).expect("a file can have holes");
            let mut make = Command::new("mkfs.ext4");
            make.args(["-q", "-F", "-m", "0"]).arg(&image).env("PATH", paths());
            make.stdout(Stdio::null()).stderr(Stdio::null());
            if !make.status().is_ok_and(|status| status.success()) {
                soak::skip("mkfs.ext4 is missing or fails");
                return None;
            }
            let (image, folder) = (image.display(), folder.display());
            // The former mount of it ends a little later than the process that had it.
            mounts.push(format!(
                "while [ -n \"$(losetup -j '{image}')\" ]; do sleep 0.05; done && mount -o loop '{image}' '{folder}'"
            ));
        }
        self.with_mounts(&mounts.join(" && "))
    }

    /// With this text in `/etc/fstab`, as only the server sees it. `None` where the system does not let us.
    ///
    /// # Panics
    /// When a file cannot be made.
    #[must_use]
    pub fn with_fstab(self, scratch: &Scratch, text: &str) -> Option<Self> {
        let file = scratch.path().join("fstab");
        std::fs::write(&file, text).expect("a file can be made");
        self.with_mounts(&format!("mount --bind '{}' /etc/fstab", file.display()))
    }

    fn with_mounts(mut self, mounts: &str) -> Option<Self> {
        // As root in a namespace of mounts; as anybody else in one of users, too, where that is allowed.
        let is_allowed = |flags: &&str| {
            let mut trial = Command::new("unshare");
            trial.args([flags, "sh", "-c", mounts]).env("PATH", paths());
            trial.stdout(Stdio::null()).stderr(Stdio::null());
            trial.status().is_ok_and(|status| status.success())
        };
        let Some(flags) = ["-m", "-rm"].into_iter().find(is_allowed) else {
            soak::skip("this user may not mount the test's file systems");
            return None;
        };
        let script = format!("{mounts} && exec \"$@\"");
        self.wrapper = ["unshare", flags, "sh", "-c", &script, "sh"].map(str::to_owned).to_vec();
        Some(self.env("PATH", &paths()))
    }
}

/// Where programs are, those of the system's administrator among them.
pub(crate) fn paths() -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    format!("{path}:/usr/sbin:/sbin")
}

impl Server {
    /// A path as this server sees it, which may have mounts of its own.
    pub fn sees(&self, path: &Path) -> PathBuf {
        let path = path.strip_prefix("/").unwrap_or(path);
        Path::new("/proc").join(self.pid().to_string()).join("root").join(path)
    }

    /// From now on every call to these drives, on disks that may fail, fails with an I/O error, and what was not synced
    /// is lost.
    ///
    /// # Panics
    /// When they cannot be made to.
    pub fn fail_disks(&self, scratch: &Scratch, drives: &[&str]) {
        self.disks(scratch, "fail", drives);
    }

    /// Somebody else takes all room that is left on this drive, on a disk that may fail.
    ///
    /// # Panics
    /// When it cannot be taken.
    pub fn fill_disk(&self, scratch: &Scratch, drive: &str) {
        self.disks(scratch, "fill", &[drive]);
    }

    /// Gives that room back.
    ///
    /// # Panics
    /// When it was not taken.
    pub fn free_disk(&self, scratch: &Scratch, drive: &str) {
        self.disks(scratch, "free", &[drive]);
    }

    fn disks(&self, scratch: &Scratch, what: &str, drives: &[&str]) {
        let script = Client::script("faults/disk.py", self, scratch).arg(what);
        let path = |drive: &&str| self.sees(&scratch.path().join(drive));
        let script =
            drives.iter().map(path).fold(script, |script, path| script.arg(path.display()));
        script.succeed();
    }
}
