//! A look at which of the library's files are there, before the library opens them.
//!
//! The library takes what it does not find for what was never made: a keyspace without its file `current` is removed,
//! and where that of keyspace 0 is missing, in which the others are listed, all of them are; without `version` all is
//! made anew beside what is there. So as soon as a store holds something, all that says what belongs to it has to be
//! there. It is made before the first batch is written, and is durable then, so that no crash leaves less.
//!
//! The list of a keyspace's tables has a checksum that the library never compares, so that is done here. A flipped bit
//! in the list could bring old records back.
//!
//! Not here: what the other files contain. Of several journals one that is missing is not noticed.

use std::io;
use std::path::Path;

use kv::KvError;
use runtime::disk::Disk;
use twox_hash::XxHash3_128;

use super::journal::{KEYSPACES_DIR, VERSION_FILE};
use super::record::damaged;

/// The library's file that says which tables a keyspace has.
const CURRENT_FILE: &str = "current";
/// Where a keyspace has its tables.
const TABLES_DIR: &str = "tables";
/// The keyspace in which the library lists the others.
const LIST: u64 = 0;

/// How far the making of a store has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Nothing at all is there.
    Absent,
    /// There is no keyspace yet: what is there is left over from a start that was interrupted.
    Begun,
    /// There are keyspaces.
    Made,
}

/// What the journals say.
pub(super) struct Journals {
    /// The highest number; `None` when there is none.
    pub(super) newest: Option<u64>,
    /// Whether one of them holds a whole batch.
    pub(super) have_batches: bool,
}

/// One keyspace's directory.
struct Space {
    number: u64,
    has_current: bool,
    has_tables: bool,
}

/// Looks whether all is there that has to be, in a store that has so many keyspaces when it is made. Changes nothing.
///
/// # Errors
/// [`KvError::Corrupt`] when something is missing, [`KvError::Unavailable`] when the disk fails.
pub(super) fn check(
    disk: &dyn Disk,
    dir: &Path,
    journals: &Journals,
    keyspaces: usize,
) -> Result<Stage, KvError> {
    let failed = |e: io::Error| KvError::Unavailable(format!("cannot look at the store: {e}"));
    let spaces = spaces(disk, &dir.join(KEYSPACES_DIR)).map_err(failed)?;
    let has_version = disk.exists(&dir.join(VERSION_FILE)).map_err(failed)?;
    let begun = has_version || journals.newest.is_some();
    if spaces.is_empty() {
        // Another journal is begun only when there is a table.
        let held_something = journals.have_batches || journals.newest > Some(0);
        return match (begun, held_something) {
            (_, true) => Err(missing(dir, KEYSPACES_DIR)),
            (true, false) => Ok(Stage::Begun),
            (false, false) => Ok(Stage::Absent),
        };
    }
    if !has_version {
        return Err(missing(dir, VERSION_FILE));
    }
    if journals.newest.is_none() {
        return Err(missing(dir, "0.jnl, or whichever its journals are,"));
    }
    let owners = || spaces.iter().filter(|space| space.number != LIST);
    if !journals.have_batches && !owners().any(|space| space.has_tables) {
        return Ok(Stage::Made);
    }
    let unnamed = spaces.iter().find(|space| !space.has_current);
    let unlisted = (!spaces.iter().any(|space| space.number == LIST)).then_some(LIST);
    if let Some(number) = unnamed.map(|space| space.number).or(unlisted) {
        return Err(missing(dir, &format!("{KEYSPACES_DIR}/{number}/{CURRENT_FILE}")));
    }
    let there = owners().count();
    if there < keyspaces {
        let lack =
            format!("{} of its {keyspaces} directories in {KEYSPACES_DIR}", keyspaces - there);
        return Err(missing(dir, &lack));
    }
    for space in &spaces {
        let space = dir.join(KEYSPACES_DIR).join(space.number.to_string());
        if !has_whole_list(disk, &space).map_err(failed)? {
            return Err(damaged(&format!(
                "the list of tables in {} is missing or damaged, so the store is not opened; nothing was changed",
                space.display()
            )));
        }
    }
    Ok(Stage::Made)
}

/// `current` begins with the number of the list, and its XXH3-128. Both are little-endian.
fn has_whole_list(disk: &dyn Disk, space: &Path) -> io::Result<bool> {
    let current = read(disk, &space.join(CURRENT_FILE))?;
    let Some((number, rest)) = current.split_first_chunk() else { return Ok(false) };
    let Some(checksum) = rest.first_chunk() else { return Ok(false) };
    let list = space.join(format!("v{}", u64::from_le_bytes(*number)));
    Ok(disk.exists(&list)?
        && XxHash3_128::oneshot(&read(disk, &list)?) == u128::from_le_bytes(*checksum))
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, false)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

pub(super) fn missing(dir: &Path, what: &str) -> KvError {
    damaged(&format!(
        "the store in {} lacks {what} and is not opened, for the rest would be taken for left over and removed; \
         nothing was changed",
        dir.display()
    ))
}

fn spaces(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<Space>> {
    let mut found = Vec::new();
    if !disk.exists(dir)? {
        return Ok(found);
    }
    for entry in disk.list(dir)? {
        let Ok(number) = entry.name.parse() else { continue };
        let (space, tables) = (dir.join(&entry.name), dir.join(&entry.name).join(TABLES_DIR));
        found.push(Space {
            number,
            has_current: disk.exists(&space.join(CURRENT_FILE))?,
            has_tables: disk.exists(&tables)? && !disk.list(&tables)?.is_empty(),
        });
    }
    Ok(found)
}
