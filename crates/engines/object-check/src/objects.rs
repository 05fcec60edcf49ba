//! The bodies of objects, current and noncurrent.

use bytes::Bytes;
use kv::{Entry, KvError};
use object_records::body::{self, Context};
use object_records::manifest::{CHECKPOINT_PARTS, Manifest};
use object_records::object::{self, Body, Object, PartSet};
use object_records::reference::{self, Owner, Reference, Target};
use object_records::seal::EncryptionInfo;
use object_records::version::{self, VersionNaming};
use object_records::{BlobLocation, Home, Kind, Place, blob, manifest};
use types::{BucketId, VersionId};

use super::{Checker, Found, Lost, Problem, ProblemKind, Subject, keys};

impl Checker<'_> {
    /// Checks the records that hold an object's bytes or point to them.
    pub(super) async fn object(
        &mut self,
        place: Place<'_>,
        record: &Object,
    ) -> Result<(), KvError> {
        let subject = self
            .subject(place.home.bucket(), place.key)
            .with_version(record.lineage, record.version);
        let needs_keys =
            record.seal.as_ref().is_some_and(|seal| seal.encryption != EncryptionInfo::Customer);
        if needs_keys && self.tally(place.home.bucket()).lacks_keys {
            let message = "It is encrypted, and the record of its bucket's keys is not there.";
            self.lost_whole(subject.clone(), record.version, record.len, message.to_owned());
        }
        let owner = Owner::Version(record.version);
        match &record.body {
            Body::Inline => self.inline(record, place, subject).await,
            Body::Blob { home, blob } => {
                let home = Home::of(*home);
                self.referenced(home, Target::Blob(blob.id), owner, &subject).await?;
                self.points_to(home, blob, record.stored_len(), &subject).await
            }
            Body::Parts(set) => {
                let home = Home::of(set.home);
                self.referenced(home, Target::PartSet(set.upload), owner, &subject).await?;
                self.made_of(set, record, subject).await
            }
        }
    }

    /// The bytes beside an object.
    async fn inline(
        &mut self,
        record: &Object,
        place: Place<'_>,
        subject: Subject,
    ) -> Result<(), KvError> {
        if record.len == 0 {
            return Ok(());
        }
        let found = self.reader.get(&place.body_key(record)).await?.map(|found| found.value);
        let context = Context::Version(record.version);
        if let Some(message) = body_problem(found, context, record.stored_len()) {
            self.lost_whole(subject, record.version, record.len, message);
        }
        Ok(())
    }

    /// All of an object is lost.
    pub(super) fn lost_whole(
        &mut self,
        object: Subject,
        version: VersionId,
        len: u64,
        message: String,
    ) {
        self.lost.insert(version);
        let problem = Problem::new(ProblemKind::ObjectLost, message).of(Some(object));
        (self.report)(Problem { lost: vec![Lost { part: None, bytes: 0..len }], ..problem });
    }

    /// That an owner's reference is there.
    pub(super) async fn referenced(
        &mut self,
        home: Home,
        target: Target,
        owner: Owner,
        subject: &Subject,
    ) -> Result<(), KvError> {
        let found = self.get::<Reference>(&reference::key(home, target, owner)).await?;
        if let Found::Absent = found {
            let message = match target {
                Target::Blob(id) => format!("There is no reference to blob {id}, which it needs."),
                Target::PartSet(id) => format!("There is no reference to its part set {id}."),
            };
            self.problem(ProblemKind::ReferenceMissing, Some(subject.clone()), message);
        }
        Ok(())
    }

    /// That the blob's record says the same as the hint.
    async fn points_to(
        &mut self,
        home: Home,
        hint: &BlobLocation,
        len: u64,
        subject: &Subject,
    ) -> Result<(), KvError> {
        let found = self.get::<blob::Blob>(&blob::key(home, hint.id)).await?;
        if let Some((kind, message)) = disagreement(found, hint, len) {
            self.problem(kind, Some(subject.clone()), message);
        }
        Ok(())
    }

    /// That the manifest says the same as the object.
    async fn made_of(
        &mut self,
        set: &PartSet,
        record: &Object,
        subject: Subject,
    ) -> Result<(), KvError> {
        let key = manifest::key(Home::of(set.home), set.upload);
        match self.get::<Manifest>(&key).await? {
            Found::Absent => {
                let message = format!("The manifest of its part set {} is not there.", set.upload);
                self.lost_whole(subject, record.version, record.len, message);
            }
            Found::Good(manifest) if !fits(&manifest, set, record.len) => {
                let message = "It and the manifest of its parts disagree.";
                self.problem(ProblemKind::Manifest, Some(subject), message);
            }
            Found::Good(_) | Found::Bad => {}
        }
        Ok(())
    }

    pub(super) async fn current_body(&mut self, entry: &Entry) -> Result<(), KvError> {
        let Some((bucket, key)) = keys::object_of_body(entry.key.as_bytes()) else {
            self.key_problem(entry);
            return Ok(());
        };
        let owner = self.get::<Object>(&object::key(Home::of(bucket), &key)).await?;
        self.report_if_stray(bucket, &key, owner, false);
        Ok(())
    }

    pub(super) async fn version_body(&mut self, entry: &Entry) -> Result<(), KvError> {
        let Some((bucket, key, id)) = version::parse_key(entry.key.as_bytes(), Kind::VersionBody)
        else {
            self.key_problem(entry);
            return Ok(());
        };
        let owner = self.object_by_id(bucket, &key, id).await?;
        self.report_if_stray(bucket, &key, owner, true);
        Ok(())
    }

    /// Reports an inline body that `owner` does not use. `is_versioned`: the body lies under a version id.
    fn report_if_stray(
        &mut self,
        bucket: BucketId,
        key: &str,
        owner: Found<Object>,
        is_versioned: bool,
    ) {
        let is_used = match owner {
            Found::Absent => false,
            Found::Bad => true,
            Found::Good(object) => {
                object.has_inline_record()
                    && is_versioned == (object.lineage.naming != VersionNaming::Unversioned)
            }
        };
        if !is_used {
            let message =
                "Bytes are stored beside an object that is not there or does not use them.";
            self.problem(ProblemKind::BodyStray, Some(self.subject(bucket, key)), message);
        }
    }
}

