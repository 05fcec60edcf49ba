//! Reads a body as often as its user needs: that of an object, for a query, or one that is only staged, such as an archive
//! that must be verified before it is unpacked.

use std::ops::Range;

use bytes::Bytes;
use object_records::Place;
use object_records::object::{Body, Object};
use object_records::reference::target_of;
use tenancy::Authorized;
use tenancy::action::PutObject;

use crate::bodies::intake::{BodyTarget, Taken};
use crate::bodies::parts::{one, slice};
use crate::bodies::route::ReadRoute;
use crate::engine::Engine;
use crate::error::{Failure, GetError, PutError};
use crate::metadata::proof::ReadProof;
use crate::metadata::read_horizon::{LOOKS_MAX, OpenRead};
use crate::model::{BodyStream, DeclaredDigests, OutputStream};
use crate::ops::get::inline_bytes;
use crate::sealing::{BodyKey, CustomerKey, open_inline};

/// A body that stays readable while this value lives, also if its object is deleted.
pub struct BodyReader {
    engine: Engine,
    object: Object,
    key: Option<BodyKey>,
    /// The plaintext of an inline body.
    inline: Bytes,
    _read: Option<OpenRead>,
    /// Discards the shards of a staged body.
    _staged: Option<Taken>,
}

impl BodyReader {
    /// The length of the body in bytes.
    pub fn size(&self) -> u64 {
        self.object.len
    }

    /// Its ETag without quotes.
    pub fn etag(&self) -> String {
        self.object.etag.to_text()
    }

    /// The part of `range` that lies within the body.
    ///
    /// # Errors
    /// Those of a read of the first bytes.
    #[runtime::boxed]
    pub async fn read(&self, range: Range<u64>) -> Result<OutputStream, Failure> {
        let range = range.start.min(self.size())..range.end.min(self.size());
        match self.object.body {
            _ if range.is_empty() => Ok(one(Bytes::new())),
            Body::Inline => Ok(one(slice(&self.inline, &range))),
            _ => {
                Box::pin(self.engine.open_shards(
                    &self.object,
                    self.key.as_ref(),
                    range,
                    ReadRoute::direct(),
                ))
                .await
            }
        }
    }
}

impl Engine {
    /// Opens an object for any number of reads.
    ///
    /// # Errors
    /// [`GetError`].
    pub async fn open_object(
        &self,
        proof: impl Into<ReadProof>,
        customer: Option<&CustomerKey>,
    ) -> Result<BodyReader, GetError> {
        let source = proof.into().0;
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let found = self.find_permitted_with_body(&source).await?;
            source.check_reader(&found)?;
            let key = self
                .unwrap_key(source.object.bucket.id, found.object.seal.as_ref(), customer)
                .await?;
            self.check_readable(&found.object)?;
            let read = match target_of(&found.object.body) {
                Some((_, target)) => {
                    let Some(read) = self.inner.reads.open(began, target) else { continue };
                    Some(read)
                }
                None => None,
            };
            let inline = match found.object.body {
                Body::Inline => {
                    open_inline(key.as_ref(), inline_bytes(&found.object, found.beside)?)?
                }
                _ => Bytes::new(),
            };
            let (engine, object) = (self.clone(), found.object);
            return Ok(BodyReader { engine, object, key, inline, _read: read, _staged: None });
        }
        Err(Failure::Contended.into())
    }

    /// Verifies a body and keeps it on the drives, under a key that is never stored. It becomes no object.
    ///
    /// # Errors
    /// [`PutError`].
    #[runtime::boxed]
    pub async fn stage_body(
        &self,
        proof: Authorized<PutObject>,
        len: u64,
        body: BodyStream,
        digests: DeclaredDigests,
    ) -> Result<BodyReader, PutError> {
        let target = proof.into_resource();
        let (place, key) =
            (Place::of(&target), BodyKey::random(self.inner.runtime.entropy.as_ref()));
        self.admit_object(&target, len).await?;
        let chosen = self.choose_class(place.home, None).await?;
        let to = BodyTarget { home: place.home, asked: chosen.asked, key: Some(&key) };
        let taken = self.take_body(to, len, body, digests, None).await?;
        Ok(BodyReader {
            engine: self.clone(),
            object: self.object_of(place, chosen.class, Default::default(), &taken),
            inline: open_inline(Some(&key), Bytes::copy_from_slice(taken.bytes.inline()))?,
            key: Some(key),
            _read: None,
            _staged: Some(taken),
        })
    }
}
