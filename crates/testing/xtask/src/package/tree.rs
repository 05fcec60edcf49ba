//! A staged tree of files, and its archive with fixed times, modes, owners and order.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use super::tools;

/// A folder that becomes the content of an artefact. Paths in it are relative, and parents are created as needed.
pub(super) struct FileTree {
    root: PathBuf,
    epoch: u64,
}

impl FileTree {
    pub(super) fn create(root: PathBuf, epoch: u64) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&root).with_context(|| root.display().to_string())?;
        Ok(Self { root, epoch })
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// The absolute path for a new entry.
    pub(super) fn place(&self, path: impl AsRef<Path>) -> anyhow::Result<PathBuf> {
        let path = self.root.join(path);
        std::fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        Ok(path)
    }

    pub(super) fn write(&self, path: &str, text: &str) -> anyhow::Result<()> {
        std::fs::write(self.place(path)?, text).with_context(|| path.to_owned())
    }

    /// Copies a file, or a folder with all that it holds.
    pub(super) fn copy(&self, path: impl AsRef<Path>, from: &Path) -> anyhow::Result<()> {
        let from = from.canonicalize().with_context(|| from.display().to_string())?;
        tools::output(tools::command("cp").arg("-RT").arg(from).arg(self.place(path)?)).map(drop)
    }

    /// Gives every entry the release's time, and the mode 755 or 644.
    pub(super) fn normalise(&self) -> anyhow::Result<()> {
        tools::output(tools::command("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(&self.root))?;
        let touch = ["-exec", "touch", "-h", "-d", &format!("@{}", self.epoch), "{}", "+"];
        tools::output(tools::command("find").arg(&self.root).args(touch)).map(drop)
    }

    /// Normalises the tree and writes it to a tar file in which root owns everything.
    pub(super) fn archive(&self) -> anyhow::Result<PathBuf> {
        self.normalise()?;
        let archive = self.root.with_extension("tar");
        let entries = std::fs::read_dir(&self.root)?.map(|entry| Ok(entry?.file_name()));
        let mut names = entries.collect::<std::io::Result<Vec<_>>>()?;
        names.sort();
        tools::output(self.tar("--create", &archive, 0).args(names))?;
        Ok(archive)
    }

    /// Appends empty folders to the tree's archive.
    pub(super) fn append_folders(
        &self,
        archive: &Path,
        names: &[&str],
        owner: u32,
        mode: &str,
    ) -> anyhow::Result<()> {
        for name in names {
            std::fs::create_dir(self.place(name)?)?;
        }
        let mut tar = self.tar("--append", archive, owner);
        tools::output(tar.arg(format!("--mode={mode}")).args(names)).map(drop)
    }

    fn tar(&self, operation: &str, archive: &Path, owner: u32) -> Command {
        let mut tar = tools::command("tar");
        tar.current_dir(&self.root).arg(operation).arg("--file").arg(archive);
        tar.args(["--format=gnu", "--sort=name", "--numeric-owner", "--group=0"]);
        tar.arg(format!("--owner={owner}")).arg(format!("--mtime=@{}", self.epoch));
        tar
    }
}

/// All regular files below a folder, sorted.
pub(super) fn files_below(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() => files.extend(files_below(&entry.path())?),
            kind if kind.is_file() => files.push(entry.path()),
            _ => {}
        }
    }
    files.sort();
    Ok(files)
}
