//! AWS's policy language and the decision over it. Everything here is pure: [`decide`] is a function of its arguments.
//!
//! Not here: finding a caller's policies and making proofs. The gate does both.

pub mod acl;
mod context;
mod decide;
mod document;
mod request;
mod subject;

pub use context::{ConditionKey, ConditionKeys, KeyValues, RequestContext};
pub use decide::{decide, may_allow};
pub use document::{NamedPrincipal, Policy, PolicyError, PolicyKind};
pub use request::{
    AccessRequest, AclRules, Decision, NamedPolicy, ObjectFacts, ObjectState, Policies, Reason,
    Verdict,
};
pub use subject::{EntityId, EntityName, Subject, SubjectKind};
