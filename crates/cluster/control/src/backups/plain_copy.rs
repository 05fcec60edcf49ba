//! The temporary, unencrypted copy of a backup.
//!
//! The file has no name in its directory, so the kernel frees it when the process ends, even after a kill. For the same
//! reason it may lie on a drive before the operator has agreed to any change.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;

use anyhow::bail;

/// The copy. All methods block.
pub(super) struct PlainCopy {
    file: File,
    len_bytes: u64,
    dir: PathBuf,
    spares: SpareDirectories,
}

struct SpareDirectories {
    untried: std::vec::IntoIter<PathBuf>,
    /// One text for each directory that has failed.
    failures: Vec<String>,
}

impl PlainCopy {
    /// Begins an empty copy in the first of `dirs` that is writable.
    pub(super) fn create(dirs: &[PathBuf]) -> anyhow::Result<Self> {
        let untried = Vec::from(dirs).into_iter();
        let mut spares = SpareDirectories { untried, failures: Vec::new() };
        let (dir, file) = spares.next_file(|_| Ok(()))?;
        Ok(Self { file, len_bytes: 0, dir, spares })
    }

    /// Appends `bytes`. If the directory runs full, as a small `/tmp` does, the copy moves to the next one: a pipe
    /// cannot be read again.
    pub(super) fn append(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        while let Err(error) = self.file.write_all(bytes) {
            self.spares.failures.push(format!("{}: {error}", self.dir.display()));
            let (dir, file) = self.spares.next_file(|new| {
                self.file.rewind()?;
                io::copy(&mut (&self.file).take(self.len_bytes), new).map(drop)
            })?;
            self.dir = dir;
            self.file = file;
        }
        self.len_bytes += bytes.len() as u64;
        Ok(())
    }

    /// A path by which this process can open the copy while `self` lives.
    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }
}

impl SpareDirectories {
    /// A new file in the next directory where `fill` succeeds.
    fn next_file(
        &mut self,
        mut fill: impl FnMut(&mut File) -> io::Result<()>,
    ) -> anyhow::Result<(PathBuf, File)> {
        for dir in self.untried.by_ref() {
            match tempfile::tempfile_in(&dir).and_then(|mut file| fill(&mut file).map(|()| file)) {
                Ok(file) => return Ok((dir, file)),
                Err(error) => self.failures.push(format!("{}: {error}", dir.display())),
            }
        }
        bail!(
            "cannot write a temporary copy of the backup ({}). Name a directory with room in TMPDIR, or in --drill \
             for a drill",
            self.failures.join("; ")
        )
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "the copy lies on a real disk")]

    use super::*;

    /// Makes further writes to the present file fail, after a part of one has arrived.
    fn run_full(copy: &mut PlainCopy) {
        copy.file.write_all(b"torn").expect("written");
        copy.file = File::open(copy.path()).expect("opened");
    }

    #[test]
    fn the_copy_has_no_name_and_leaves_directories_that_fail() {
        let root = tempfile::tempdir().expect("a directory");
        let dirs = [root.path().join("missing"), root.path().into(), root.path().into()];
        let mut copy = PlainCopy::create(&dirs).expect("created");
        copy.append(b"first ").expect("written");
        run_full(&mut copy);
        copy.append(b"second").expect("moved");
        assert_eq!(std::fs::read(copy.path()).expect("read"), b"first second");
        assert_eq!(root.path().read_dir().expect("listed").count(), 0);

        run_full(&mut copy);
        let refusal = copy.append(b"third").expect_err("no directory is left").to_string();
        assert!(refusal.contains("missing: No such file"), "{refusal}");
        assert!(refusal.contains("TMPDIR"), "{refusal}");
    }
}
