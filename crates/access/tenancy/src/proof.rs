//! The proof that the gate was asked and said yes.

use types::ObjectKey;

use crate::action::{
    AbortMultipartUpload, Action, OnRevision, PutObject, ReplicateDelete, ReplicateObject,
    ReplicateOwnBucket, Unconditional,
};
use crate::gate::PendingDecision;
use crate::policy::ObjectFacts;
use crate::{ObjectRef, Principal};

/// That a caller may do `A` to exactly this resource. Made only by [`crate::Gate`]; neither `Clone` nor
/// constructible elsewhere. It covers one request and is not kept.
#[derive(Debug)]
pub struct Authorized<A: Action> {
    principal: Option<Principal>,
    resource: A::Resource,
    check: ObjectCheck,
    floor: kv::ReadFloor,
}

impl<A: Action> Authorized<A> {
    pub(crate) fn new(
        principal: Option<Principal>,
        resource: A::Resource,
        pending: Option<Box<PendingDecision>>,
    ) -> Self {
        let check = ObjectCheck { pending, twin: None, veto: None };
        Self { principal, resource, check, floor: kv::ReadFloor::default() }
    }

    pub(crate) fn with_floor(self, floor: kv::ReadFloor) -> Self {
        Self { floor, ..self }
    }

    /// The floor of the gate's read, which spares the engine's first read a round among the replicas.
    pub fn read_floor(&self) -> kv::ReadFloor {
        self.floor
    }

    pub(crate) fn with_twin(mut self, twin: Option<Box<PendingDecision>>) -> Self {
        self.check.twin = twin;
        self
    }

    pub(crate) fn with_veto(mut self, veto: Option<Box<PendingDecision>>) -> Self {
        self.check.veto = veto;
        self
    }

    /// The signer; `None` for an anonymous caller and for a service.
    pub fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// The canonical name that was authorised and that storage will use.
    pub fn resource(&self) -> &A::Resource {
        &self.resource
    }

    /// Takes the resource out.
    pub fn into_resource(self) -> A::Resource
    where
        A: Action<Depends = Unconditional>,
    {
        self.resource
    }

    /// The part of the decision that the stored object completes.
    pub fn object_check(&self) -> &ObjectCheck
    where
        A: Action<Depends = OnRevision>,
    {
        &self.check
    }

    /// Takes the object out, with the check that the engine must apply to the revision that it serves or guards.
    pub fn into_object(self) -> (ObjectRef, ObjectCheck)
    where
        A: Action<Resource = ObjectRef>,
    {
        (self.resource, self.check)
    }
}

/// The server stores the versions that it fetches back from a bucket's target as that target could send them.
impl Authorized<ReplicateOwnBucket> {
    /// The proof for a fetched object.
    pub fn for_replica(&self, key: &ObjectKey) -> Authorized<ReplicateObject> {
        self.for_object(key)
    }

    /// The proof for a fetched delete marker.
    pub fn for_marker(&self, key: &ObjectKey) -> Authorized<ReplicateDelete> {
        self.for_object(key)
    }

    /// The proof that ends the upload of an object whose fetch has failed.
    pub fn for_abort(&self, key: &ObjectKey) -> Authorized<AbortMultipartUpload> {
        self.for_object(key)
    }

    fn for_object<A: Action<Resource = ObjectRef>>(&self, key: &ObjectKey) -> Authorized<A> {
        Authorized::new(None, ObjectRef { bucket: self.resource.clone(), key: key.clone() }, None)
    }
}

impl Authorized<ReplicateObject> {
    /// The proof for the write of the replica, which needs no `s3:PutObject`.
    pub fn into_write(self) -> Authorized<PutObject> {
        let Self { principal, resource, check, floor } = self;
        Authorized { principal, resource, check, floor }
    }
}

/// The part of a decision that depends on the stored object.
#[derive(Debug, Default)]
#[must_use]
pub struct ObjectCheck {
    pending: Option<Box<PendingDecision>>,
    /// A deny of the action that has the same effect on an unversioned object.
    twin: Option<Box<PendingDecision>>,
    /// A deny of another action that also stops this one, on any object.
    veto: Option<Box<PendingDecision>>,
}

impl ObjectCheck {
    /// Whether the caller may proceed with this revision. `facts` runs only if the decision needs it.
    #[must_use]
    pub fn allows<'a>(&self, facts: impl FnOnce() -> ObjectFacts<'a>) -> bool {
        if self.pending.is_none() && self.veto.is_none() {
            return true;
        }
        let facts = facts();
        self.veto.as_ref().is_none_or(|veto| veto.conclude(facts, false))
            && self.pending.as_ref().is_none_or(|pending| pending.finish(facts))
    }

    /// Whether the gate left the decision to the stored object.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some() || self.twin.is_some() || self.veto.is_some()
    }

    /// Whether a policy protects this revision, given that it is unversioned. The audit log gets a refusal.
    #[must_use]
    pub fn refuses_unversioned(&self, facts: ObjectFacts<'_>) -> bool {
        self.twin.as_ref().is_some_and(|twin| !twin.conclude(facts, false))
    }

    /// Whether this revision refuses the caller. The audit log gets only a refusal, because [`Self::allows`] must still follow.
    #[must_use]
    pub fn refuses(&self, facts: ObjectFacts<'_>) -> bool {
        self.veto.iter().chain(&self.pending).any(|pending| !pending.conclude(facts, false))
    }
}