/// How the record of a blob contradicts an owner of `len` bytes that points to it.
pub(super) fn disagreement(
    found: Found<blob::Blob>,
    hint: &BlobLocation,
    len: u64,
) -> Option<(ProblemKind, String)> {
    match found {
        Found::Absent => {
            let message = format!("Blob {}, which it points to, has no record.", hint.id);
            Some((ProblemKind::BlobMissing, message))
        }
        Found::Good(truth) => {
            let truth = truth.location;
            let is_same = (truth.id, truth.geometry, truth.matrix, truth.len)
                == (hint.id, hint.geometry, hint.matrix, hint.len);
            let message = || {
                let id = hint.id;
                format!("It and the record of its blob {id} disagree on length or geometry.")
            };
            (!is_same || hint.len != len).then(|| (ProblemKind::BlobDisagrees, message()))
        }
        Found::Bad => None,
    }
}

/// What is wrong with stored bytes that should be `len` bytes of `context`.
pub(super) fn body_problem(found: Option<Bytes>, context: Context, len: u64) -> Option<String> {
    match found.map(|value| body::open(context, &value)) {
        None => Some("The bytes that should be stored beside its record are not there.".to_owned()),
        Some(Err(_)) => Some("The bytes stored beside its record do not verify.".to_owned()),
        Some(Ok(bytes)) if bytes.len() as u64 != len => {
            Some(format!("{} bytes are stored beside its record instead of {len}.", bytes.len()))
        }
        Some(Ok(_)) => None,
    }
}

/// Whether an object of `len` bytes that points to `set` can be made of the manifest's parts.
fn fits(manifest: &Manifest, set: &PartSet, len: u64) -> bool {
    let uniform = set.uniform_len;
    let count = u64::from(set.count);
    let is_uniform = || {
        let step = uniform.saturating_mul(CHECKPOINT_PARTS as u64);
        let offsets = manifest.checkpoints.iter().map(|&(_, offset)| offset);
        let last = u16::try_from(count).unwrap_or(u16::MAX);
        manifest.runs == [(1, last)]
            && offsets.eq((0..manifest.checkpoints.len() as u64).map(|n| n.saturating_mul(step)))
            && len <= uniform.saturating_mul(count)
            && len >= uniform.saturating_mul(count.saturating_sub(1))
    };
    manifest.count == set.count && manifest.len == len && (uniform == 0 || is_uniform())
}
