//! Reports to health whether the operator's copy of the keyring opens the data, and a rotation in progress.

use std::sync::Arc;

use host::keyring::{KeyringFiles, SavedCopy};
use kv::Kv;
use tenancy::Stage;

use crate::handles::Control;
use crate::health::{Findings, HealthCheck};

/// A new keyring has so many keys, and each rotation adds as many.
const FIRST_KEYS: usize = 2;

const STALE: &str = "the keyring has changed since it was saved, and the saved copy does not open the data after the \
    rotation: run `undercroft key save FILE` again";
const UNSAVED: &str = "no saved copy of the keyring is on record, and no object can be read without the keyring: run \
    `undercroft key save FILE`";
const ROTATED: &str = "the keyring was rotated, so a copy from before does not open the data: run `undercroft key save \
    FILE` again";
const STOLEN: &str = "keys from before `key rotate --all` are in use, because that rotation has just begun or a restore \
    has undone it. The server replaces them: `undercroft key rotations` says what it waits for";
const SPREADING: &str = "the keyring's rotation waits until every serving machine has the new keys: `undercroft key \
    rotations` names those that lack them";
const AWAITS_COPY: &str = "the keyring's rotation waits until your saved copy has the new keys";
const SEALING: &str = "the keyring's rotation is resealing records: see `undercroft key rotations`";

/// The check.
pub struct KeyringCheck {
    kv: Arc<dyn Kv>,
    files: Arc<KeyringFiles>,
}

impl KeyringCheck {
    /// For this server.
    pub fn new(control: &Control) -> Self {
        Self { kv: control.kv.clone(), files: control.keyring.files.clone() }
    }

    fn own_file_note(&self, is_saved: bool) -> Option<String> {
        let (path, leftovers) = (self.files.path().display(), self.files.leftovers());
        if leftovers.is_empty() {
            let is_alone = !is_saved && self.files.holders().is_off_the_drives;
            return is_alone.then(|| {
                format!("the drives have no copy of the keyring {path}, as --keyring intends")
            });
        }
        let files: Vec<_> = leftovers.iter().map(|file| file.display().to_string()).collect();
        Some(format!(
            "despite --keyring, the drives still hold a keyring, so a stolen drive can reveal data: save the keyring, \
             delete {}, and run `undercroft key rotate --keyring`",
            files.join(", ")
        ))
    }
}

#[async_trait::async_trait]
impl HealthCheck for KeyringCheck {
    async fn findings(&self) -> Option<Findings> {
        let keychain = self.files.keychain();
        let (is_current, stage) =
            tokio::try_join!(SavedCopy::is_current(&*self.kv, keychain), keychain.stage()).ok()?;
        let (is_saved, is_stale) = (is_current == Some(true), is_current == Some(false));
        let mut found = Findings::default();
        found.gauges.push(("undercroft_keyring_saved", u64::from(is_saved)));
        found.gauges.push(("undercroft_keyring_copy_stale", u64::from(is_stale)));
        found.problems.extend(is_stale.then(|| STALE.to_owned()));
        found.problems.extend(keychain.uses_stolen_keys().then(|| STOLEN.to_owned()));
        if let Some(keyring) = keychain.keyring().filter(|_| is_current.is_none()) {
            let note = if keyring.ids().count() > FIRST_KEYS { ROTATED } else { UNSAVED };
            // After a restore the server has drawn these keys by itself, and the operator believes the former copy good.
            let follows_theft = keyring.ids().any(|id| keyring.knows_as_stolen(id));
            let list = if follows_theft { &mut found.problems } else { &mut found.notes };
            list.push(note.to_owned());
        }
        if self.files.is_own() {
            found.notes.extend(self.own_file_note(is_saved));
        }
        match stage {
            Stage::Settled => {}
            Stage::Spreading(_) if is_stale && self.files.shares().is_sealed() => {
                found.notes.push(AWAITS_COPY.to_owned());
            }
            Stage::Spreading(_) => found.notes.push(SPREADING.to_owned()),
            Stage::Sealing => found.notes.push(SEALING.to_owned()),
        }
        Some(found)
    }
}
