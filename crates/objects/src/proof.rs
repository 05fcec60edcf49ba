//! Proofs that name the current version of an object or a given one. AWS has separate actions for the two.

use tenancy::action::VersionedAction;
use tenancy::{Authorized, ObjectRef};

use crate::schema::version::VersionName;

/// The permission to do `A` to one version of an object.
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

impl<A: VersionedAction> VersionProof<A> {
    /// The object and the name of the version.
    pub(crate) fn into_parts(self) -> (ObjectRef, Option<VersionName>) {
        match self {
            Self::Current(proof) => (proof.resource().clone(), None),
            Self::Named(proof, name) => (proof.resource().clone(), Some(name)),
        }
    }
}
