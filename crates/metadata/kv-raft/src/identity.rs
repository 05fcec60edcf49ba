//! Who a replica is: `replica.json` in its directory, and the lock beside it.
//!
//! The file is written when all else of a new replica is made, and never changed: what is there without one is of an
//! attempt that ended, and nobody has heard of it. A replica whose identity is there and whose log, vote or records are
//! not has lost what it promised: it must not vote again under that identity, so its directory is set aside
//! ([`set_aside`]) and a fresh incarnation begins with nothing.
//!
//! `peers.json` beside it is what this replica knows of the others: up to which committed entry each one has
//! acknowledged. No replica that is what it was can have a shorter log than that, so a directory that was replaced
//! by an old copy of itself is found out before it is asked for anything.
//!
//! A replica of another history ([`HistoryId`]) is refused, for its log looks like one of this cluster's and is not:
//! it is what was there before the metadata was restored, or before one replica was made the only one that counts.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use runtime::disk::{Disk, Lock};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;
use types::{DriveId, UnixMillis};

use super::ids::{HistoryId, ReplicaId};
use super::options::Place;

const VERSION: u32 = 1;
/// Longest identity file that is read.
const MAX_BYTES: u64 = 1 << 20;
const IDENTITY: &str = "replica.json";
const PEERS: &str = "peers.json";
const LOCK: &str = "lock";

/// A replica's identity, as it stands in its directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster that it belongs to.
    pub cluster: String,
    /// Its drive and incarnation.
    pub id: ReplicaId,
    /// The history that it is part of.
    pub history: HistoryId,
    /// When it was made, by its maker's clock.
    pub created_at: UnixMillis,
}

/// The stored form.
#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    cluster: String,
    drive: String,
    incarnation: String,
    history: String,
    created_at_ms: u64,
}

/// Why a directory is not opened as the replica that it should hold. Nothing in it was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the message of each says it")]
pub enum Refusal {
    OtherCluster { dir: PathBuf, found: String, wanted: String },
    Newer { dir: PathBuf, version: u32 },
    OtherDrive { dir: PathBuf, found: DriveId, wanted: DriveId },
    OtherHistory { dir: PathBuf, id: ReplicaId, found: HistoryId, wanted: HistoryId },
    Older { dir: PathBuf, found: Option<u64>, known: u64 },
    InUse { dir: PathBuf },
    Unreadable { dir: PathBuf, why: String },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster { dir, found, wanted } => write!(
                f,
                "{} holds a metadata replica of cluster {found:?}, and this is {wanted:?}: it was left as it is; give \
                 the drive of this cluster, or move that directory away",
                dir.display()
            ),
            Self::Newer { dir, version } => write!(
                f,
                "{} holds a metadata replica of format {version}, and this program knows only {VERSION}: use a newer \
                 program",
                dir.display()
            ),
            Self::OtherDrive { dir, found, wanted } => write!(
                f,
                "{} holds the metadata replica of drive {found}, and the drive is {wanted}: directories were mixed \
                 up; put them back as they were",
                dir.display()
            ),
            Self::OtherHistory { dir, found, wanted, .. } => write!(
                f,
                "{} holds a metadata replica of another history ({found}) than the one in use ({wanted}): of before the \
                 metadata was restored or begun again from one replica, or of a copy of this cluster. It is not merged, \
                 and was left as it is; move that directory away",
                dir.display()
            ),
            Self::Older { dir, found, known } => write!(
                f,
                "{} holds an old copy of its metadata replica: its log ends with entry {}, and the others know that \
                 it had {known}; it must not vote again",
                dir.display(),
                found.map_or("none".to_owned(), |index| index.to_string()),
            ),
            Self::InUse { dir } => {
                write!(
                    f,
                    "{} is in use by another process. Only one process may have it open: stop that one first",
                    dir.display()
                )
            }
            Self::Unreadable { dir, why } => {
                write!(f, "the metadata replica in {} cannot be read: {why}", dir.display())
            }
        }
    }
}

/// What a directory holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// No replica.
    Nothing,
    /// A replica of this identity.
    Replica(Identity),
    /// Something that is not opened.
    Refused(Refusal),
}

