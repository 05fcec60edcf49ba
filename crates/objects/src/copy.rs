//! CopyObject: the copy shares the source's blob or part set, so no bytes move, whatever the size. Small bodies,
//! which lie beside their object, are copied. Only a copy of another storage class is written anew.

use std::sync::Arc;

use futures::StreamExt as _;
use kv::{Attempt, Guard};
use parking_lot::Mutex;
use tenancy::Authorized;
use tenancy::action::{GetObject, PutObject};
use types::{Revision, StorageClass, VersionId, limits};

use crate::body::{Taken, TakenBytes};
use crate::classes::Chosen;
use crate::commit::{Committer, Verdict};
use crate::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue, Hasher};
use crate::engine::Engine;
use crate::error::{CopyError, Failure, GetError, PutError};
use crate::get::inline_bytes;
use crate::ledger::{Ledger, Place, target_of};
use crate::model::{
    CopyHeaders, CopyRequest, DeclaredDigests, ObjectHeaders, ReadConditions, StoredChecksum,
    WriteResult,
};
use crate::multipart::as_body;
use crate::proof::VersionProof;
use crate::schema::object::{Body, Object};
use crate::schema::reference::Target;
use crate::schema::version::VersionName;
use crate::schema::{blob, manifest};
use crate::versions::{Displaced, StoredObject};

/// A source, as one look-up found it.
pub(crate) struct Source {
    pub(crate) stored: StoredObject,
    pub(crate) began: Revision,
}

impl Source {
    /// Its version, for the reply.
    pub(crate) fn shown_name(&self) -> Option<VersionName> {
        let StoredObject { bucket, object, .. } = &self.stored;
        bucket.shown_name(object.lineage.name(object.version))
    }
}

/// A checksum computed over a version's bytes.
struct Computed {
    version: VersionId,
    value: ChecksumValue,
}

/// A version's bytes, written anew as another storage class asks.
struct Rewritten {
    version: VersionId,
    taken: Taken,
}

impl Engine {
    /// Copies an object. Unless its storage class changes no bytes move, and the ETag stays what it was.
    ///
    /// # Errors
    /// [`CopyError`].
    pub async fn copy_object(
        &self,
        source: impl Into<VersionProof<GetObject>>,
        target: Authorized<PutObject>,
        request: CopyRequest,
    ) -> Result<WriteResult, CopyError> {
        let ((source, name), target) = (source.into().into_parts(), target.into_resource());
        let (from, to) = (Place::of(&source), Place::of(&target));
        self.check_options(&request.options).await?;
        let (chosen, request) =
            (&self.choose_class(to.home, request.class.clone()).await?, &request);
        let committer = &Committer::new(self, to.current_key());
        // A checksum or a rewritten body serves later attempts too, as long as the source keeps its version.
        let state: (&mut Option<Computed>, &mut Option<Rewritten>) = (&mut None, &mut None);
        let attempts =
            kv::transact_with(&self.inner.runtime, state, |(computed, rewritten)| async move {
                let source = self.find_source(from, name, &request.source_conditions).await?;
                let key = self.read_key(to).await?;
                request.conditions.check(key.etag()).map_err(PutError::from)?;
                let onto_itself = name.is_none() && from.current_key() == to.current_key();
                refuse(request, &chosen.class, &source.stored.object, onto_itself)?;
                let lock = self.lock_for_write(&key.bucket, request.options.lock, true).await?;
                let is_ready = self.rewrite(to, &source, request, chosen, rewritten).await?;
                let object = match &*rewritten {
                    _ if !is_ready => None,
                    Some(Rewritten { taken, .. }) => {
                        let headers = headers_of(&source.stored.object, request);
                        Some(self.object_of(to, chosen.class.clone(), headers, taken))
                    }
                    None => self.sharing(&source, request, &chosen.class, computed).await?,
                };
                let (Some(mut object), Some(displaced)) =
                    (object, self.read_displaced(to, key).await?)
                else {
                    return Ok(Attempt::Retry((computed, rewritten)));
                };
                let stored = &source.stored;
                object.tags = request.options.tags.as_ref().unwrap_or(&stored.object.tags).clone();
                object.lock = lock;
                let mut ledger = Ledger::new(object.last_modified);
                ledger.guard(Guard::Revision(
                    from.object_key(&stored.object, stored.is_head),
                    stored.revision,
                ));
                let taken = rewritten.as_mut().map(|rewritten| &mut rewritten.taken.bytes);
                let verdict = Self::commit_copy(
                    committer,
                    ledger,
                    (to, &displaced),
                    &mut object,
                    stored,
                    taken,
                );
                if !verdict.await?.is_committed() {
                    return Ok(Attempt::Retry((computed, rewritten)));
                }
                let result = self.result_of(to, &displaced.key.bucket, object).await;
                Ok(Attempt::Done(WriteResult { source_version: source.shown_name(), ..result }))
            });
        Box::pin(attempts).await
    }

