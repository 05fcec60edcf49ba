//! A store at rest: every record against every other, and blobs' records against the copies on the drives.
//!
//! [`check`] reads one snapshot in the order of keys and looks up what a record depends on, so that memory does not
//! grow with the number of objects: 35 bytes for each copy on a drive ([`Copies`]), some fifty for each garbage
//! record of one bucket and each upload in progress, some hundred for each bucket. What the copies are like comes
//! from outside: from `shards::check`, which read every frame, or from drives that are open. Nothing is changed
//! here, and nothing repaired.

mod blobs;
mod buckets;
mod control;
mod copies;
mod keys;
mod margin;
mod objects;
mod owners;
mod parts;
mod problem;
mod sharing;
mod snapshots;
mod usage;
mod versions;

use std::collections::{BTreeMap, HashMap, HashSet};

use kv::transfer::is_mark;
use kv::{Cursor, Entry, Key, KvError, Reader, SessionInfo};
use object_records::garbage::{self, Candidate};
use object_records::manifest::Manifest;
use object_records::{Kind, Record, TABLES_FROM, kind_range};
use types::{BucketId, DriveId, SessionId, StorageClass, Token, UploadId, VersionId};

pub use copies::{Copies, Harm, Unnamed};
pub use problem::{Lost, Problem, ProblemKind, Subject};
pub use types::Severity;

use buckets::BucketTally;
use versions::VersionChain;

/// What there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Buckets.
    pub buckets: u64,
    /// Current objects.
    pub objects: u64,
    /// Their lengths in bytes.
    pub object_bytes: u64,
    /// Noncurrent objects.
    pub noncurrent: u64,
    /// Their lengths in bytes.
    pub noncurrent_bytes: u64,
    /// Delete markers, current and noncurrent.
    pub markers: u64,
    /// Blob records.
    pub blobs: u64,
    /// Of them, those with an object or part that needs them and fewer shards than their geometry has, on drives
    /// or by their record.
    pub degraded_blobs: u64,
    /// References.
    pub references: u64,
    /// Uploads in progress.
    pub uploads: u64,
    /// Parts.
    pub parts: u64,
    /// Manifests.
    pub manifests: u64,
    /// Garbage records: work that waits.
    pub garbage: u64,
    /// Repair tasks: work that waits.
    pub repair_tasks: u64,
    /// Holds on collection.
    pub holds: u64,
    /// Live copies on the drives.
    pub shards: u64,
    /// Of them, those that only a garbage record names.
    pub garbage_shards: u64,
    /// Of them, those that no record names.
    pub orphan_shards: u64,
    /// Of the orphans, those whose writer session is not known: they are kept.
    pub kept_orphan_shards: u64,
    /// Bytes of frames of live copies that a record names.
    pub bytes_named: u64,
    /// Bytes of frames of live copies that no record names.
    pub bytes_unnamed: u64,
    /// Objects, current and noncurrent, of which bytes are lost.
    pub lost_objects: u64,
}

/// Checks all records of a snapshot, and with `copies` those against the drives. `report` is called for each
/// problem.
///
/// # Errors
/// When the store cannot be read to its end; problems found until then have been reported.
pub async fn check(
    reader: &dyn Reader,
    sessions: &[SessionInfo],
    mut copies: Option<&mut Copies>,
    report: &mut (dyn FnMut(Problem) + Send),
) -> Result<Counts, KvError> {
    if let Some(copies) = &mut copies {
        copies.sort();
    }
    let mut checker = Checker {
        reader,
        copies,
        report,
        counts: Counts::default(),
        buckets: BTreeMap::new(),
        names: HashMap::new(),
        away: BTreeMap::new(),
        lost: HashSet::new(),
        unknown: BTreeMap::new(),
    };
    checker.control().await?;
    checker.data().await?;
    let known = known_writers(reader, sessions, checker.copies.as_deref()).await?;
    checker.finish(known);
    Ok(checker.counts)
}