/// Reads the identity in a directory; changes nothing and takes no lock.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Found {
    let unreadable = |why: String| Found::Refused(Refusal::Unreadable { dir: dir.to_owned(), why });
    let bytes = match read_file(disk, &dir.join(IDENTITY)) {
        Ok(Some(bytes)) => bytes,
        Ok(None) => return Found::Nothing,
        Err(error) => return unreadable(error.to_string()),
    };
    #[derive(Deserialize)]
    struct Version {
        v: u32,
    }
    match serde_json::from_slice(&bytes) {
        Ok(Version { v: VERSION }) => {}
        Ok(Version { v }) => {
            return Found::Refused(Refusal::Newer { dir: dir.to_owned(), version: v });
        }
        Err(error) => return unreadable(format!("{IDENTITY} does not parse: {error}")),
    }
    match serde_json::from_slice::<Stored>(&bytes).map(parse) {
        Ok(Some(identity)) => Found::Replica(identity),
        Ok(None) => unreadable(format!("{IDENTITY} does not hold ids")),
        Err(error) => unreadable(format!("{IDENTITY} does not parse: {error}")),
    }
}

fn parse(stored: Stored) -> Option<Identity> {
    let drive = stored.drive.parse().ok()?;
    let incarnation = u64::from_str_radix(&stored.incarnation, 16).ok().filter(|n| *n != 0)?;
    Some(Identity {
        cluster: stored.cluster,
        id: ReplicaId { drive, incarnation },
        history: stored.history.parse().ok()?,
        created_at: UnixMillis(stored.created_at_ms),
    })
}

/// As [`read`], and refuses what does not belong at this place. Without a history any will do.
pub(super) fn read_at(place: &Place, cluster: &str, history: Option<HistoryId>) -> Found {
    let found = read(&*place.disk, &place.dir);
    let Found::Replica(identity) = &found else { return found };
    if identity.cluster != cluster {
        return Found::Refused(Refusal::OtherCluster {
            dir: place.dir.clone(),
            found: identity.cluster.clone(),
            wanted: cluster.to_owned(),
        });
    }
    if identity.id.drive != place.drive {
        return Found::Refused(Refusal::OtherDrive {
            dir: place.dir.clone(),
            found: identity.id.drive,
            wanted: place.drive,
        });
    }
    if let Some(wanted) = history.filter(|wanted| *wanted != identity.history) {
        return Found::Refused(Refusal::OtherHistory {
            dir: place.dir.clone(),
            id: identity.id,
            found: identity.history,
            wanted,
        });
    }
    found
}

/// Writes an identity, in place of a former one if there is one.
pub(super) fn write(disk: &dyn Disk, dir: &Path, identity: &Identity) -> io::Result<()> {
    let stored = Stored {
        v: VERSION,
        cluster: identity.cluster.clone(),
        drive: identity.id.drive.to_string(),
        incarnation: format!("{:016x}", identity.id.incarnation),
        history: identity.history.to_string(),
        created_at_ms: identity.created_at.0,
    };
    disk.create_dir_all(dir)?;
    write_file(disk, dir, IDENTITY, &serde_json::to_vec_pretty(&stored).map_err(io::Error::other)?)
}

/// The file that is locked in a replica's directory.
pub(super) fn lock_path(dir: &Path) -> PathBuf {
    dir.join(LOCK)
}

/// Takes the lock of a replica's directory, which is made if need be.
pub(super) fn lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Lock>, Refusal> {
    disk.create_dir_all(dir).map_err(|error| unreadable(dir, &error))?;
    lock_existing(disk, dir)
}

/// Takes the lock of a directory that must be there, so that nothing is created in an empty mount point.
pub(super) fn lock_existing(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Lock>, Refusal> {
    disk.lock(&lock_path(dir)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Refusal::InUse { dir: dir.to_owned() },
        _ => unreadable(dir, &error),
    })
}

fn unreadable(dir: &Path, error: &io::Error) -> Refusal {
    Refusal::Unreadable { dir: dir.to_owned(), why: error.to_string() }
}

/// What a replica knows of the others: the last committed entry that each has acknowledged, by index.
pub(super) type Peers = BTreeMap<ReplicaId, u64>;

#[derive(Serialize, Deserialize)]
struct StoredPeers {
    v: u32,
    acknowledged: BTreeMap<String, u64>,
    /// The xxh3-64 of a line `ID=INDEX` for each, in hexadecimal: a wrong digit would condemn a replica.
    sum: String,
}

fn sum(acknowledged: &BTreeMap<String, u64>) -> String {
    let lines: String = acknowledged.iter().map(|(id, index)| format!("{id}={index}\n")).collect();
    format!("{:016x}", XxHash3_64::oneshot(lines.as_bytes()))
}

/// Reads what this replica knew of the others; nothing when that is not there, does not parse or was changed, for it
/// is only ever more than needed.
pub(super) fn read_peers(disk: &dyn Disk, dir: &Path) -> Peers {
    let Ok(Some(bytes)) = read_file(disk, &dir.join(PEERS)) else { return Peers::new() };
    let Ok(stored) = serde_json::from_slice::<StoredPeers>(&bytes) else { return Peers::new() };
    if stored.sum != sum(&stored.acknowledged) {
        return Peers::new();
    }
    let parse = |(name, index): (String, u64)| Some((parse_id(&name)?, index));
    stored.acknowledged.into_iter().filter_map(parse).collect()
}

