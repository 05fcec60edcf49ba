//! `undercroft node stolen` and `key exposed`.
//!
//! The command runs the steps of the manual in their order. Each may be repeated, so a run that has failed is simply run again.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use control::encryption::exposed::{ExposedSecrets, ListExposed};
use control::encryption::rotations::{ListRotations, Rotate};
use control::encryption::shares::{GetShares, SharesState, SharesStatus, SmallestTheft};
use control::topology::authority::{AuthorityStatus, RotateAuthority};
use control::topology::losses::CountNodeLoss;
use control::topology::nodes::{BanNode, NodeInfo, VetStolenNode};
use runtime::{Clock as _, RealClock};
use serde::Serialize;
use types::NodeId;

use super::{CallArgs, keyring, shares};
use crate::output::{self, Render, printable};
use crate::process;

const POLL: Duration = Duration::from_millis(500);
/// The running machines follow a change within seconds. One that is off may take days.
const POLLS_MAX: usize = 60;

/// `node stolen`.
#[derive(Debug, Args)]
pub struct StolenArgs {
    /// Machine id from `node list` or the cluster file.
    #[arg(value_parser = crate::values::node_id)]
    id: NodeId,
    /// File for the copy of the new keyring.
    ///
    /// Keep it apart from the drives and the backups.
    #[arg(long, value_name = "FILE")]
    save: PathBuf,
    #[command(flatten)]
    call: CallArgs,
}

/// What `node stolen` has done, and what it leaves to the operator.
#[derive(Serialize)]
struct TheftReport {
    node: NodeInfo,
    authority: AuthorityStatus,
    saved_keyring: PathBuf,
    shares: SharesStatus,
    exposed: ExposedSecrets,
}

impl StolenArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let Self { id, save, call } = self;
        ensure!(
            save != Path::new("-"),
            "--save needs a file, because the new keys wait for a verified copy. Nothing was changed: without a place \
             for a file, follow the single steps in docs/operate/theft.md"
        );
        let file = keyring::resolved(&save)?;
        // This reads a few records. The count of the objects would delay the ban, so it comes later.
        call.ask(&VetStolenNode { id })?;
        output::progress("Banning the machine.");
        let node = call.ask(&BanNode { id })?.node;
        let authority = replace_keys(&call, file.clone()).with_context(|| {
            format!(
                "machine {id} is banned, but new data still gets keys that its thief may know. Mend this, and run the \
                 command again"
            )
        })?;
        match call.ask(&CountNodeLoss { id }) {
            Ok(loss) => output::progress(&loss.in_words()),
            Err(error) => output::progress(&format!(
                "The objects that depend on it could not be counted: {error}."
            )),
        }
        let shares = await_shares(&call)?;
        let exposed = call.ask(&ListExposed)?;
        let report = TheftReport { node, authority, saved_keyring: file, shares, exposed };
        output::print(&report, call.json)
    }
}

/// Rotates the keyring, saves it as `file`, and replaces the authority under the new keys.
fn replace_keys(call: &CallArgs, file: PathBuf) -> anyhow::Result<AuthorityStatus> {
    // Afterwards the stolen share opens no file with the new keys. If a holder is away, the new keys matter more.
    await_shares(call)?;
    output::progress("Replacing the keyring.");
    call.ask(&Rotate { tenant: None, all_tenants: false, keyring: false, all: true })?;
    keyring::save(call, file)?;
    let waiting = || anyhow::Ok(call.ask(&ListRotations)?.into_iter().find(|it| it.is_waiting));
    if let Some(rotation) = poll(waiting, Option::is_none)? {
        bail!(
            "the rotation {}. Start a machine that is off, or pause it with `undercroft node disable ID`",
            rotation.state
        );
    }
    // The ban's authority was sealed under the stolen keyring. The server replaces it too, but perhaps only after the operator
    // has made a token for a new machine, which that would void.
    call.ask(&RotateAuthority)
}

fn await_shares(call: &CallArgs) -> anyhow::Result<SharesStatus> {
    poll(|| call.ask(&GetShares), |shares| shares.state != SharesState::Changing)
}

/// The first answer that `is_done`, or the last one.
fn poll<T>(ask: impl Fn() -> anyhow::Result<T>, is_done: impl Fn(&T) -> bool) -> anyhow::Result<T> {
    let timers = process::single_thread()?;
    let clock = RealClock::new();
    for _ in 0..POLLS_MAX {
        let answer = ask()?;
        if is_done(&answer) {
            return Ok(answer);
        }
        timers.block_on(clock.sleep(POLL));
    }
    ask()
}

impl Render for TheftReport {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(
            out,
            "Machine {} is banned. Its join tokens and join secret are void.",
            self.node.id
        )?;
        writeln!(out, "The certificate authority is replaced, and all sessions have ended.")?;
        writeln!(
            out,
            "New objects and messages get new keys. Tables have them once `undercroft key rotations` lists nothing."
        )?;
        writeln!(out, "Existing objects keep their keys until you run `undercroft key rewrite`.")?;
        writeln!(
            out,
            "{} has the new keyring. Keep it private, and off this machine.",
            self.saved_keyring.display()
        )?;
        if self.shares.state != SharesState::On && self.shares.epoch.is_some() {
            writeln!(
                out,
                "The stolen share counts until all holders have new ones: see `undercroft key shares status`. If you lose \
                 a further drive before that, run this command again."
            )?;
        }
        if self.shares.opened_by != SmallestTheft::TwoMachines {
            writeln!(
                out,
                "The keyring is now opened by the theft of {}.",
                shares::in_words(self.shares.opened_by)
            )?;
        }
        writeln!(out)?;
        self.exposed.render(out)
    }
}

impl Render for ExposedSecrets {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(
            out,
            "You must still replace these. docs/operate/theft.md says how, and `undercroft key exposed` lists them again."
        )?;
        if self.new_keys_at_ms.is_none() {
            writeln!(
                out,
                "Wait until the keys of `undercroft key rotate --all` are in use, or a thief can read their replacements too."
            )?;
        }
        write_list(
            "First, those with which a thief can join again and get the new keys",
            &self.controlling,
            out,
        )?;
        writeln!(
            out,
            "If the thief could reach the cluster until then, check `undercroft node list`, and replace the keys again."
        )?;
        if !self.access_keys.is_empty() {
            writeln!(
                out,
                "\nAccess keys (create a new one, then run `undercroft key delete ID`):"
            )?;
            self.access_keys.render(out)?;
        }
        write_list("Credentials for other systems", &self.targets, out)?;
        write_list(
            "Other secrets of the stolen machine, where it had them",
            &self.of_the_machine,
            out,
        )
    }
}

fn write_list(heading: &str, lines: &[String], out: &mut String) -> fmt::Result {
    if !lines.is_empty() {
        writeln!(out, "\n{heading}:")?;
    }
    lines.iter().try_for_each(|line| writeln!(out, "  * {}", printable(line)))
}
