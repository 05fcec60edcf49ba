//! `drive.json`: who a drive is, and whether it may lack shards. A directory that has this file counts as the drive.

use std::io;
use std::path::{Path, PathBuf};

use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId, RefillId};

use crate::OpenError;

/// The version of the drive's layout that this code writes, and the newest that it reads.
pub const DRIVE_VERSION: u32 = 1;

/// Longer is not a drive's identity.
const MAX_BYTES: u64 = 64 * 1024;

/// Who a drive is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Version of the drive's layout: [`DRIVE_VERSION`].
    pub v: u32,
    /// The cluster that it belongs to: a random 128-bit number in hex.
    pub cluster: String,
    /// The drive's own id.
    pub drive: DriveId,
    /// The node that first used it. The layout says which node has it now.
    pub node: NodeId,
    /// When it was first used, in milliseconds since 1970-01-01 UTC.
    pub created_at_ms: u64,
}

/// What else `drive.json` says. Releases that do not know the field ignore it.
#[derive(Default, Serialize, Deserialize)]
struct Lacking {
    /// Set while the drive lacks shards that records name on it, because it was lost and made again empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refill: Option<RefillId>,
}

/// Both, as they are written.
#[derive(Serialize)]
struct DriveFile<'a> {
    #[serde(flatten)]
    identity: &'a Identity,
    #[serde(flatten)]
    lacking: Lacking,
}

/// Where the identity of the drive at `dir` is.
pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join("drive.json")
}

/// Reads the identity; `None` when the directory has none (or is not there): it was never formatted.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Identity>, OpenError> {
    let bytes = read_bytes(disk, dir)?;
    bytes.map(|bytes| decode(&bytes, &path(dir))).transpose()
}

/// Reads the identity, and the refill that the drive waits for; `None` as for [`read`].
pub(crate) fn read_with_refill(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Option<(Identity, Option<RefillId>)>, OpenError> {
    let Some(bytes) = read_bytes(disk, dir)? else { return Ok(None) };
    let path = path(dir);
    let identity = decode(&bytes, &path)?;
    let lacking: Lacking =
        serde_json::from_slice(&bytes).map_err(|_| OpenError::Damaged { path })?;
    Ok(Some((identity, lacking.refill)))
}

fn read_bytes(disk: &dyn Disk, dir: &Path) -> Result<Option<Vec<u8>>, OpenError> {
    let path = path(dir);
    let file = match disk.open(&path, false) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(OpenError::io("open", &path, &error)),
    };
    let len = file.len().map_err(|e| OpenError::io("measure", &path, &e))?;
    if len > MAX_BYTES {
        return Err(OpenError::Damaged { path });
    }
    file.read_vec(len as usize, 0, true).map(Some).map_err(|e| OpenError::io("read", &path, &e))
}

/// The identity in `bytes`, which came from `path`.
pub(crate) fn decode(bytes: &[u8], path: &Path) -> Result<Identity, OpenError> {
    #[derive(Deserialize)]
    struct Version {
        v: u32,
    }
    // The version first: a newer one may have other fields.
    let damaged = |_| OpenError::Damaged { path: path.to_owned() };
    let version: Version = serde_json::from_slice(bytes).map_err(damaged)?;
    if version.v > DRIVE_VERSION {
        return Err(OpenError::Newer { path: path.to_owned(), version: version.v });
    }
    serde_json::from_slice(bytes).map_err(damaged)
}

/// The bytes of `drive.json`.
pub(crate) fn encode(identity: &Identity, refill: Option<RefillId>) -> Vec<u8> {
    let file = DriveFile { identity, lacking: Lacking { refill } };
    let mut bytes = serde_json::to_vec_pretty(&file).unwrap_or_default();
    bytes.push(b'\n');
    bytes
}

/// Writes the identity of a new drive, atomically and durably; refuses when it has one.
pub(crate) fn write(
    disk: &dyn Disk,
    dir: &Path,
    identity: &Identity,
    refill: Option<RefillId>,
) -> Result<(), OpenError> {
    let path = path(dir);
    if disk.exists(&path).map_err(|error| OpenError::io("look for", &path, &error))? {
        return Err(OpenError::AlreadyFormatted { path });
    }
    replace(disk, dir, identity, refill, &|| Ok(true))
}

/// Writes the identity, atomically and durably, over any former one. `is_in_place` tells whether `dir` is still the
/// drive: an identity in the mount point of a disk that has gone would make that directory pass for the drive.
pub(crate) fn replace(
    disk: &dyn Disk,
    dir: &Path,
    identity: &Identity,
    refill: Option<RefillId>,
    is_in_place: &dyn Fn() -> io::Result<bool>,
) -> Result<(), OpenError> {
    let (path, temp) = (path(dir), dir.join("drive.json.tmp"));
    let fail = |call: &'static str, path: &Path| {
        let path = path.to_owned();
        move |error: io::Error| OpenError::io(call, &path, &error)
    };
    let check_in_place = || match is_in_place().map_err(fail("look for", dir))? {
        true => Ok(()),
        false => Err(OpenError::NotFormatted { dir: dir.to_owned() }),
    };
    check_in_place()?;
    match disk.remove(&temp) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(OpenError::io("remove", &temp, &error));
        }
        _ => {}
    }
    let file = disk.create(&temp).map_err(fail("create", &temp))?;
    // The open file stays on its disk. If that vanishes after this check, the rename fails.
    check_in_place().inspect_err(|_| drop(disk.remove(&temp)))?;
    file.write_at(&[io::IoSlice::new(&encode(identity, refill))], 0)
        .map_err(fail("write", &temp))?;
    file.sync().map_err(fail("sync", &temp))?;
    disk.rename(&temp, &path).map_err(fail("rename", &temp))?;
    disk.sync_dir(dir).map_err(fail("sync", dir))
}
