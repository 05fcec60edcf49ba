//! A log file that rotates by size, and that other programs may rotate by renaming it.
#![allow(clippy::disallowed_methods, reason = "a log is no store, and may be a named pipe")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The limits of a log file and its predecessors `FILE.1` (the newest), `FILE.2` and so on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileRotation {
    /// A file exceeds this size only if a single line does.
    pub max_bytes: u64,
    /// The number of predecessors.
    pub keep: u16,
}

/// Opens its path again for each write, so it follows a rename without a signal.
pub(crate) struct LogFile {
    path: PathBuf,
    /// Stays open between writes: the reader of a named pipe would see its end otherwise.
    file: File,
    rotation: Option<FileRotation>,
}

impl LogFile {
    pub(crate) fn open(path: &Path, rotation: Option<FileRotation>) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), file: append_to(path)?, rotation })
    }

    /// The size of the file; `None` for a pipe, a device or a link such as `/dev/stdout`, which must not be renamed.
    fn regular_size(&self) -> Option<u64> {
        fs::symlink_metadata(&self.path).ok().filter(fs::Metadata::is_file).map(|file| file.len())
    }

    fn rotate(&mut self, keep: u16) -> io::Result<()> {
        let name = |number: u16| self.path.with_added_extension(number.to_string());
        // The live file moves first: if it cannot, as when it is a bind mount, its predecessors must stay.
        let full = self.path.with_added_extension("full");
        fs::rename(&self.path, &full)?;
        for number in (1..keep).rev() {
            allow_absent(fs::rename(name(number), name(number + 1)))?;
        }
        if keep == 0 { fs::remove_file(full) } else { fs::rename(full, name(1)) }?;
        self.file = append_to(&self.path)?;
        Ok(())
    }
}

impl Write for LogFile {
    /// Writes the whole lines that fit into the file, after a rotation if none does.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        // Without a new file, the old one takes the lines.
        if let Ok(reopened) = append_to(&self.path) {
            self.file = reopened;
        }
        let Some((rotation, size)) = self.rotation.and_then(|r| Some((r, self.regular_size()?)))
        else {
            return self.file.write(lines);
        };
        let fitting = whole_lines(lines, rotation.max_bytes.saturating_sub(size));
        if fitting.is_none() && size > 0 && self.rotate(rotation.keep).is_err() {
            // A file that cannot be renamed grows beyond its limit, which is better than losing the lines.
            return self.file.write(lines);
        }
        let first = || lines.split_inclusive(|byte| *byte == b'\n').next();
        self.file.write(fitting.or_else(first).unwrap_or(lines))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o640).open(path)
}

fn allow_absent(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The longest run of whole lines within `room_bytes`, if there is one.
fn whole_lines(lines: &[u8], room_bytes: u64) -> Option<&[u8]> {
    let head = usize::try_from(room_bytes).ok().and_then(|room| lines.get(..room)).unwrap_or(lines);
    head.get(..=head.iter().rposition(|byte| *byte == b'\n')?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names and contents of the files after one write of each batch.
    fn files_after(max_bytes: u64, keep: u16, batches: &[&str]) -> Vec<String> {
        let dir = tempfile::tempdir().expect("a directory");
        for batch in batches {
            let rotation = Some(FileRotation { max_bytes, keep });
            let mut file = LogFile::open(&dir.path().join("a.log"), rotation).expect("opens");
            file.write_all(batch.as_bytes()).expect("written");
        }
        let describe = |entry: io::Result<fs::DirEntry>| {
            let entry = entry.expect("an entry");
            let text = fs::read_to_string(entry.path()).expect("readable");
            format!("{}: {}", entry.file_name().display(), text.replace('\n', "|"))
        };
        let mut files: Vec<_> = fs::read_dir(dir.path()).expect("listed").map(describe).collect();
        files.sort();
        files
    }

    #[test]
    fn rotation_keeps_whole_lines_and_the_newest_files() {
        let files = files_after(5, 2, &["1\n", "2\n3\n4\n5\n", "6\n7\n"]);
        assert_eq!(files, ["a.log.1: 5|6|", "a.log.2: 3|4|", "a.log: 7|"]);
        assert_eq!(files_after(4, 0, &["1\n2\n3\n"]), ["a.log: 3|"]);
    }

    #[test]
    fn a_line_beyond_the_limit_gets_a_file_of_its_own() {
        let files = files_after(4, 5, &["1\ntoo long\n2\n"]);
        assert_eq!(files, ["a.log.1: too long|", "a.log.2: 1|", "a.log: 2|"]);
    }

    #[test]
    fn a_file_that_cannot_be_renamed_keeps_taking_lines() {
        let dir = tempfile::tempdir().expect("a directory");
        let (path, rotation) = (dir.path().join("a"), Some(FileRotation { max_bytes: 2, keep: 1 }));
        fs::create_dir(dir.path().join("a.full")).expect("an obstacle");
        LogFile::open(&path, rotation).expect("opens").write_all(b"1\n2\n3\n").expect("written");
        assert_eq!(fs::read(path).expect("readable"), b"1\n2\n3\n");
    }

    #[test]
    fn a_link_is_never_renamed() {
        let dir = tempfile::tempdir().expect("a directory");
        let (link, target) = (dir.path().join("link"), dir.path().join("target"));
        std::os::unix::fs::symlink(&target, &link).expect("a link");
        let rotation = Some(FileRotation { max_bytes: 2, keep: 1 });
        LogFile::open(&link, rotation).expect("opens").write_all(b"1\n2\n").expect("written");
        assert_eq!(fs::read(link).expect("readable"), b"1\n2\n");
    }
}
