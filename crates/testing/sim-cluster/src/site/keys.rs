//! The keyring and its shares, as docs/operate/keys.md describes them to an operator.
//!
//! Each step here is one attempt, which the operator of a cluster or of a pair repeats. The `key_plan` says whether a seed
//! has shares, and the `safe` has the saved keyring, by which the drives are judged.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use futures::channel::oneshot;
use serde_json::Value;
use sim_linux::Dice;

use super::safe::Safe;
use super::{Server, Site, has_problem};
use crate::key_plan::KeyPlan;
use crate::{Checked, Finding};

/// On the root disk of each machine. The server reads it only if the site [has unlock files](SiteKeys::has_unlock_file).
pub(crate) const UNLOCK_FILE: &str = "/etc/unlock.key";
/// In each metadata directory.
pub(crate) const SHARES_FILE: &str = "keyring.shares.json";
/// Where the operator puts the saved keyring for a command.
const BROUGHT_KEYRING: &str = "/backups/keyring";

const KEY_REPLACED: &str = "replaced its key";
/// Parts of the log lines that begin or end a step of a change of keys.
const STEP_SIGNS: [&str; 10] = [
    "the keyring gets new shares",
    "all holders have their new shares",
    "this machine keeps only the shares of one epoch",
    "erased the keyring in",
    "the keyring lies on the drives in plain again",
    "the new keys of the keyring are used",
    "the certificate of this node was renewed",
    KEY_REPLACED,
    "the keyring gets new keys again",
    "a restore brought back",
];

/// The state of a site's keys, as far as its operator knows it.
pub(crate) struct SiteKeys {
    /// For all decisions about keys.
    pub(crate) dice: Dice,
    /// Whether the servers get `--unlock-file`.
    pub(crate) has_unlock_file: Cell<bool>,
    /// Set from the operator's decision for shares until the decision against them.
    pub(crate) wants_shares: Cell<bool>,
    /// Set once the shares that the operator wants have been on.
    had_shares: Cell<bool>,
    safe: Safe,
    /// A saved keyring whose keys `key rotate --all` has replaced.
    pub(crate) stolen_keyring: RefCell<Option<Vec<u8>>>,
    /// How often a machine has said that it replaced its own key.
    pub(crate) replaced_machine_keys: Cell<u64>,
    /// Each gets the machine of the next step of a change.
    step_watchers: RefCell<Vec<oneshot::Sender<Rc<Server>>>>,
}

/// The end of an operator's wait for shares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SharesOutcome {
    /// The holders are machines.
    OnMachines,
    /// The holders are drives and unlock files.
    OnDrives,
    TooFewHolders,
}

impl SiteKeys {
    pub(crate) fn new(plan: &KeyPlan) -> Self {
        Self {
            dice: Dice::new(plan.dice_seed),
            has_unlock_file: Cell::new(plan.has_unlock_file),
            wants_shares: Cell::new(false),
            had_shares: Cell::new(false),
            safe: Safe::default(),
            stolen_keyring: RefCell::default(),
            replaced_machine_keys: Cell::new(0),
            step_watchers: RefCell::default(),
        }
    }

    /// Returns the machine that next takes a step of a change of keys.
    pub(crate) async fn next_step(&self) -> Option<Rc<Server>> {
        let (sender, step) = oneshot::channel();
        self.step_watchers.borrow_mut().retain(|watcher| !watcher.is_canceled());
        self.step_watchers.borrow_mut().push(sender);
        step.await.ok()
    }

    pub(crate) fn note_step(&self, server: &Rc<Server>) {
        for watcher in self.step_watchers.take() {
            // It may have stopped waiting.
            let _ = watcher.send(server.clone());
        }
    }

    /// Reads a line of the log of `server`.
    pub(crate) fn follow_log(&self, server: &Rc<Server>, line: &str) {
        if line.contains(KEY_REPLACED) {
            self.replaced_machine_keys.update(|count| count + 1);
        }
        if STEP_SIGNS.iter().any(|sign| line.contains(sign)) {
            self.note_step(server);
        }
    }

    /// Puts a saved keyring into the safe.
    pub(crate) fn keep_copy(&self, file: &[u8]) {
        self.safe.add(file);
    }

    /// The newest saved keyring.
    pub(crate) fn saved_keyring(&self) -> Option<Vec<u8>> {
        self.safe.newest()
    }

    /// The operator no longer expects shares.
    pub(crate) fn give_up_shares(&self) {
        self.wants_shares.set(false);
        self.had_shares.set(false);
    }
}

impl Site {
    /// Runs a command that changes keys, which the weather may interrupt.
    pub(crate) async fn change_keys(&self, line: &str) -> Result<String, String> {
        let server = self.running_server();
        self.keys.note_step(&server);
        self.run_for_keys(&server, line).await
    }

    pub(crate) async fn run_for_keys(&self, server: &Server, line: &str) -> Result<String, String> {
        let result = server.run(self, line).await;
        if result.is_success {
            self.timeline.step(format_args!("{server}$ {line}"));
            return Ok(result.output);
        }
        self.timeline.step(format_args!("{server}$ {line} fails: {:.200}", result.errors));
        Err(result.errors + &result.output)
    }

