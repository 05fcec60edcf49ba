//! CopyObject: the copy shares the source's blob or part set, so it writes no bytes, whatever the size. Small bodies,
//! which lie beside their object, are copied. The copy wraps the same data key under its own key. It rewrites the bytes
//! only if exactly one of the two is plaintext, the storage class changes, it joins the parts of a short source, or a theft
//! has exposed the data key. It fails if the source cannot be read, so that no unreadable object replaces a good one.

use std::iter;
use std::ops::Range;
use std::sync::Arc;

use blobs::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue, Hasher};
use bucket_rules::ChangeKind;
use futures::StreamExt as _;
use kv::{Attempt, Guard, ReadFloor};
use object_records::object::{Body, Object};
use object_records::reference::{Target, target_of};
use object_records::version::VersionName;
use object_records::{Place, blob, manifest};
use parking_lot::Mutex;
use tenancy::action::GetObject;
use tenancy::{ObjectCheck, ObjectRef};
use types::{Revision, StorageClass, VersionId, limits};

use crate::bodies::intake::{BodyTarget, Taken};
use crate::bodies::opaque_etag;
use crate::bodies::route::ReadRoute;
use crate::engine::Engine;
use crate::error::{CopyError, Failure, GetError, PutError};
use crate::metadata::commit::{Committer, Verdict};
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::TakenBytes;
use crate::metadata::proof::{self, VersionProof, VersionTarget, WriteProof};
use crate::metadata::read_horizon::OpenRead;
use crate::metadata::versions::{Displaced, StoredObject};
use crate::model::{
    CopyHeaders, CopyRequest, DeclaredDigests, ObjectHeaders, OutputStream, ReadConditions,
    StoredChecksum, WriteResult,
};
use crate::ops::get::inline_bytes;
use crate::ops::multipart::as_body;
use crate::sealing::{self, BodyKey, CustomerKey, EncryptionRequest};
use crate::settings::classes::Chosen;

/// A source, as one look-up found it.
pub(crate) struct Source {
    pub(crate) stored: StoredObject,
    key: Option<BodyKey>,
    began: Revision,
}

impl Source {
    /// Its version, for the reply.
    pub(crate) fn shown_name(&self) -> Option<VersionName> {
        self.stored.shown_name()
    }

    /// The plaintext of `range`; `None` when the source must be read again.
    pub(crate) async fn open(
        &self,
        engine: &Engine,
        range: Range<u64>,
    ) -> Result<Option<OutputStream>, CopyError> {
        let StoredObject { object, beside, .. } = &self.stored;
        let key = self.key.as_ref();
        let opened =
            engine.open_body(object, key, beside.clone(), range, self.began, ReadRoute::direct());
        opened.await.map_err(unreadable)
    }
}

/// A checksum computed over a version's bytes.
struct Computed {
    version: VersionId,
    value: ChecksumValue,
}

/// A version's bytes, written again for the copy.
struct Rewritten {
    version: VersionId,
    taken: Taken,
    key: Option<BodyKey>,
}

/// One CopyObject. A checksum or a rewritten body serves later attempts too, as long as the source keeps its version.
struct CopyJob<'a> {
    from: &'a VersionTarget,
    target: &'a ObjectRef,
    read_check: ObjectCheck,
    request: &'a CopyRequest,
    chosen: Chosen,
    computed: Option<Computed>,
    rewritten: Option<Rewritten>,
    /// Set once the source was read to its end. A version that replaces it meanwhile is too new to have rotted, and
    /// reading each would never end.
    has_read_all: bool,
}

impl Engine {
    /// Copies an object. A copy that shares the bytes of its source keeps the ETag.
    ///
    /// # Errors
    /// [`CopyError`].
    pub async fn copy_object(
        &self,
        source: impl Into<VersionProof<GetObject>>,
        target: impl Into<WriteProof>,
        mut request: CopyRequest,
    ) -> Result<WriteResult, CopyError> {
        let (source, (target, read_check)) =
            (source.into().into_target(), target.into().into_parts());
        self.check_options(&mut request.options, &target.bucket).await?;
        let to = Place::of(&target);
        let chosen = self.choose_class(to.home, request.class.clone()).await?;
        let committer = &Committer::new(self, to.current_key());
        let (from, target, request) = (&source, &target, &request);
        let job = &mut CopyJob {
            from,
            target,
            read_check,
            request,
            chosen,
            computed: None,
            rewritten: None,
            has_read_all: false,
        };
        kv::transact_with(&self.inner.runtime, job, |job| async move {
            Ok(match Box::pin(self.try_copy(job, committer)).await? {
                Some(result) => Attempt::Done(result),
                None => Attempt::Retry(job),
            })
        })
        .await
    }