fn parse_id(name: &str) -> Option<ReplicaId> {
    let (drive, incarnation) = name.split_once('.')?;
    let incarnation = u64::from_str_radix(incarnation, 16).ok()?;
    Some(ReplicaId { drive: drive.parse().ok()?, incarnation })
}

/// Writes what this replica knows of the others.
pub(super) fn write_peers(disk: &dyn Disk, dir: &Path, peers: &Peers) -> io::Result<()> {
    let acknowledged = peers.iter().map(|(id, index)| (id.to_string(), *index)).collect();
    let stored = StoredPeers { v: VERSION, sum: sum(&acknowledged), acknowledged };
    write_file(disk, dir, PEERS, &serde_json::to_vec_pretty(&stored).map_err(io::Error::other)?)
}

/// Moves all that a replica's directory holds to a directory beside it whose name says so, the identity last, so
/// that an interrupted move is found and goes on. Returns where it went. The lock stays.
pub(super) fn set_aside(disk: &dyn Disk, dir: &Path, id: ReplicaId) -> io::Result<PathBuf> {
    let aside = aside_dir(dir, id.incarnation);
    disk.create_dir_all(&aside)?;
    for entry in disk.list(dir)? {
        if entry.name != LOCK && entry.name != IDENTITY {
            move_tree(disk, &dir.join(&entry.name), &aside.join(&entry.name), entry.is_dir)?;
        }
    }
    disk.sync_dir(&aside)?;
    if disk.exists(&dir.join(IDENTITY))? {
        disk.rename(&dir.join(IDENTITY), &aside.join(IDENTITY))?;
    }
    disk.sync_dir(&aside)?;
    disk.sync_dir(dir)?;
    Ok(aside)
}

/// Where the directory of a lost replica goes.
pub(super) fn aside_dir(dir: &Path, incarnation: u64) -> PathBuf {
    dir.with_file_name(format!("{}{incarnation:016x}", aside_prefix(dir)))
}

fn aside_prefix(dir: &Path) -> String {
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or("replica");
    format!("{name}.lost-")
}

/// Incarnations that were set aside from a place, as far as that can be told.
pub(super) fn set_aside_from(place: &Place) -> Vec<u64> {
    let prefix = aside_prefix(&place.dir);
    let beside = place.dir.parent().and_then(|parent| place.disk.list(parent).ok());
    let incarnation = |name: &str| u64::from_str_radix(name.strip_prefix(&prefix)?, 16).ok();
    beside.into_iter().flatten().filter_map(|entry| incarnation(&entry.name)).collect()
}

/// Moves a tree file by file: not every disk renames directories.
fn move_tree(disk: &dyn Disk, from: &Path, to: &Path, is_dir: bool) -> io::Result<()> {
    if !is_dir {
        return disk.rename(from, to);
    }
    disk.create_dir_all(to)?;
    for entry in disk.list(from)? {
        move_tree(disk, &from.join(&entry.name), &to.join(&entry.name), entry.is_dir)?;
    }
    disk.sync_dir(to)?;
    disk.remove_dir(from)
}

/// The whole of a small file; `None` when there is none.
pub(super) fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, false) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let len = file.len()?;
    if len > MAX_BYTES {
        return Err(io::Error::other(format!("{} is {len} bytes long", path.display())));
    }
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(Some(bytes))
}

