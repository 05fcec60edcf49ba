//! `undercroft key save` and `key unlock`.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use control::keyring_copy::{
    ConfirmKeyringCopy, ExportKeyring, KeyringText, SavedKeyring, UnlockKeyring, Unlocked,
};
use host::cluster::{mount_of, require_mounted};
use host::keyring;
use runtime::disk::RealDisk;

use super::{CallArgs, document};
use crate::output::{self, Render};
use crate::places::absolute;

/// `key save`.
#[derive(Debug, Args)]
pub struct SaveArgs {
    /// File to write, or - for standard output.
    ///
    /// Keep it apart from the drives and the backups. A copy on standard output counts as saved only after `key save
    /// --existing -`.
    file: PathBuf,
    /// Verify and record an existing copy; write nothing.
    ///
    /// With - as FILE, it reads standard input.
    #[arg(long)]
    existing: bool,
    #[command(flatten)]
    call: CallArgs,
}

/// `key unlock`.
#[derive(Debug, Args)]
pub struct UnlockArgs {
    /// Your saved keyring, or - for standard input.
    file: PathBuf,
    #[command(flatten)]
    call: CallArgs,
}

impl SaveArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let is_piped = self.file == Path::new("-");
        if is_piped && !self.existing {
            let KeyringText(text) = self.call.ask(&ExportKeyring { file: self.file })?;
            eprintln!("Once the copy is stored, feed it to `undercroft key save --existing -`.");
            return output::write(text.as_bytes());
        }
        let file = if is_piped { self.file } else { resolved(&self.file)? };
        let saved =
            if self.existing { confirm(&self.call, file)? } else { save(&self.call, file)? };
        output::print(&saved, self.call.json)
    }
}

impl UnlockArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let text = KeyringText(document::read_as("keyring", &self.file)?);
        self.call.on_one_machine().run(UnlockKeyring { text })
    }
}

/// Writes a copy to the [`resolved`] `file`, and verifies it.
pub(super) fn save(call: &CallArgs, file: PathBuf) -> anyhow::Result<SavedKeyring> {
    let KeyringText(text) = call.ask(&ExportKeyring { file: file.clone() })?;
    write(&file, &text)?;
    confirm(call, file)
}

fn confirm(call: &CallArgs, file: PathBuf) -> anyhow::Result<SavedKeyring> {
    if file != Path::new("-") && mount_of(&RealDisk, &file).is_some_and(|mount| mount.is_volatile())
    {
        eprintln!(
            "Warning: {} is in memory or inside a container. Move it to a lasting place.",
            file.display()
        );
    }
    let text = KeyringText(document::read_as("keyring", &file)?);
    call.ask(&ConfirmKeyringCopy { file, text })
}

/// Follows links, because a link to the original is no copy. A missing directory may be an unmounted disk.
pub(super) fn resolved(file: &Path) -> anyhow::Result<PathBuf> {
    let file = absolute(file)?;
    require_mounted(&RealDisk, &file).context("no copy was saved")?;
    let (dir, name) = file.parent().zip(file.file_name()).context("name a file for the copy")?;
    let resolved = file.canonicalize().or_else(|_| dir.canonicalize().map(|dir| dir.join(name)));
    resolved.with_context(|| format!("cannot use the directory {}", dir.display()))
}

/// Replaces a file only if that loses no key.
fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    let new = keyring::parse(text)?;
    if file.exists() {
        let old = document::read_as("keyring", file).and_then(|text| keyring::parse(&text));
        ensure!(
            old.is_ok_and(|old| old.ids().all(|id| new.shares(&old, id))),
            "{} holds something else, or keys that older backups may need. Nothing was changed: choose another name",
            file.display()
        );
    }
    keyring::write_copy(file, &new, &RealDisk)
}

impl Render for SavedKeyring {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "{}: verified, it opens all data of this cluster.", self.file.display())?;
        writeln!(out, "Keep it private, off this machine, and apart from the backups.")?;
        if self.begins_shares {
            writeln!(
                out,
                "Shares now replace the keyring on the drives, and any two open it. If too many drives or \
                 machines are lost, only this copy opens the data. See `undercroft key shares status`."
            )?;
        }
        if !self.is_recorded {
            writeln!(
                out,
                "The cluster records copies only after `undercroft upgrade finalize`: repeat this then."
            )?;
        }
        Ok(())
    }
}

impl Render for Unlocked {
    fn render(&self, out: &mut String) -> fmt::Result {
        match self.was_locked {
            true => writeln!(out, "Unlocked. The other machines fetch the keyring from this one."),
            false => writeln!(out, "This machine has the keyring already. Nothing was changed."),
        }
    }
}