    /// One attempt; `None` when a record that it read has changed.
    async fn try_copy(
        &self,
        job: &mut CopyJob<'_>,
        committer: &Committer<'_>,
    ) -> Result<Option<WriteResult>, CopyError> {
        let (from, to, request) = (job.from.place(), Place::of(job.target), job.request);
        let (conditions, encryption) = (&request.source_conditions, &request.options.encryption);
        let source = self.find_source(job.from, conditions, request.source_key.as_ref()).await?;
        // It begins at once, because a look-up is too old for that after a wait for a drive.
        let read = target_of(&source.stored.object.body)
            .and_then(|(_, target)| self.inner.reads.open(source.began, target));
        let (stored, key) = (&source.stored, self.read_key(to).await?);
        proof::apply_to_current(&job.read_check, &key)?;
        request.conditions.check(key.etag()).map_err(PutError::from)?;
        // Copying a named version onto its key restores it, unless the bucket never had versions.
        let may_be_idle = !(job.from.is_named() && source.shown_name().is_some())
            && from.current_key() == to.current_key()
            && *encryption == EncryptionRequest::BucketDefault
            && self.has_default_encryption(&key.bucket, stored.object.seal.as_ref()).await?;
        refuse(request, &job.chosen.class, &stored.object, may_be_idle)?;
        let lock = self.lock_for_write(&key.bucket, request.options.lock, true).await?;
        if !self.rewrite(job, &source).await? {
            return Ok(None);
        }
        let Some(displaced) = self.read_displaced(to, key).await? else { return Ok(None) };
        let class = &job.chosen.class;
        let (object, body_key) = match &job.rewritten {
            Some(Rewritten { taken, key, .. }) => {
                let headers = headers_of(&stored.object, request);
                (self.object_of(to, class.clone(), headers, taken), key)
            }
            None => {
                let checksum = self.checksum_of(&source, request, &mut job.computed).await?;
                let Some(checksum) = checksum else { return Ok(None) };
                if !self.check_shards(&source, read, &displaced, &mut job.has_read_all).await? {
                    return Ok(None);
                }
                (self.sharing(&stored.object, request, class, checksum), &source.key)
            }
        };
        let bucket = &displaced.key.bucket;
        let seal = self.seal_for(&job.target.bucket, bucket, encryption, body_key.as_ref()).await?;
        let tags = request.options.tags.as_ref().unwrap_or(&stored.object.tags).clone();
        let mut object = Object { tags, lock, seal, acl: request.options.acl.clone(), ..object };
        let mut ledger = Ledger::new(object.last_modified);
        let source_key = from.object_key(&stored.object, stored.is_head);
        ledger.guard(Guard::Revision(source_key, stored.revision));
        let taken = job.rewritten.as_mut().map(|rewritten| &mut rewritten.taken.bytes);
        let verdict =
            Self::commit_copy(committer, ledger, (to, &displaced), &mut object, stored, taken);
        if !verdict.await?.is_committed() {
            return Ok(None);
        }
        let result = self.result_of(to, &displaced.key.bucket, object).await;
        Ok(Some(WriteResult { source_version: source.shown_name(), ..result }))
    }

    /// Finds the source of a copy. A condition that would answer "not modified" to a reader is a failed precondition here.
    pub(crate) async fn find_source(
        &self,
        from: &VersionTarget,
        conditions: &ReadConditions,
        customer: Option<&CustomerKey>,
    ) -> Result<Source, CopyError> {
        let began = self.inner.reads.begin();
        let stored = self.find_permitted_with_body(from).await.map_err(CopyError::Source)?;
        let key = self.unwrap_key(from.object.bucket.id, stored.object.seal.as_ref(), customer);
        let key = key.await.map_err(unreadable)?;
        conditions.check(stored.object.etag, stored.object.last_modified).map_err(|error| {
            CopyError::Source(match error {
                GetError::NotModified { .. } => GetError::PreconditionFailed,
                other => other,
            })
        })?;
        self.check_readable(&stored.object)?;
        Ok(Source { stored, key, began })
    }