/// The listed sessions, and the forgotten ones among the writers of unnamed copies.
async fn known_writers(
    reader: &dyn Reader,
    sessions: &[SessionInfo],
    copies: Option<&Copies>,
) -> Result<HashSet<SessionId>, KvError> {
    let mut known: HashSet<SessionId> = sessions.iter().map(|session| session.id).collect();
    let Some(copies) = copies else { return Ok(known) };
    let writers: HashSet<SessionId> = copies.unnamed().map(|it| it.id.blob.session).collect();
    for writer in writers {
        if !known.contains(&writer) && reader.get(&kv::forgotten::mark(writer)?).await?.is_some() {
            known.insert(writer);
        }
    }
    Ok(known)
}

/// A check under way.
struct Checker<'a> {
    reader: &'a dyn Reader,
    copies: Option<&'a mut Copies>,
    report: &'a mut (dyn FnMut(Problem) + Send),
    counts: Counts,
    buckets: BTreeMap<BucketId, BucketTally>,
    /// Names from the directory.
    names: HashMap<BucketId, String>,
    /// Copies that are named on drives that could not be looked at.
    away: BTreeMap<DriveId, u64>,
    /// Versions of which bytes are lost.
    lost: HashSet<VersionId>,
    /// Records of unknown kinds.
    unknown: BTreeMap<u8, u64>,
}

/// What is kept while the records of one token are visited.
struct Around<'a> {
    token: Token,
    /// What is filed.
    garbage: HashSet<Candidate>,
    uploads: HashMap<UploadId, Subject>,
    /// The bucket and the class of each upload whose parts are counted.
    counted: HashMap<UploadId, (BucketId, StorageClass)>,
    /// References to blobs, and to part sets, each visited in step with those.
    references: [Cursor<'a>; 2],
    /// The manifest that was looked up last.
    manifest: Option<(UploadId, Option<Manifest>)>,
    chain: Option<VersionChain>,
}

/// The outcome of a look-up.
enum Found<R> {
    Absent,
    /// It does not decode, which is reported where it is visited.
    Bad,
    Good(R),
}

impl<'a> Checker<'a> {
    fn problem(&mut self, kind: ProblemKind, object: Option<Subject>, message: impl Into<String>) {
        (self.report)(Problem::new(kind, message).of(object));
    }

    async fn get<R: Record>(&self, key: &Key) -> Result<Found<R>, KvError> {
        Ok(match self.reader.get(key).await?.map(|found| R::decode(&found.value)) {
            None => Found::Absent,
            Some(Err(_)) => Found::Bad,
            Some(Ok(record)) => Found::Good(record),
        })
    }

    /// The bucket's name, or its id if the directory does not have it.
    fn bucket_name(&self, bucket: BucketId) -> String {
        self.names.get(&bucket).cloned().unwrap_or_else(|| bucket.to_string())
    }

    fn subject(&self, bucket: BucketId, key: &str) -> Subject {
        Subject { bucket: self.bucket_name(bucket), key: key.to_owned(), version: None }
    }

    /// All records under tokens.
    async fn data(&mut self) -> Result<(), KvError> {
        let Some(range) = keys::all() else { return Ok(()) };
        let mut all = Cursor::new(self.reader, range);
        let mut around: Option<Around<'a>> = None;
        while let Some(entry) = all.next().await? {
            let key = entry.key.as_bytes();
            let token = key.get(1..1 + Token::LEN).and_then(|token| token.try_into().ok());
            let (Some(token), Some(&byte)) = (token, key.get(1 + Token::LEN)) else {
                if is_mark(&entry.key) {
                    continue;
                }
                self.key_problem(&entry);
                continue;
            };
            let token = Token(u32::from_be_bytes(token));
            let mut here = match around.take() {
                Some(here) if here.token == token => here,
                _ => self.enter(token).await?,
            };
            match Kind::from_byte(byte) {
                Some(kind) => self.record(kind, &entry, &mut here).await?,
                // Those of tables are not looked at here.
                None if byte >= TABLES_FROM => {}
                None => *self.unknown.entry(byte).or_default() += 1,
            }
            around = Some(here);
        }
        Ok(())
    }

