//! GetObject, HeadObject and GetObjectAttributes.

use std::ops::Range;

use blobs::digest::ChecksumKind;
use bytes::Bytes;
use kv::{ReadFloor, Versioned};
use object_records::object::{Body, Object};
use object_records::reference::{Target, target_of};
use object_records::replica::ChangeCause;
use object_records::{Home, Place, body};
use types::Revision;

use crate::bodies::cache::{BlobRead, ReadPath};
use crate::bodies::parts::{one, slice};
use crate::bodies::route::ReadRoute;
use crate::bodies::selection::{self, Selected};
use crate::bodies::stream::Open;
use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::proof::ReadProof;
use crate::metadata::read_horizon::LOOKS_MAX;
use crate::metadata::versions::StoredObject;
use crate::model::{
    GetRequest, GetResult, ObjectAttributes, ObjectInfo, OutputStream, PartsAfter, ReadConditions,
    Selection, StoredChecksum,
};
use crate::sealing::{BodyKey, CustomerKey, check_customer_key, open_inline};
use crate::settings::feeds::ReplicationStatus;

impl Engine {
    /// An object's facts and bytes. The first bytes have been read and verified when this returns.
    ///
    /// # Errors
    /// [`GetError`].
    pub async fn get_object(
        &self,
        proof: impl Into<ReadProof>,
        request: GetRequest,
    ) -> Result<GetResult, GetError> {
        let source = proof.into().0;
        let place = source.place();
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let floor = source.floor();
            let mut found = self.find_permitted_with_body(&source).await?;
            let floor = floor.including(found.revision);
            source.check_reader(&found)?;
            let (seal, customer) = (found.object.seal.as_ref(), request.customer_key.as_ref());
            let key = self.unwrap_key(place.home.bucket(), seal, customer).await?;
            request.conditions.check(found.object.etag, found.object.last_modified)?;
            self.check_readable(&found.object)?;
            let selected = self.select(&found.object, request.selection, began, floor).await?;
            let Some((selected, checksum)) = selected else { continue };
            let (beside, range) = (found.beside.take(), selected.range.clone());
            // Nothing that a customer's key has opened outlives the request.
            let path = if customer.is_some() { ReadPath::Drives } else { ReadPath::Cache };
            let route = ReadRoute { path, floor };
            let opened = self.open_body(&found.object, key.as_ref(), beside, range, began, route);
            if let Some(body) = opened.await? {
                return Ok(GetResult {
                    info: self.info(place, found, selected, checksum).await,
                    body,
                });
            }
        }
        Err(Failure::Contended.into())
    }

    /// An object's facts.
    ///
    /// # Errors
    /// [`GetError`].
    pub async fn head_object(
        &self,
        proof: impl Into<ReadProof>,
        request: GetRequest,
    ) -> Result<ObjectInfo, GetError> {
        let source = proof.into().0;
        let place = source.place();
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let floor = source.floor();
            let found = self.find_permitted(&source).await?;
            let floor = floor.including(found.revision);
            source.check_reader(&found)?;
            check_customer_key(found.object.seal.as_ref(), request.customer_key.as_ref())?;
            request.conditions.check(found.object.etag, found.object.last_modified)?;
            let selected = self.select(&found.object, request.selection, began, floor).await?;
            if let Some((selected, checksum)) = selected {
                return Ok(self.info(place, found, selected, checksum).await);
            }
        }
        Err(Failure::Contended.into())
    }

    /// An object's facts, and if `page` is there a page of its parts. An object that was not uploaded in parts has none.
    ///
    /// # Errors
    /// [`GetError`].
    pub async fn object_attributes(
        &self,
        proof: impl Into<ReadProof>,
        conditions: ReadConditions,
        page: Option<PartsAfter>,
        customer_key: Option<&CustomerKey>,
    ) -> Result<ObjectAttributes, GetError> {
        let source = proof.into().0;
        let place = source.place();
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let found = self.find_permitted(&source).await?;
            source.check_reader(&found)?;
            let object = &found.object;
            check_customer_key(object.seal.as_ref(), customer_key)?;
            conditions.check(object.etag, object.last_modified)?;
            let (parts, more_parts) = match (&object.body, page) {
                (Body::Parts(set), Some(page)) => {
                    let read = self.inner.reads.open(began, Target::PartSet(set.upload));
                    let Some(_read) = read else { continue };
                    self.parts_after(*set, page).await?
                }
                _ => (Vec::new(), false),
            };
            let (selected, checksum) = (Selected::whole(object.len), object.checksum.clone());
            let info = self.info(place, found, selected, checksum).await;
            return Ok(ObjectAttributes { info, parts, more_parts });
        }
        Err(Failure::Contended.into())
    }

    pub(crate) async fn info(
        &self,
        place: Place<'_>,
        found: StoredObject,
        selected: Selected,
        checksum: Option<StoredChecksum>,
    ) -> ObjectInfo {
        let StoredObject { bucket, object, is_head, revision, .. } = found;
        let (tags, facts) = (&object.tags, object.replication);
        ObjectInfo {
            replication: match facts.cause {
                ChangeCause::Replica => Some(ReplicationStatus::Replica),
                _ if !bucket.is_replicated() => None,
                // The bytes are readable without it.
                _ => Box::pin(self.sending_status(&bucket, place.key, tags, facts, revision))
                    .await
                    .ok()
                    .flatten(),
            },
            expiry: if is_head { self.expiry_of(&bucket, place.key, &object).await } else { None },
            version: bucket.shown_name(object.lineage.name(object.version)),
            encryption: object.seal.map(|seal| seal.encryption),
            len: object.len,
            etag: object.etag.to_text(),
            last_modified: object.last_modified,
            parts: Some(object.etag.parts).filter(|&parts| parts > 0),
            class: object.class,
            headers: object.headers,
            checksum,
            range: selected.range,
            partial: selected.partial,
            tags: object.tags,
            acl: object.acl,
            lock: object.lock,
            restore: object.restore,
            revision,
        }
    }

    /// The bytes that a selection means, and the checksum to tell with them. `None` when the read must look again:
    /// it came too late to be registered, and what it would look up may have been collected.
    async fn select(
        &self,
        object: &Object,
        selection: Selection,
        began: Revision,
        floor: ReadFloor,
    ) -> Result<Option<(Selected, Option<StoredChecksum>)>, GetError> {
        let Selection::Part(number) = selection else {
            let selected = selection::resolve(selection, object.len)?;
            return Ok(Some((selected, object.checksum.clone())));
        };
        let Body::Parts(set) = object.body else {
            if number.get() > 1 {
                return Err(GetError::NoSuchPart { parts: 1 });
            }
            let selected = Selected { range: 0..object.len, partial: object.len > 0 };
            return Ok(Some((selected, object.checksum.clone())));
        };
        let read = self.inner.reads.open(began, Target::PartSet(set.upload));
        let Some(_read) = read else { return Ok(None) };
        let located = self.find_part(set, number.get(), floor).await?;
        let range = located.begins..located.begins.saturating_add(located.part.len);
        // The kind is the object's, as on AWS: it says what the object's own checksum is made of.
        let kind = object.checksum.as_ref().map_or(ChecksumKind::FullObject, |whole| whole.kind);
        let checksum = located.part.checksum;
        let checksum = checksum.map(|value| StoredChecksum { value, kind, parts: None });
        let partial = !range.is_empty();
        Ok(Some((Selected { range, partial }, checksum)))
    }

    /// The plaintext of `range`; `key` is the object's key and `beside` its inline body. `None` when the read must look again: it
    /// began before `began` was too old to be registered.
    #[runtime::boxed]
    pub(crate) async fn open_body(
        &self,
        object: &Object,
        key: Option<&BodyKey>,
        beside: Option<Versioned>,
        range: Range<u64>,
        began: Revision,
        route: ReadRoute,
    ) -> Result<Option<OutputStream>, Failure> {
        assert_eq!(key.is_some(), object.seal.is_some(), "exactly a sealed object has a key");
        let Some((_, target)) = target_of(&object.body) else {
            let plain = open_inline(key, inline_bytes(object, beside)?)?;
            return Ok(Some(one(slice(&plain, &range))));
        };
        let Some(read) = self.inner.reads.open(began, target) else { return Ok(None) };
        let opened = self.open_shards(object, key, range, route).await;
        if matches!(opened, Err(Failure::Read(_))) {
            self.file_after_failed_read().await;
        }
        Ok(Some(Box::pin(Open::new(opened?, read))))
    }

    /// The plaintext of `range` of a body that is not inline. The caller keeps it from collection.
    pub(crate) async fn open_shards(
        &self,
        object: &Object,
        key: Option<&BodyKey>,
        range: Range<u64>,
        route: ReadRoute,
    ) -> Result<OutputStream, Failure> {
        Ok(match &object.body {
            Body::Parts(set) => self.open_parts(*set, key, range, route).await?,
            Body::Blob { home, blob } if !range.is_empty() => {
                let (home, len) = (Home::of(*home), object.len);
                self.open_stripes(BlobRead { home, blob, key, len, range, base: None }, route.path)
                    .await?
            }
            Body::Blob { .. } | Body::Inline => one(Bytes::new()),
        })
    }
}

/// The stored bytes of an inline object.
pub(crate) fn inline_bytes(object: &Object, beside: Option<Versioned>) -> Result<Bytes, Failure> {
    let bytes = match beside {
        Some(found) => body::open(body::Context::Version(object.version), &found.value)?,
        None => Bytes::new(),
    };
    if bytes.len() as u64 == object.stored_len() {
        Ok(bytes)
    } else {
        Err(Failure::Damaged("body"))
    }
}