/// Puts a small file in place of an older one at once and durably.
pub(super) fn write_file(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let (path, unfinished) = (dir.join(name), dir.join(format!("{name}.new")));
    match disk.remove(&unfinished) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.create(&unfinished)?;
    file.write_at(&[io::IoSlice::new(bytes)], 0)?;
    file.sync()?;
    drop(file);
    disk.rename(&unfinished, &path)?;
    disk.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use runtime::disk::SimDisk;
    use types::NodeId;

    use super::*;

    fn identity(cluster: &str, drive: u64) -> Identity {
        Identity {
            cluster: cluster.to_owned(),
            id: ReplicaId { drive: DriveId::new(drive), incarnation: 0xab },
            history: history(0xcd),
            created_at: UnixMillis(7),
        }
    }

    fn history(number: u64) -> HistoryId {
        format!("{number:016x}").parse().expect("is one")
    }

    fn place(disk: &SimDisk, drive: u64) -> Place {
        Place {
            drive: DriveId::new(drive),
            node: NodeId::new(1),
            dir: PathBuf::from("/m/replica"),
            disk: Arc::new(disk.clone()),
        }
    }

    #[test]
    fn the_stored_form_is_golden() {
        let disk = SimDisk::new(1 << 20, 1);
        let dir = Path::new("/m/replica");
        write(&disk, dir, &identity("c", 3)).expect("writes");
        disk.crash(2);
        let bytes = read_file(&disk, &dir.join(IDENTITY)).expect("reads").expect("is there");
        let golden = "{\n  \"v\": 1,\n  \"cluster\": \"c\",\n  \"drive\": \"0000000000000003\",\n  \
                      \"incarnation\": \"00000000000000ab\",\n  \"history\": \"00000000000000cd\",\n  \
                      \"created_at_ms\": 7\n}";
        assert_eq!(String::from_utf8(bytes).expect("text"), golden);
        assert_eq!(read(&disk, dir), Found::Replica(identity("c", 3)));
    }

    #[test]
    fn what_does_not_belong_there_is_refused_by_name() {
        let disk = SimDisk::new(1 << 20, 1);
        let at = place(&disk, 3);
        assert_eq!(read_at(&at, "c", None), Found::Nothing);
        write(&disk, &at.dir, &identity("c", 3)).expect("writes");
        assert!(matches!(read_at(&at, "c", None), Found::Replica(_)));
        assert!(matches!(read_at(&at, "c", Some(history(0xcd))), Found::Replica(_)));
        let says = |found: Found, part: &str| match found {
            Found::Refused(refusal) => {
                let text = refusal.to_string();
                assert!(text.contains(part) && !text.contains('\n'), "{text}");
            }
            other => panic!("{other:?}"),
        };
        says(read_at(&at, "c", Some(history(1))), "another history (00000000000000cd) than");
        says(read_at(&at, "d", None), "of cluster \"c\", and this is \"d\"");
        says(read_at(&place(&disk, 4), "c", None), "of drive 0000000000000003, and the drive is");
        write_file(&disk, &at.dir, IDENTITY, br#"{"v":2,"what":"ever"}"#).expect("writes");
        says(read_at(&at, "c", None), "format 2, and this program knows only 1");
        write_file(&disk, &at.dir, IDENTITY, b"\0\0").expect("writes");
        says(read_at(&at, "c", None), "does not parse");
        let held = lock(&disk, &at.dir).expect("locks");
        says(lock(&disk, &at.dir).map(|_| Found::Nothing).unwrap_or_else(Found::Refused), "in use");
        drop(held);
    }

    #[test]
    fn what_is_known_of_the_others_comes_back() {
        let disk = SimDisk::new(1 << 20, 1);
        let dir = Path::new("/m/replica");
        disk.create_dir_all(dir).expect("makes");
        assert!(read_peers(&disk, dir).is_empty());
        let peers = Peers::from([(identity("c", 3).id, 17), (identity("c", 4).id, 0)]);
        write_peers(&disk, dir, &peers).expect("writes");
        disk.crash(3);
        assert_eq!(read_peers(&disk, dir), peers);
        let bytes = read_file(&disk, &dir.join(PEERS)).expect("reads").expect("is there");
        let at = bytes.windows(2).position(|two| two == b"17").expect("is in it") as u64;
        assert!(disk.corrupt(&dir.join(PEERS), at, 0x02));
        assert!(read_peers(&disk, dir).is_empty(), "37 would condemn a whole replica");
    }

    #[test]
    fn a_move_to_the_side_that_was_interrupted_goes_on() {
        for calls in 0.. {
            let disk = SimDisk::new(1 << 20, 1);
            let dir = Path::new("/m/replica");
            let mine = identity("c", 3);
            write(&disk, dir, &mine).expect("writes");
            disk.create_dir_all(&dir.join("log/deep")).expect("makes");
            write_file(&disk, &dir.join("log/deep"), "a", b"1").expect("writes");
            write_file(&disk, &dir.join("log"), "b", b"2").expect("writes");
            let fault = runtime::disk::Fault {
                call: None,
                after: calls,
                error: io::ErrorKind::Other,
                forever: true,
            };
            disk.inject(fault);
            let finished = set_aside(&disk, dir, mine.id).is_ok();
            disk.heal();
            let aside = set_aside(&disk, dir, mine.id).expect("goes on");
            assert_eq!(read(&disk, dir), Found::Nothing);
            assert_eq!(read(&disk, &aside), Found::Replica(mine));
            for (path, bytes) in [("log/deep/a", b"1"), ("log/b", b"2")] {
                let found = read_file(&disk, &aside.join(path)).expect("reads");
                assert_eq!(found.as_deref(), Some(&bytes[..]), "{path} after {calls} calls");
            }
            assert!(disk.list(dir).expect("lists").is_empty());
            if finished {
                return;
            }
        }
    }
}