    async fn enter(&self, token: Token) -> Result<Around<'a>, KvError> {
        let mut garbage = HashSet::new();
        let mut filed = Cursor::new(self.reader, kind_range(token, Kind::Garbage));
        while let Some(entry) = filed.next().await? {
            let key = garbage::parse_key(entry.key.as_bytes());
            garbage.extend(key.map(|(_, candidate)| candidate));
        }
        let references =
            [0, 1].map(|what| Cursor::new(self.reader, keys::references_to(token, what)));
        let (uploads, manifest) = (HashMap::new(), None);
        Ok(Around {
            token,
            garbage,
            uploads,
            counted: HashMap::new(),
            references,
            manifest,
            chain: None,
        })
    }

    async fn record(
        &mut self,
        kind: Kind,
        entry: &Entry,
        here: &mut Around<'a>,
    ) -> Result<(), KvError> {
        match kind {
            Kind::Bucket => self.bucket(entry, here.token).await?,
            Kind::Counter => self.counter(entry, here.token),
            Kind::Setting => self.setting(entry, here.token),
            Kind::Current => self.current(entry, here).await?,
            Kind::CurrentBody => self.current_body(entry).await?,
            Kind::Noncurrent => self.noncurrent(entry, here).await?,
            Kind::Marker => self.marker(entry, here).await?,
            Kind::VersionBody => self.version_body(entry).await?,
            Kind::Name => self.version_name(entry, here).await?,
            Kind::FormerHead => self.former_head(entry, here).await?,
            Kind::Kept => self.kept(entry, here).await?,
            Kind::Upload => self.upload(entry, here).await?,
            Kind::Pulse => self.pulse(entry, here),
            Kind::Part => self.part(entry, here).await?,
            Kind::PartBody => self.part_body(entry, here).await?,
            Kind::Manifest => self.manifest(entry, here).await?,
            Kind::Blob => self.blob(entry, here).await?,
            Kind::Reference => self.reference(entry, here).await?,
            Kind::Garbage => self.garbage(entry),
            Kind::Repair => self.repair(entry),
            // No other record depends on these, and they outlive their bucket.
            Kind::Feed | Kind::Queue => {}
        }
        Ok(())
    }

    fn key_problem(&mut self, entry: &Entry) {
        let key = entry.key.as_bytes().escape_ascii();
        let message = format!("The key {key} is that of no record in this place.");
        self.problem(ProblemKind::Key, None, message);
    }

    fn undecodable(&mut self, what: &str, object: Option<Subject>, entry: &Entry) {
        let key = entry.key.as_bytes().escape_ascii();
        let message = format!(
            "The {what} record {key} does not decode: it is damaged, or of a newer version than this program."
        );
        self.problem(ProblemKind::Undecodable, object, message);
    }

    /// What can be said only at the end.
    fn finish(&mut self, sessions: HashSet<SessionId>) {
        for (byte, count) in std::mem::take(&mut self.unknown) {
            let message = format!(
                "{count} records are of kind {byte:#04x}, which this program does not know; they were not checked."
            );
            self.problem(ProblemKind::UnknownRecord, None, message);
        }
        self.compare_counters();
        for (drive, count) in std::mem::take(&mut self.away) {
            let message = format!(
                "Drive {drive} could not be looked at. Records name {count} copies on it, which were not checked."
            );
            let problem = Problem::new(ProblemKind::DriveMissing, message);
            (self.report)(Problem { drive: Some(drive), ..problem });
        }
        self.counts.lost_objects = self.lost.len() as u64;
        let Some(copies) = &self.copies else { return };
        self.counts.shards = copies.live();
        self.counts.bytes_named = copies.named_bytes();
        for unnamed in copies.unnamed() {
            self.counts.orphan_shards += 1;
            self.counts.bytes_unnamed += unnamed.bytes;
            let is_kept = !sessions.contains(&unnamed.id.blob.session);
            self.counts.kept_orphan_shards += u64::from(is_kept);
        }
    }
}
