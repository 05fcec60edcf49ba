//! Permissions that depend on an object: on a stored one, or on the one that a write is about to make.

use futures::FutureExt as _;
use objects::{EtagCondition, GetError, ObjectInfo, VersionProof, WriteConditions, WriteProof};
use tenancy::Authorized;
use tenancy::action::{GetObject, OnRevision, PutObject, VersionedAction};
use tenancy::policy::acl::Acl;
use tenancy::policy::{KeyValues, ObjectFacts};

use crate::call::Call;
use crate::error::{ApiResult, Code};
use crate::mapping;

/// An action whose decision may depend on the object.
pub(crate) trait ObjectAction: VersionedAction<Depends = OnRevision> {}

impl<A: VersionedAction<Depends = OnRevision>> ObjectAction for A {}

/// The proof for an operation with a document. A caller whom the stored object refuses gets no further, so the body stays unread.
pub(crate) async fn to_change<A: ObjectAction>(call: &Call) -> ApiResult<VersionProof<A>> {
    let proof = call.may_version::<A>().await?;
    call.engine().precheck(&proof).await.map_err(|error| mapping::get(error, None))?;
    Ok(proof)
}

/// [`to_change`] for an operation whose document has condition keys; `None` if the decision needs them.
pub(crate) async fn before_document<A: ObjectAction>(
    call: &Call,
) -> ApiResult<Option<VersionProof<A>>> {
    let Some(proof) = call.may_version_early::<A>().await? else { return Ok(None) };
    call.engine().precheck(&proof).await.map_err(|error| mapping::get(error, None))?;
    Ok(Some(proof))
}

/// The proof of [`before_document`], or else a new one under the document's `keys`.
pub(crate) async fn after_document<A: ObjectAction>(
    call: &mut Call,
    early: Option<VersionProof<A>>,
    keys: KeyValues,
) -> ApiResult<VersionProof<A>> {
    call.late_keys = Some(keys);
    match early {
        Some(proof) => Ok(proof),
        None => call.may_version::<A>().boxed().await,
    }
}

/// A comparison of ETags reveals the content, so a write with one needs the permission to read.
pub(crate) async fn to_compare(
    call: &Call,
    writer: Authorized<PutObject>,
    conditions: &WriteConditions,
) -> ApiResult<WriteProof> {
    let compares = |condition| matches!(condition, &Some(EtagCondition::OneOf(_)));
    if !compares(&conditions.if_match) && !compares(&conditions.if_none_match) {
        return Ok(writer.into());
    }
    let proof = VersionProof::Current(call.may_object::<GetObject>().boxed().await?);
    // This only spares the body: the write decides again, and evaluates its conditions on a missing object itself.
    if let Err(GetError::Failure(failure)) = call.engine().precheck(&proof).boxed().await {
        return Err(mapping::failure(failure));
    }
    let VersionProof::Current(reader) = proof else { return Err(Code::InternalError.into()) };
    Ok(WriteProof { writer, reader: Some(reader) })
}

/// Requires `A` on an object that is not stored yet, and so has no tags. `acl` is `None` for an object of the bucket's owner.
pub(crate) async fn on_new_object<A: ObjectAction>(
    call: &Call,
    acl: Option<&Acl>,
) -> ApiResult<()> {
    let (_, check) = call.may_object::<A>().boxed().await?.into_object();
    if check.allows(|| ObjectFacts { tags: &[], acl, version: None }) {
        Ok(())
    } else {
        Err(Code::AccessDenied.into())
    }
}

/// Whether the caller may do `A` to the revision that `info` describes.
pub(crate) async fn allows<A: ObjectAction>(call: &Call, info: &ObjectInfo) -> ApiResult<bool> {
    let of_version = super::snapshot::as_read_of_version(call, info)?.map(Box::new);
    let call = of_version.as_deref().unwrap_or(call);
    match call.may_version::<A>().boxed().await {
        Err(error) if error.code() == Code::AccessDenied => Ok(false),
        answer => Ok(answer?.allows(info)),
    }
}
