//! Reading a backup: verifying it, and filling an empty store with it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use runtime::disk::{Disk, File};
use runtime::off_the_runtime;
use types::Revision;

use super::backup::SNAPSHOT_LIFE;
use super::digest::{Digester, digest};
use super::format::{Decoder, FRAME_HEAD_LEN, MAGIC, Part};
use super::{Damage, Header, OnProgress, Progress, Summary, TransferError};
use crate::{Event, Key, Kv, SessionInfo};

/// Where the bytes of a backup come from.
trait Source {
    /// The `len` bytes at `offset`, or fewer where the end comes before.
    fn read(&self, len: usize, offset: u64) -> io::Result<Bytes>;
}

impl Source for Bytes {
    fn read(&self, len: usize, offset: u64) -> io::Result<Bytes> {
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(self.len());
        Ok(self.slice(start..start.saturating_add(len).min(self.len())))
    }
}

impl Source for Box<dyn File> {
    fn read(&self, len: usize, offset: u64) -> io::Result<Bytes> {
        let left = usize::try_from(self.len()?.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut buffer = vec![0; len.min(left)];
        self.read_exact_at(&mut buffer, offset)?;
        Ok(buffer.into())
    }
}

/// What can go wrong while a backup is read.
enum Broken {
    Damage(Damage),
    Io(io::Error),
}

impl From<Damage> for Broken {
    fn from(damage: Damage) -> Self {
        Self::Damage(damage)
    }
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Broken {
    fn of(self, path: &Path) -> TransferError {
        let path = path.to_owned();
        match self {
            Self::Damage(damage) => TransferError::Damaged { path, damage },
            Self::Io(source) => TransferError::File { doing: "read", path, source },
        }
    }
}

/// Reads a backup part by part.
struct Parts<S> {
    source: S,
    decoder: Decoder,
    at: u64,
}

impl<S: Source> Parts<S> {
    fn open(source: S) -> Result<Self, Broken> {
        let magic = source.read(MAGIC.len(), 0)?;
        let decoder = Decoder::begin(&magic)?;
        Ok(Self { source, decoder, at: MAGIC.len() as u64 })
    }

    fn next(&mut self) -> Result<Part, Broken> {
        let head = self.source.read(FRAME_HEAD_LEN, self.at)?;
        let head: &[u8; FRAME_HEAD_LEN] =
            (&*head).try_into().map_err(|_| self.decoder.ends_early())?;
        let head = self.decoder.head(head)?;
        let payload = self.source.read(head.len, self.at + FRAME_HEAD_LEN as u64)?;
        if payload.len() < head.len {
            return Err(self.decoder.ends_early().into());
        }
        self.at += (FRAME_HEAD_LEN + head.len) as u64;
        let part = self.decoder.part(head, payload)?;
        if matches!(part, Part::End(_)) && !self.source.read(1, self.at)?.is_empty() {
            return Err(Damage::Longer { at: self.at }.into());
        }
        Ok(part)
    }

