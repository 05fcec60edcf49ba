//! AWS's policy language and the decision over it. Everything here is pure: [`decide`] is a function of its arguments.
//!
//! Not here: finding a caller's policies and making proofs. The gate does both.

pub mod acl;
mod acl_mapping;
mod condition;
mod context;
mod decide;
mod document;
mod effort;
mod implied;
mod json;
mod keys;
mod operand;
mod parse;
mod pattern;
mod principal;
mod public;
mod request;
mod s3_actions;
mod shared_issuers;
mod statement;
mod subject;
mod supplied;
#[cfg(test)]
mod tests;
mod variable;

pub(crate) use context::AssumedKeys;
pub use context::{ConditionKey, ConditionKeys, KeyValues, OpenKeys, RequestContext, TlsVersion};
pub(crate) use decide::must_allow;
pub use decide::{decide, may_allow};
pub(crate) use decide::{
    decide_denies, decide_denies_under, decide_identity, decide_prospect, decide_prospect_under,
};
pub use document::Policy;
pub(crate) use implied::decide_implied;
pub use json::PolicyError;
pub use parse::PolicyKind;
pub use pattern::matches_ignoring_case;
pub use principal::NamedPrincipal;
pub use request::{
    AccessRequest, AclRules, Decision, NamedPolicy, ObjectFacts, ObjectState, Policies, Reason,
    Verdict,
};
pub use subject::{EntityId, EntityName, Subject, SubjectKind};
