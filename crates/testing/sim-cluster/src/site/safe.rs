//! The copies of the keyring that the operator has saved, and the search for their keys on the disks.

use std::cell::RefCell;
use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use memchr::memmem;
use serde_json::Value;

use super::Site;

/// The operator's own files lie here, on the root disk.
const OPERATOR_FILES: &str = "/backups/";

#[derive(Default)]
pub(super) struct Safe {
    newest: RefCell<Option<Vec<u8>>>,
    /// The keys of all copies, in hexadecimal digits.
    keys: RefCell<BTreeSet<String>>,
}

impl Safe {
    /// Ignores a file that an interrupted command has left incomplete.
    pub(super) fn add(&self, file: &[u8]) {
        let keyring: Value = serde_json::from_slice(file).unwrap_or_default();
        let Some(entries) = keyring["keys"].as_array() else { return };
        let keys = entries.iter().filter_map(|entry| entry["key"].as_str());
        self.keys.borrow_mut().extend(keys.map(str::to_owned));
        self.newest.replace(Some(file.to_vec()));
    }

    pub(super) fn newest(&self) -> Option<Vec<u8>> {
        self.newest.borrow().clone()
    }

    /// Names a file with a key, on the drives or root disks of the machines in service.
    pub(super) fn find_on_disks(&self, site: &Site) -> Option<String> {
        let spellings: Vec<Vec<u8>> = self.keys.borrow().iter().flat_map(|it| spell(it)).collect();
        for server in site.servers() {
            let on_root = site.world.files(server.root).into_iter().map(|file| file.path);
            let mut paths: Vec<String> =
                on_root.filter(|path| !path.starts_with(OPERATOR_FILES)).collect();
            for drive in server.drives() {
                let files = site.world.files(drive.disk()).into_iter();
                paths.extend(files.map(|file| format!("{drive}{}", file.path)));
            }
            for path in paths {
                let bytes = site.world.read_file(server.machine, &path).unwrap_or_default();
                if spellings.iter().any(|spelling| memmem::find(&bytes, spelling).is_some()) {
                    return Some(format!("{server} has a key in {path}"));
                }
            }
        }
        None
    }
}

/// The ways in which a file may have the key with these hexadecimal `digits`.
fn spell(digits: &str) -> Vec<Vec<u8>> {
    let byte_at = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("a key is hexadecimal");
    let raw: Vec<u8> = (0..digits.len()).step_by(2).map(byte_at).collect();
    let mut spellings = vec![digits.into(), digits.to_uppercase().into()];
    // Base64 encodes groups of three bytes, and the key may begin anywhere in one.
    for skipped in 0..3 {
        let rest = &raw[skipped..];
        let groups = &rest[..rest.len() / 3 * 3];
        spellings.push(STANDARD_NO_PAD.encode(groups).into());
        spellings.push(URL_SAFE_NO_PAD.encode(groups).into());
    }
    spellings.push(raw);
    spellings
}