    /// Finds the source of a copy. A condition that would answer "not modified" to a reader is a failed precondition here.
    pub(crate) async fn find_source(
        &self,
        from: Place<'_>,
        name: Option<VersionName>,
        conditions: &ReadConditions,
    ) -> Result<Source, CopyError> {
        let began = self.inner.reads.begin();
        let stored = self.find_object_with_body(from, name).await.map_err(CopyError::Source)?;
        conditions.check(stored.object.etag, stored.object.last_modified).map_err(|error| {
            CopyError::Source(match error {
                GetError::NotModified { .. } => GetError::PreconditionFailed,
                other => other,
            })
        })?;
        self.check_readable(&stored.object)?;
        Ok(Source { stored, began })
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
            ledger.push(to, displaced, object, body.inline())?;
            return committer.commit_body(ledger, body).await;
        }
        guard_target(&mut ledger, object);
        let bytes = match object.body {
            Body::Inline => inline_bytes(&source.object, source.beside.clone())?,
            _ => bytes::Bytes::new(),
        };
        ledger.push(to, displaced, object, &bytes)?;
        committer.commit(ledger.finish()).await
    }

    /// Sees to it that the source's bytes are `rewritten` if the copy's storage class is another one, and that nothing is if
    /// not. Small bodies are the same in all classes. Whether that is so; else the source must be read again.
    async fn rewrite(
        &self,
        to: Place<'_>,
        source: &Source,
        request: &CopyRequest,
        chosen: &Chosen,
        rewritten: &mut Option<Rewritten>,
    ) -> Result<bool, CopyError> {
        let object = &source.stored.object;
        if object.class == chosen.class || object.body == Body::Inline {
            *rewritten = None;
            return Ok(true);
        }
        if rewritten.as_ref().is_some_and(|known| known.version == object.version) {
            return Ok(true);
        }
        let unreadable = |failure| CopyError::Source(GetError::Failure(failure));
        let opened =
            self.open_body(object, source.stored.beside.clone(), 0..object.len, source.began);
        let Some(bytes) = opened.await.map_err(unreadable)? else { return Ok(false) };
        let failed = Arc::new(Mutex::new(None));
        let (body, digests) = (as_body(bytes, failed.clone()), DeclaredDigests::default());
        let algorithm = request.checksum.or_else(|| algorithm_of(object));
        let (home, asked) = (to.home, chosen.asked);
        let taken = self.take_body(home, asked, object.len, body, digests, algorithm).await;
        if let Some(error) = failed.lock().take() {
            return Err(unreadable(Failure::Read(error)));
        }
        let taken = taken.map_err(PutError::from)?;
        *rewritten = Some(Rewritten { version: object.version, taken });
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
        let algorithm = match request.checksum {
            Some(wanted) if algorithm_of(object) != Some(wanted) => wanted,
            _ => return Ok(Some(object.checksum.clone())),
        };
        if computed.as_ref().is_none_or(|c| c.version != object.version) {
            let value = self
                .compute_checksum(source, algorithm)
                .await
                .map_err(|failure| CopyError::Source(GetError::Failure(failure)))?;
            let Some(value) = value else { return Ok(None) };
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
    ) -> Result<Option<ChecksumValue>, Failure> {
        let (object, beside) = (&source.stored.object, source.stored.beside.clone());
        let opened = self.open_body(object, beside, 0..object.len, source.began).await?;
        let Some(mut body) = opened else { return Ok(None) };
        let mut hasher = Hasher::pooled(&self.inner.md5, object.len, false, Some(algorithm));
        while let Some(bytes) = body.next().await {
            hasher.update(bytes?).await;
        }
        let value = hasher.finish().await.checksum;
        Ok(Some(value.ok_or(Failure::Damaged("checksum"))?))
    }

    /// A copy that shares its source's bytes; `None` when the source must be read again.
    async fn sharing(
        &self,
        source: &Source,
        request: &CopyRequest,
        class: &StorageClass,
        computed: &mut Option<Computed>,
    ) -> Result<Option<Object>, CopyError> {
        let Some(checksum) = self.checksum_of(source, request, computed).await? else {
            return Ok(None);
        };
        let source = &source.stored.object;
        Ok(Some(Object {
            last_modified: self.now(),
            checksum,
            version: self.new_version(),
            class: class.clone(),
            headers: headers_of(source, request),
            restore: None,
            ..source.clone()
        }))
    }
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

fn refuse(
    request: &CopyRequest,
    class: &StorageClass,
    source: &Object,
    onto_itself: bool,
) -> Result<(), CopyError> {
    if source.len > limits::PUT_MAX_BYTES {
        return Err(CopyError::Target(PutError::TooLarge));
    }
    let other_checksum = request.checksum.is_some_and(|c| algorithm_of(source) != Some(c));
    let is_same = request.headers == CopyHeaders::Keep && *class == source.class;
    if onto_itself && is_same && !other_checksum {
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