    fn read_all(mut self) -> Result<Summary, Broken> {
        loop {
            if let Part::End(summary) = self.next()? {
                return Ok(summary);
            }
        }
    }
}

/// Reads a whole backup and checks all of it. Blocks; one frame is in memory at a time.
///
/// # Errors
/// [`TransferError::Damaged`] says where and what, [`TransferError::File`] that it cannot be read.
pub fn verify_file(disk: &dyn Disk, path: &Path) -> Result<Summary, TransferError> {
    let parts = open(disk, path)?;
    parts.read_all().map_err(|broken| broken.of(path))
}

/// As [`verify_file`], of bytes in memory.
///
/// # Errors
/// What is wrong with them.
pub fn verify_bytes(bytes: &[u8]) -> Result<Summary, Damage> {
    let whole = Parts::open(Bytes::copy_from_slice(bytes)).and_then(Parts::read_all);
    whole.map_err(|broken| match broken {
        Broken::Damage(damage) => damage,
        Broken::Io(_) => Damage::EndsEarly { at: 0 },
    })
}

fn open(disk: &dyn Disk, path: &Path) -> Result<Parts<Box<dyn File>>, TransferError> {
    let file = disk.open(path, false).map_err(|e| Broken::Io(e).of(path))?;
    Parts::open(file).map_err(|broken| broken.of(path))
}

/// Fills `kv`, which was never written, from the backup at `path`, and compares what it then holds with the backup.
/// The file is verified whole before the store is touched. The records of `on_top` are put over those of the backup,
/// together and one revision later, and are there from the store's first moment on.
///
/// # Errors
/// [`TransferError`]; the store is untouched, or refuses to be used and says what to do.
pub async fn restore(
    disk: &dyn Disk,
    path: &Path,
    kv: &dyn Kv,
    on_top: Vec<(Key, Bytes)>,
    on_progress: OnProgress<'_>,
) -> Result<Summary, TransferError> {
    let summary = off_the_runtime(|| verify_file(disk, path))?;
    let revision = summary.header.revision;
    let mut import = kv.import().await?;
    let mut parts = off_the_runtime(|| open(disk, path))?;
    let mut expected = Expected::new(revision, &on_top);
    let mut sessions: Vec<SessionInfo> = Vec::new();
    let mut progress = Progress::default();
    loop {
        let part = off_the_runtime(|| parts.next()).map_err(|broken| broken.of(path))?;
        match part {
            Part::Header(header) if header == summary.header => {}
            Part::End(end) if end == summary => break,
            Part::Header(_) | Part::End(_) => {
                return Err(TransferError::Differs("the file was changed meanwhile".to_owned()));
            }
            Part::Sessions(infos) => sessions.extend(infos),
            Part::Records(entries) => {
                let mut events = Vec::with_capacity(entries.len());
                for entry in entries {
                    progress.records += 1;
                    progress.bytes += (entry.key.as_bytes().len() + entry.value.len()) as u64;
                    expected.add(&entry.key, &entry.value, entry.revision);
                    let (key, revision) = (entry.key, entry.revision);
                    events.push(Event { key, value: Some(entry.value), revision });
                }
                import.apply(events).await?;
                on_progress(progress);
            }
        }
    }
    let (expected, newest) = expected.end();
    let put = |(key, value)| Event { key, value: Some(value), revision: newest };
    import.apply(on_top.into_iter().map(put).collect()).await?;
    import.finish(newest, sessions.clone()).await?;

    let reader = kv.snapshot_for(SNAPSHOT_LIFE).await?;
    let found = digest(&*reader, &mut |_| {}).await?;
    let mut known = kv.sessions().await?;
    known.sort_by_key(|session| session.id);
    if found != expected || reader.revision() != newest || known != sessions {
        let what = format!(
            "{found} at revision {} and {} sessions, instead of {expected} at revision {newest} and {}",
            reader.revision(),
            known.len(),
            sessions.len()
        );
        return Err(TransferError::Differs(what));
    }
    Ok(summary)
}

/// What a restored store must hold: the backup's records with others on top.
struct Expected<'a> {
    on_top: BTreeMap<&'a Key, &'a Bytes>,
    newest: Revision,
    digester: Digester,
}

impl<'a> Expected<'a> {
    fn new(revision: Revision, on_top: &'a [(Key, Bytes)]) -> Self {
        let newest = Revision(revision.0 + u64::from(!on_top.is_empty()));
        let on_top = on_top.iter().map(|(key, value)| (key, value)).collect();
        Self { on_top, newest, digester: Digester::default() }
    }

    fn add(&mut self, key: &Key, value: &[u8], revision: Revision) {
        while let Some(first) = self.on_top.first_entry() {
            if *first.key() > key {
                break;
            }
            let (above, value) = first.remove_entry();
            self.digester.add(above.as_bytes(), value, self.newest);
            if above == key {
                return;
            }
        }
        self.digester.add(key.as_bytes(), value, revision);
    }

    fn end(mut self) -> (super::Digest, Revision) {
        for (key, value) in std::mem::take(&mut self.on_top) {
            self.digester.add(key.as_bytes(), value, self.newest);
        }
        (self.digester.digest(), self.newest)
    }
}

/// The value of one record of a backup that was verified, without a look at what is behind it.
///
/// # Errors
/// As [`verify_file`].
pub fn read_record(
    disk: &dyn Disk,
    path: &Path,
    key: &Key,
) -> Result<Option<Bytes>, TransferError> {
    let mut parts = open(disk, path)?;
    loop {
        match parts.next().map_err(|broken| broken.of(path))? {
            Part::Header(_) => {}
            Part::Sessions(_) | Part::End(_) => return Ok(None),
            Part::Records(entries) => {
                // They are in the order of their keys.
                if let Some(entry) = entries.into_iter().find(|entry| entry.key >= *key) {
                    return Ok((entry.key == *key).then_some(entry.value));
                }
            }
        }
    }
}

/// The records of a verified backup that lie in `range`, which must be small enough for memory.
///
/// # Errors
/// As [`verify_file`].
pub fn read_records(
    disk: &dyn Disk,
    path: &Path,
    range: &crate::KeyRange,
) -> Result<Vec<crate::Entry>, TransferError> {
    let mut parts = open(disk, path)?;
    let mut found = Vec::new();
    loop {
        match parts.next().map_err(|broken| broken.of(path))? {
            Part::Header(_) => {}
            Part::Sessions(_) | Part::End(_) => return Ok(found),
            Part::Records(entries) => {
                // They are in the order of their keys.
                let is_last = entries.last().is_some_and(|entry| entry.key >= *range.end());
                found.extend(entries.into_iter().filter(|entry| range.contains(&entry.key)));
                if is_last {
                    return Ok(found);
                }
            }
        }
    }
}

/// The header of a backup, without a look at the rest.
///
/// # Errors
/// As [`verify_file`].
pub fn read_header(disk: &dyn Disk, path: &Path) -> Result<Header, TransferError> {
    match open(disk, path)?.next().map_err(|broken| broken.of(path))? {
        Part::Header(header) => Ok(header),
        _ => Err(Broken::Damage(Damage::NotABackup).of(path)),
    }
}
