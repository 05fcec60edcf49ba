//! Proofs that name the current version of an object or a given one. AWS has separate actions for the two.
//!
//! The decision on most of these actions may depend on the object's tags and ACL. Such a proof becomes a [`VersionTarget`], which keeps the
//! version's name to itself: only the look-ups here find the version, and each of them completes the decision on the revision that it found.

use object_records::Place;
use object_records::bucket::Versioning;
use object_records::seal::EncryptionInfo;
use object_records::version::VersionName;
use tenancy::action::{
    GetObject, GetObjectThroughFunction, GetObjectVersion, OnRevision, PutObject, Unconditional,
    VersionedAction,
};
use tenancy::policy::ObjectFacts;
use tenancy::policy::acl::Acl;
use tenancy::{Authorized, BucketRef, ObjectCheck, ObjectRef};

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::versions::{KeyState, StoredObject};
use crate::model::{ObjectInfo, Tags};

/// The permission to do `A` to one version of an object.
#[must_use = "the stored object may still refuse"]
pub enum VersionProof<A: VersionedAction> {
    /// The current version.
    Current(Authorized<A>),
    /// The version of this name, current or not.
    Named(Authorized<A::OnVersion>, VersionName),
}

impl<A: VersionedAction> From<Authorized<A>> for VersionProof<A> {
    fn from(proof: Authorized<A>) -> Self {
        Self::Current(proof)
    }
}

impl<A: VersionedAction<Depends = Unconditional>> VersionProof<A> {
    /// The object, the name of the version, and the check for [`apply_unversioned`].
    pub(crate) fn into_parts(self) -> (ObjectRef, Option<VersionName>, ObjectCheck) {
        let ((object, check), name) = match self {
            Self::Current(proof) => (proof.into_object(), None),
            Self::Named(proof, name) => (proof.into_object(), Some(name)),
        };
        (object, name, check)
    }
}

impl<A: VersionedAction<Depends = OnRevision>> VersionProof<A> {
    /// The object's bucket.
    pub fn bucket(&self) -> &BucketRef {
        &self.parts().0.bucket
    }

    /// Completes the decision on a revision that the engine has served under another proof.
    #[must_use]
    pub fn allows(self, info: &ObjectInfo) -> bool {
        let (check, acl) = (self.parts().2, info.acl.as_ref());
        (info.version.is_some() || apply_unversioned(check, &info.tags, acl).is_ok())
            && apply(check, &info.tags, acl).is_ok()
    }

    fn parts(&self) -> (&ObjectRef, Option<VersionName>, &ObjectCheck) {
        match self {
            Self::Current(proof) => (proof.resource(), None, proof.object_check()),
            Self::Named(proof, name) => (proof.resource(), Some(*name), proof.object_check()),
        }
    }

    /// The version that the snapshot with this id or name sees.
    pub(crate) fn target_in_snapshot(
        proof: Authorized<A::OnVersion>,
        snapshot: &str,
    ) -> VersionTarget {
        let target = Self::Named(proof, VersionName::Null).into_target();
        VersionTarget { name: None, snapshot: Some(snapshot.into()), ..target }
    }

    pub(crate) fn into_target(self) -> VersionTarget {
        let floor = FirstRead::new(match &self {
            Self::Current(proof) => proof.read_floor(),
            Self::Named(proof, _) => proof.read_floor(),
        });
        let (is_signed, (object, check), name) = match self {
            Self::Current(proof) => (proof.principal().is_some(), proof.into_object(), None),
            Self::Named(proof, name) => {
                (proof.principal().is_some(), proof.into_object(), Some(name))
            }
        };
        VersionTarget { object, name, snapshot: None, check, is_signed, floor }
    }
}

/// The permission to read an object: one of its versions, or the one that a snapshot sees.
#[must_use]
pub struct ReadProof(pub(crate) VersionTarget);

impl ReadProof {
    /// For the snapshot with this id or name. It may see deleted objects, so it needs the permission to read versions.
    pub fn in_snapshot(proof: Authorized<GetObjectVersion>, snapshot: &str) -> Self {
        Self(VersionProof::<GetObject>::target_in_snapshot(proof, snapshot))
    }

    /// For the input of a function. The face must give the caller neither these bytes nor these facts. `name` is the version
    /// that was current when the function was called.
    pub fn for_function(
        proof: Authorized<GetObjectThroughFunction>,
        name: Option<VersionName>,
    ) -> Self {
        let (floor, is_signed) = (FirstRead::new(proof.read_floor()), proof.principal().is_some());
        let (object, check) = proof.into_object();
        Self(VersionTarget { object, name, snapshot: None, check, is_signed, floor })
    }

    /// The object's bucket.
    pub fn bucket(&self) -> &BucketRef {
        &self.0.object.bucket
    }
}

impl From<VersionProof<GetObject>> for ReadProof {
    fn from(proof: VersionProof<GetObject>) -> Self {
        Self(proof.into_target())
    }
}

impl From<Authorized<GetObject>> for ReadProof {
    fn from(proof: Authorized<GetObject>) -> Self {
        VersionProof::Current(proof).into()
    }
}

/// The permissions of a write.
#[must_use]
pub struct WriteProof {
    /// The permission to write.
    pub writer: Authorized<PutObject>,
    /// The permission to read, for a write that compares ETags. The object that the write replaces may still refuse it.
    pub reader: Option<Authorized<GetObject>>,
}

impl From<Authorized<PutObject>> for WriteProof {
    fn from(writer: Authorized<PutObject>) -> Self {
        Self { writer, reader: None }
    }
}

