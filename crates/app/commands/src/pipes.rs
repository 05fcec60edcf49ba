//! `-` in place of a backup file: standard output or standard input.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write as _};
use std::os::fd::AsFd;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use control::metadata::BackupSink;
use runtime::off_the_runtime;

/// Whether the operator means a standard stream. `./-` names a file.
pub(crate) fn is_dash(file: &Path) -> bool {
    file.as_os_str() == "-"
}

/// The stream from which a backup is read.
///
/// # Errors
/// When it is a terminal.
pub(crate) fn backup_input(
    stream: impl Read + IsTerminal + Send + 'static,
) -> anyhow::Result<Box<dyn Read + Send>> {
    ensure!(
        !stream.is_terminal(),
        "standard input is a terminal. Nothing was changed. Redirect the backup into the command with `< FILE`, and \
         give a container -i without -t"
    );
    Ok(Box::new(stream))
}

/// The stream into which a backup is written, without a buffer.
pub(crate) struct BackupOutput(File);

impl BackupOutput {
    /// # Errors
    /// When `stream` is a terminal, which would change the bytes.
    pub(crate) fn new(stream: impl AsFd) -> anyhow::Result<Self> {
        ensure!(
            !stream.as_fd().is_terminal(),
            "standard output is a terminal, so no backup was made. Redirect it with `> FILE`, and do not give a \
             container -t"
        );
        let own = stream.as_fd().try_clone_to_owned();
        Ok(Self(own.context("standard output cannot be written")?.into()))
    }
}

#[async_trait::async_trait]
impl BackupSink for BackupOutput {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        off_the_runtime(|| self.0.write_all(&bytes))
    }

    /// A file system may report a full disk only at the sync. A pipe has nothing to sync.
    async fn flush(&mut self) -> io::Result<()> {
        off_the_runtime(|| if self.0.metadata()?.is_file() { self.0.sync_data() } else { Ok(()) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::disallowed_methods,
        reason = "tests open devices and run the other end of a pipe"
    )]

    use std::sync::Arc;

    use control::backups::{BackupSource, FetchedBackup};
    use kv::memory::Memory;
    use kv::transfer::{Summary, TransferError, backup_stream, verify_file};
    use runtime::disk::{Disk, RealDisk};
    use types::UnixMillis;

    use super::*;
    use crate::fetched_backup::copy_dirs;

    fn device(path: &str) -> File {
        File::options().read(true).write(true).open(path).expect("Linux has this device")
    }

    async fn back_up(stream: impl AsFd) -> Result<Summary, TransferError> {
        let mut output = BackupOutput::new(stream).expect("no terminal");
        backup_stream(&*Memory::new(), "c1", UnixMillis(1), &mut output, &mut |_| {}).await
    }

    /// A backup of an empty store, which fits into the buffer of a pipe.
    async fn piped_backup() -> Vec<u8> {
        let (mut reader, writer) = io::pipe().expect("a pipe");
        back_up(writer).await.expect("written");
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes).expect("read");
        bytes
    }

    /// Fetches for a new drive at `drive`, without a usable temporary directory.
    async fn fetch(
        input: impl Read + Send + 'static,
        drive: &Path,
    ) -> anyhow::Result<FetchedBackup> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let mut dirs = copy_dirs(&drive.join("meta"));
        dirs[0] = drive.join("no-tmp");
        BackupSource::Stdin(Box::new(input)).fetch(&disk, None, &dirs, &|_| {}).await
    }

    #[test]
    fn a_terminal_is_refused_in_both_directions() {
        let refusal = BackupOutput::new(device("/dev/ptmx")).err().expect("refused");
        assert!(refusal.to_string().starts_with("standard output is a terminal"), "{refusal}");
        let refusal = backup_input(device("/dev/ptmx")).err().expect("refused");
        assert!(refusal.to_string().starts_with("standard input is a terminal"), "{refusal}");
        assert!(is_dash(Path::new("-")) && !is_dash(Path::new("./-")));
    }

    #[tokio::test]
    async fn a_backup_fails_with_its_output() {
        let (reader, writer) = io::pipe().expect("a pipe");
        drop(reader);
        let broken = back_up(writer).await.expect_err("the reader has gone").to_string();
        assert!(broken.contains("Broken pipe"), "{broken}");
        let full = back_up(device("/dev/full")).await.expect_err("no room").to_string();
        assert!(full.contains("No space left"), "{full}");
    }

    #[tokio::test]
    async fn a_piped_backup_is_copied_to_the_drive_without_a_name() {
        let drive = tempfile::tempdir().expect("a directory");
        let bytes = piped_backup().await;
        let fetched = fetch(io::Cursor::new(bytes.clone()), drive.path()).await.expect("fetched");
        assert_eq!(std::fs::read(fetched.path()).expect("read"), bytes);
        assert_eq!(verify_file(&RealDisk, fetched.path()).expect("whole"), fetched.summary);
        assert_eq!(drive.path().read_dir().expect("listed").count(), 0);
    }

    #[tokio::test]
    async fn only_a_whole_backup_is_taken_from_a_pipe() {
        let drive = tempfile::tempdir().expect("a directory");
        let whole = piped_backup().await;
        let mut streams = Vec::from_iter((0..whole.len()).map(|len| whole[..len].to_vec()));
        streams.push([&whole[..], b"\n"].concat());
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            streams.push(flipped);
        }
        for stream in streams {
            let refusal =
                fetch(io::Cursor::new(stream), drive.path()).await.err().expect("refused");
            assert!(refusal.to_string().starts_with("standard input cannot be used"), "{refusal}");
        }
        let endless = fetch(io::repeat(b'x'), drive.path()).await.err().expect("refused");
        assert!(endless.to_string().contains("no backup"), "{endless}");
    }
}