    /// A name for a copy of the keyring that no earlier attempt has used.
    pub(crate) fn new_keyring_file(&self) -> String {
        format!("/backups/keyring-{}", self.world.now().as_micros())
    }

    pub(crate) async fn save_keyring(&self) -> Result<(), String> {
        let server = self.running_server();
        let file = self.new_keyring_file();
        let saved = self.run_for_keys(&server, &format!("key save {file}")).await;
        self.put_into_safe(&server, &file);
        saved.map(drop)
    }

    /// Keeps the copy that a command has written. One that has failed may have recorded its copy all the same.
    pub(crate) fn put_into_safe(&self, server: &Server, file: &str) {
        self.keys.keep_copy(&self.world.read_file(server.machine, file).unwrap_or_default());
    }

    /// Brings the newest saved keyring to `server`, and returns its path there.
    pub(crate) fn bring_keyring(&self, server: &Server) -> Option<&'static str> {
        self.world.write_file(server.machine, BROUGHT_KEYRING, &self.keys.safe.newest()?);
        Some(BROUGHT_KEYRING)
    }

    /// Unlocks `server` with the saved keyring. Only a story that has left fewer than two holders may call this.
    pub(crate) async fn unlock_by_hand(&self, server: &Server) -> Result<(), String> {
        let file = self.bring_keyring(server).ok_or("no keyring was saved")?;
        self.run_for_keys(server, &format!("key unlock {file}")).await?;
        self.timeline.count("the operator unlocks a machine");
        Ok(())
    }

    /// Does what `key shares status` asks for. Fails until the shares are on, or cannot be.
    pub(crate) async fn pursue_shares(self: &Rc<Self>) -> Result<SharesOutcome, String> {
        self.keys.wants_shares.set(true);
        let status = self.running_server().ask(self, "/v1/key-shares").await;
        let obstacle = status["obstacle"].as_str().unwrap_or_default();
        if status["state"] == "on" {
            self.keys.had_shares.set(true);
            let holder = status["holders"][0]["holder"].as_str().unwrap_or_default();
            return Ok(match holder.starts_with("machine/") {
                true => SharesOutcome::OnMachines,
                false => SharesOutcome::OnDrives,
            });
        }
        if obstacle.contains("--unlock-file") && !self.keys.has_unlock_file.get() {
            if !self.plan.keys.is_forced {
                return Ok(SharesOutcome::TooFewHolders);
            }
            self.add_unlock_files().await;
        } else if obstacle.contains("key save") {
            self.save_keyring().await?;
        } else if status["state"] == "off" {
            self.change_keys("key shares on").await?;
        }
        Err(status.to_string())
    }

    async fn add_unlock_files(self: &Rc<Self>) {
        self.timeline.step("all machines get --unlock-file");
        self.timeline.count("a running cluster gets unlock files");
        self.keys.has_unlock_file.set(true);
        self.restart_in_turn().await;
    }

    /// Does what the problems in a report of health ask for. The next report repeats a step that fails.
    pub(crate) async fn follow_key_advice(self: &Rc<Self>, health: &Value) {
        if has_problem(health, "run `undercroft key save FILE` again") {
            let _ = self.save_keyring().await;
        }
        if has_problem(health, "too few holders are left") {
            self.timeline.count("too few holders are left");
            if self.plan.keys.is_forced || self.keys.dice.happens(0.5) {
                self.add_unlock_files().await;
            } else {
                self.keys.give_up_shares();
                let _ = self.change_keys("key shares off").await;
            }
        }
    }

    /// Demands that nothing but the operator has ended the shares.
    pub(crate) async fn check_shares_stay(&self) -> Checked {
        let status = self.running_server().ask(self, "/v1/key-shares").await;
        if self.keys.had_shares.get() && status["state"] == "off" {
            return Err(Finding::new("shares stay on", status.to_string()));
        }
        Ok(())
    }

    /// Demands that a stolen keyring does not open the present data, whatever was restored since its theft.
    pub(crate) async fn check_stolen_keyring_is_stale(&self) -> Checked {
        let Some(stolen) = self.keys.stolen_keyring.take() else { return Ok(()) };
        self.timeline.count("a stolen keyring is tried");
        let server = self.running_server();
        self.world.write_file(server.machine, BROUGHT_KEYRING, &stolen);
        let result = server.run(self, &format!("key save --existing {BROUGHT_KEYRING}")).await;
        if result.is_success || !result.errors.contains("stale") {
            let evidence = result.errors + &result.output;
            return Err(Finding::new("a stolen keyring stays out of use", evidence));
        }
        Ok(())
    }

    /// Demands that no disk in service has a key that was ever saved. All machines must have said `healthy`, and the
    /// shares must be on.
    pub(crate) fn check_disks_lack_keys(&self) -> Checked {
        self.timeline.count("the disks are searched for keys");
        match self.keys.safe.find_on_disks(self) {
            Some(place) => Err(Finding::new("with shares, no disk has a key in plain", place)),
            None => Ok(()),
        }
    }

    /// Whether some disk in service has a saved key.
    pub(crate) fn has_keys_in_plain(&self) -> bool {
        self.keys.safe.find_on_disks(self).is_some()
    }
}
