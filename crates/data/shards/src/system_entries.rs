//! Entries that file systems, storage appliances and desktops put into the root of a volume.

const NAMES: [&str; 20] = [
    "lost+found",
    ".snapshot",
    "~snapshot",
    ".snapshots",
    ".snap",
    ".zfs",
    ".etc",
    ".trashcan",
    "@eaDir",
    "#recycle",
    "#snapshot",
    "@Recycle",
    "@Recently-Snapshot",
    ".DS_Store",
    ".fseventsd",
    ".Spotlight-V100",
    ".Trashes",
    ".TemporaryItems",
    "System Volume Information",
    "$RECYCLE.BIN",
];
const PREFIXES: [&str; 2] = [".Trash-", "aquota."];

/// Whether a volume may have an entry of this name and still count as empty.
pub fn is_system_entry(name: &str) -> bool {
    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
