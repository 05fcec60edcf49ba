//! Decides whether a caller may perform an action on a resource. The decision is a pure function of its question.
//!
//! Not here: finding the resource and its owner, and making proofs. The gate does both.

use types::{AccountId, BucketName, ObjectKey, TableName};

use crate::{Principal, RequestContext};

/// Everything that a decision may depend on.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    /// Who asks.
    pub caller: &'a Principal,
    /// The action's name, such as `s3:GetObject`.
    pub action: &'static str,
    /// The account that owns the resource, or would own it.
    pub owner: AccountId,
    /// The resource within that account.
    pub resource: ResourceName<'a>,
    /// The circumstances of the request.
    pub context: &'a RequestContext,
}

/// A resource as a policy names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceName<'a> {
    /// The account itself.
    Account,
    /// A bucket, which need not exist yet.
    Bucket(&'a BucketName),
    /// At least one object of a bucket. A batch asks this before it asks for each key; the answer makes no proof.
    SomeObject(&'a BucketName),
    /// One object.
    Object(&'a BucketName, &'a ObjectKey),
    /// A table with its indexes and its stream.
    Table(&'a TableName),
}

/// The answer to an [`AccessRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Decision {
    /// The caller may proceed.
    Allow,
    /// The caller may not.
    Deny,
}

/// An account may do everything to its own resources and nothing to those of others.
pub fn decide(request: &AccessRequest<'_>) -> Decision {
    let is_owner = request.caller.account == request.owner;
    let is_expected = request.context.expected_owner.is_none_or(|owner| owner == request.owner);
    if is_owner && is_expected { Decision::Allow } else { Decision::Deny }
}

#[cfg(test)]
mod tests {
    use types::AccessKeyId;

    use super::*;

    #[test]
    fn only_the_expected_owner_is_allowed() {
        let account = |number| AccountId::new(number).expect("an account");
        let access_key = AccessKeyId::new("KEY").expect("an id");
        let caller = &Principal { account: account(1), access_key };
        for (owner, expected_owner, decision) in [
            (1, None, Decision::Allow),
            (1, Some(1), Decision::Allow),
            (1, Some(2), Decision::Deny),
            (2, None, Decision::Deny),
            (2, Some(1), Decision::Deny),
            (2, Some(2), Decision::Deny),
        ] {
            let context = &RequestContext::default().expecting(expected_owner.map(account));
            let (action, resource) = ("s3:ListAllMyBuckets", ResourceName::Account);
            let request =
                AccessRequest { caller, action, owner: account(owner), resource, context };
            assert_eq!(decide(&request), decision, "{request:?}");
        }
    }
}