    /// Commits a copy: of the rewritten body in `taken`, or else of the body that it shares with its source.
    async fn commit_copy(
        committer: &Committer<'_>,
        mut ledger: Ledger,
        (to, displaced): (Place<'_>, &Displaced),
        object: &mut Object,
        source: &StoredObject,
        taken: Option<&mut TakenBytes>,
    ) -> Result<Verdict, Failure> {
        if let Some(body) = taken {
            ledger.push(to, displaced, object, body.inline(), ChangeKind::Copy)?;
            return committer.commit_growth(ledger, Some(body)).await;
        }
        guard_target(&mut ledger, object);
        let bytes = match object.body {
            Body::Inline => inline_bytes(&source.object, source.beside.clone())?,
            _ => bytes::Bytes::new(),
        };
        ledger.push(to, displaced, object, &bytes, ChangeKind::Copy)?;
        committer.commit_growth(ledger, None).await
    }

    /// Fills `job.rewritten` exactly if the copy cannot share the source's bytes. `false`: the source must be read again.
    async fn rewrite(&self, job: &mut CopyJob<'_>, source: &Source) -> Result<bool, CopyError> {
        let (object, request) = (&source.stored.object, job.request);
        if object.seal.is_some() {
            // Corrects a stale view of the format, which would store the copy as plaintext.
            self.require_format_2(sealing::FEATURE).await?;
        }
        let encryption = &request.options.encryption;
        let key = self.new_body_key(&job.target.bucket, encryption, ReadFloor::default()).await?;
        // Inline bodies are the same in all classes. Restored bytes stay on their tier for some days only.
        let moves = object.class != job.chosen.class || object.restore.is_some();
        let changes_form = key.is_some() != object.seal.is_some();
        let joins =
            matches!(object.body, Body::Parts(_)) && object.len < request.joined_below_bytes;
        let generation = self.inner.keys.keychain().key_generation();
        let is_exposed = source.key.as_ref().is_some_and(|key| key.is_exposed(generation));
        let needs_bytes =
            changes_form || joins || is_exposed || opaque_etag::copy_needs_md5(object, encryption);
        if !needs_bytes && (!moves || object.body == Body::Inline) {
            job.rewritten = None;
            return Ok(true);
        }
        let is_current = |known: &Rewritten| {
            known.version == object.version && known.key.is_some() == key.is_some()
        };
        if job.rewritten.as_ref().is_some_and(is_current) {
            return Ok(true);
        }
        self.admit_object(job.target, object.len).await?;
        self.probe_seal(&job.target.bucket, &request.options.encryption, key.as_ref()).await?;
        let Some(bytes) = source.open(self, 0..object.len).await? else { return Ok(false) };
        let failed = Arc::new(Mutex::new(None));
        let (body, digests) = (as_body(bytes, failed.clone()), DeclaredDigests::default());
        let algorithm = request.checksum.or_else(|| algorithm_of(object));
        let to = BodyTarget {
            home: Place::of(job.target).home,
            asked: job.chosen.asked,
            key: key.as_ref(),
        };
        let taken = self.take_body(to, object.len, body, digests, algorithm).await;
        if let Some(error) = failed.lock().take() {
            return Err(unreadable(Failure::Read(error)));
        }
        let taken = taken.map_err(PutError::from)?;
        job.rewritten = Some(Rewritten { version: object.version, taken, key });
        Ok(true)
    }

    /// The checksum that the copy will have; `None` when the source must be read again.
    async fn checksum_of(
        &self,
        source: &Source,
        request: &CopyRequest,
        computed: &mut Option<Computed>,
    ) -> Result<Option<Option<StoredChecksum>>, CopyError> {
        let object = &source.stored.object;
        let Some(algorithm) = missing_checksum(request, object) else {
            return Ok(Some(object.checksum.clone()));
        };
        if computed.as_ref().is_none_or(|c| c.version != object.version) {
            let Some(value) = self.compute_checksum(source, algorithm).await? else {
                return Ok(None);
            };
            *computed = Some(Computed { version: object.version, value });
        }
        let stored = |c: &Computed| StoredChecksum {
            value: c.value.clone(),
            kind: ChecksumKind::FullObject,
            parts: None,
        };
        Ok(Some(computed.as_ref().map(stored)))
    }

    /// Reads the source's bytes through a hasher; `None` when the read must begin anew.
    async fn compute_checksum(
        &self,
        source: &Source,
        algorithm: ChecksumAlgorithm,
    ) -> Result<Option<ChecksumValue>, CopyError> {
        let object = &source.stored.object;
        let Some(mut body) = source.open(self, 0..object.len).await? else { return Ok(None) };
        let mut hasher = Hasher::pooled(&self.inner.md5, object.len, false, Some(algorithm));
        while let Some(bytes) = body.next().await {
            hasher.update(bytes.map_err(|error| unreadable(error.into()))?).await;
        }
        let value = hasher.finish().await.checksum;
        Ok(Some(value.ok_or(Failure::Damaged("checksum"))?))
    }

    /// Fails as a read of the source would. It reads all of it only if the copy destroys other bytes, because only a read
    /// finds rot. Otherwise it reads where the drives do not confirm enough shards, which may just have moved.
    /// `false`: the source must be read again.
    async fn check_shards(
        &self,
        source: &Source,
        read: Option<OpenRead>,
        displaced: &Displaced,
        has_read_all: &mut bool,
    ) -> Result<bool, CopyError> {
        let object = &source.stored.object;
        let Some(shared) = target_of(&object.body) else { return Ok(true) };
        let destroys = displaced.destroyed().is_some_and(|it| target_of(&it.body) != Some(shared));
        let pieces = match destroys && !*has_read_all {
            true => iter::once(0..object.len).collect(),
            false => self.unconfirmed_pieces(object).await.map_err(unreadable)?,
        };
        if !pieces.is_empty() && read.is_none() {
            return Ok(false);
        }
        for piece in pieces {
            let body = self.open_shards(object, source.key.as_ref(), piece, ReadRoute::direct());
            let mut body = body.await.map_err(unreadable)?;
            while let Some(bytes) = body.next().await {
                bytes.map_err(|error| unreadable(error.into()))?;
            }
        }
        *has_read_all |= destroys;
        Ok(true)
    }

    /// A copy that shares the bytes of `source`.
    fn sharing(
        &self,
        source: &Object,
        request: &CopyRequest,
        class: &StorageClass,
        checksum: Option<StoredChecksum>,
    ) -> Object {
        Object {
            last_modified: self.now(),
            checksum,
            version: self.new_version(),
            class: class.clone(),
            headers: headers_of(source, request),
            restore: None,
            ..source.clone()
        }
    }
}

fn unreadable(failure: Failure) -> CopyError {
    CopyError::Source(GetError::Failure(failure))
}

fn headers_of(source: &Object, request: &CopyRequest) -> ObjectHeaders {
    let website_redirect = match &request.headers {
        CopyHeaders::Replace(headers) => return headers.clone(),
        CopyHeaders::Keep => None,
        CopyHeaders::KeepAndRedirect(location) => Some(location.clone()),
    };
    ObjectHeaders { website_redirect, ..source.headers.clone() }
}

fn algorithm_of(object: &Object) -> Option<ChecksumAlgorithm> {
    object.checksum.as_ref().map(|c| c.value.algorithm())
}

/// The algorithm that the request names, unless the source has that checksum of all its bytes. A composite one is not that.
fn missing_checksum(request: &CopyRequest, source: &Object) -> Option<ChecksumAlgorithm> {
    let whole = source.checksum.as_ref().filter(|it| it.kind == ChecksumKind::FullObject);
    request.checksum.filter(|wanted| whole.is_none_or(|it| it.value.algorithm() != *wanted))
}

/// `may_be_idle`: the copy goes onto its source and keeps the encryption.
fn refuse(
    request: &CopyRequest,
    class: &StorageClass,
    source: &Object,
    may_be_idle: bool,
) -> Result<(), CopyError> {
    if source.len > limits::PUT_MAX_BYTES {
        return Err(CopyError::Target(PutError::TooLarge));
    }
    let other_checksum = missing_checksum(request, source).is_some();
    let is_same = request.headers == CopyHeaders::Keep && *class == source.class;
    if may_be_idle && is_same && !other_checksum {
        return Err(CopyError::Nothing);
    }
    Ok(())
}

/// What is shared must still be there: a collector that was faster would have removed its record.
fn guard_target(ledger: &mut Ledger, object: &Object) {
    match target_of(&object.body) {
        Some((home, Target::Blob(id))) => ledger.guard(Guard::Exists(blob::key(home, id))),
        Some((home, Target::PartSet(id))) => ledger.guard(Guard::Exists(manifest::key(home, id))),
        None => {}
    }
}