impl WriteProof {
    /// The object, and the check for [`apply_to_current`].
    pub(crate) fn into_parts(self) -> (ObjectRef, ObjectCheck) {
        let read_check = self.reader.map(|proof| proof.into_object().1).unwrap_or_default();
        (self.writer.into_resource(), read_check)
    }
}

/// A version that the caller may use if its record agrees.
pub(crate) struct VersionTarget {
    pub(crate) object: ObjectRef,
    name: Option<VersionName>,
    snapshot: Option<Box<str>>,
    check: ObjectCheck,
    is_signed: bool,
    floor: FirstRead,
}

/// The gate's floor, for a request's first read. A read that follows a conflict must see the winner, so it has none.
pub(crate) struct FirstRead(parking_lot::Mutex<kv::ReadFloor>);

impl FirstRead {
    pub(crate) fn new(floor: kv::ReadFloor) -> Self {
        Self(floor.into())
    }

    pub(crate) fn take(&self) -> kv::ReadFloor {
        std::mem::take(&mut self.0.lock())
    }
}

impl VersionTarget {
    pub(crate) fn place(&self) -> Place<'_> {
        Place::of(&self.object)
    }

    /// The gate's floor, until the first read takes it.
    pub(crate) fn floor(&self) -> kv::ReadFloor {
        *self.floor.0.lock()
    }

    pub(crate) fn is_named(&self) -> bool {
        self.name.is_some()
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.check.is_pending()
    }

    /// As on AWS, an anonymous caller cannot read an object under a named key, whatever a policy allows.
    pub(crate) fn check_reader(&self, found: &StoredObject) -> Result<(), GetError> {
        match found.object.seal.as_ref().map(|seal| &seal.encryption) {
            Some(EncryptionInfo::Named(_)) if !self.is_signed => Err(GetError::NeedsSignature),
            _ => Ok(()),
        }
    }

    fn admit(&self, found: StoredObject) -> Result<StoredObject, GetError> {
        if found.bucket.flags.versioning == Versioning::Off {
            apply_unversioned(&self.check, &found.object.tags, found.object.acl.as_ref())?;
        }
        let object = &found.object;
        // The gate could not know which version the snapshot sees.
        let needs_version = self.snapshot.is_some() && self.check.is_pending();
        let version = needs_version.then(|| object.lineage.name(object.version).to_string());
        let tags = pairs(&self.check, &object.tags);
        let facts =
            ObjectFacts { tags: &tags, acl: object.acl.as_ref(), version: version.as_deref() };
        if self.check.allows(|| facts) { Ok(found) } else { Err(Failure::AccessDenied.into()) }
    }
}

/// The tags as a decision takes them; none unless the decision is still open.
fn pairs(check: &ObjectCheck, tags: &Tags) -> Vec<(String, String)> {
    if check.is_pending() { tags.clone().into_iter().collect() } else { Vec::new() }
}

/// Completes a decision on a revision with these tags and this ACL.
pub(crate) fn apply(check: &ObjectCheck, tags: &Tags, acl: Option<&Acl>) -> Result<(), Failure> {
    let tags = pairs(check, tags);
    if check.allows(|| ObjectFacts { tags: &tags, acl, version: None }) {
        Ok(())
    } else {
        Err(Failure::AccessDenied)
    }
}

/// Refuses an unversioned object that a policy protects under its other name: with the version `null`, or without.
pub(crate) fn apply_unversioned(
    check: &ObjectCheck,
    tags: &Tags,
    acl: Option<&Acl>,
) -> Result<(), Failure> {
    let facts = ObjectFacts { tags: &pairs(check, tags), acl, version: None };
    if check.refuses_unversioned(facts) { Err(Failure::AccessDenied) } else { Ok(()) }
}

/// Completes a decision on the key's current object, if it has one.
pub(crate) fn apply_to_current(check: &ObjectCheck, key: &KeyState) -> Result<(), Failure> {
    key.object().map_or(Ok(()), |object| apply(check, &object.tags, object.acl.as_ref()))
}

impl Engine {
    /// The target's object without its inline body, if the caller may use this revision.
    #[runtime::boxed]
    pub(crate) async fn find_permitted(
        &self,
        target: &VersionTarget,
    ) -> Result<StoredObject, GetError> {
        if let Some(snapshot) = &target.snapshot {
            return target.admit(Box::pin(self.find_in_snapshot(target.place(), snapshot)).await?);
        }
        target.admit(self.find_object(target.place(), target.name, target.floor.take()).await?)
    }

    /// As [`Self::find_permitted`], with the inline body.
    #[runtime::boxed]
    pub(crate) async fn find_permitted_with_body(
        &self,
        target: &VersionTarget,
    ) -> Result<StoredObject, GetError> {
        if let Some(snapshot) = &target.snapshot {
            return target.admit(Box::pin(self.find_in_snapshot(target.place(), snapshot)).await?);
        }
        let floor = target.floor.take();
        target.admit(self.find_object_with_body(target.place(), target.name, floor).await?)
    }

    /// Refuses a caller whom the stored object refuses now, so that a face need not read a body first. Reads nothing if the gate has decided.
    ///
    /// # Errors
    /// [`Failure::AccessDenied`], or those of a read of the version.
    pub async fn precheck<A>(&self, proof: &VersionProof<A>) -> Result<(), GetError>
    where
        A: VersionedAction<Depends = OnRevision>,
    {
        let (object, name, check) = proof.parts();
        if !check.is_pending() {
            return Ok(());
        }
        let found = self.find_object(Place::of(object), name, Default::default()).await?.object;
        let facts = ObjectFacts {
            tags: &pairs(check, &found.tags),
            acl: found.acl.as_ref(),
            version: None,
        };
        if check.refuses(facts) { Err(Failure::AccessDenied.into()) } else { Ok(()) }
    }
}
