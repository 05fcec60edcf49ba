//! Disks whose calls do not return: `hang.c`, loaded into the server, blocks them.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::process::Command;

use crate::scratch::Scratch;
use crate::server::Launch;

const CONTROL_BYTES: usize = 4096;

/// Which folder of a scratch folder hangs, for all servers that were started [with it](Launch::on_disks_that_may_hang).
#[derive(Debug)]
pub struct HangingDisk {
    control: File,
    scratch: std::path::PathBuf,
}

impl Launch {
    /// With files that can be made to hang: every call below a folder then waits until the folder is woken.
    ///
    /// # Panics
    /// When there is no C compiler.
    #[must_use]
    pub fn on_disks_that_may_hang(self, scratch: &Scratch) -> (Self, HangingDisk) {
        let path = |name: &str| scratch.path().join(name);
        let (source, library, control) = (path("hang.c"), path("hang.so"), path("hang.control"));
        std::fs::write(&source, include_str!("hang.c")).expect("a file can be written");
        let built = Command::new("cc")
            .args(["-std=gnu11", "-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-o"])
            .args([&library, &source])
            .status();
        assert!(built.expect("a C compiler is there").success(), "hang.c does not build");
        let file = File::create(&control).expect("a file can be made");
        file.set_len(CONTROL_BYTES as u64).expect("a file can grow");
        let launch = self
            .env("LD_PRELOAD", &library.display().to_string())
            .env("UC_HANG", &control.display().to_string());
        (launch, HangingDisk { control: file, scratch: scratch.path().to_owned() })
    }
}

impl HangingDisk {
    /// From now on every call to files below this folder hangs, and to no others.
    ///
    /// # Panics
    /// When the control file cannot be written.
    pub fn hang(&self, folder: &str) {
        self.wake();
        let path = self.scratch.join(folder).display().to_string();
        let mut bytes = path.into_bytes();
        assert!(bytes.len() < CONTROL_BYTES - 1, "a path that is too long");
        bytes.push(0);
        self.control.write_all_at(&bytes, 1).expect("the file can be written");
        self.control.write_all_at(&[1], 0).expect("the file can be written");
    }

    /// All calls go on.
    ///
    /// # Panics
    /// When the control file cannot be written.
    pub fn wake(&self) {
        self.control.write_all_at(&[0], 0).expect("the file can be written");
    }
}
