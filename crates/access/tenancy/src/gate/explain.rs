//! Decides a request that an operator describes, with the policies that a real one would meet.

use std::borrow::Cow;
use std::sync::Arc;

use types::{AccessKeyId, AccountId, BucketName, QueueName, TableName};

use super::case::{Case, Question};
use super::grants::GrantsReader;
use super::{Caller, Gate, Refusal, Requester, Resource};
use crate::identity::{self, Entity as _, Role};
use crate::policy::{
    AssumedKeys, ConditionKey, ConditionKeys, Decision, EntityId, KeyValues, ObjectState, Reason,
    RequestContext,
};
use crate::{
    BucketRef, CredentialKind, IamResource, Principal, QueueAddress, TableAddress, TableRef, action,
};

/// The caller of an explained request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExplainedCaller {
    /// A request without a signature.
    Anonymous,
    /// The root of an account.
    Root(AccountId),
    /// A user of an account.
    User(AccountId, EntityId),
    /// A session of a role of an account, without session policies.
    Role(AccountId, EntityId),
    /// The holder of this key, with its session policies.
    Signer(Principal),
}

/// A [`Reason`] that outlives the policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecisionCause {
    /// The statement at this index, from 0, in the policy of this name.
    Statement(String, usize),
    /// No policy of this layer allows the request; see [`Reason::NoAllow`].
    NoAllow(&'static str),
    /// The caller is the owner's root.
    Root,
    /// An ACL allows the request.
    Acl,
    /// A rule outside the policies; the text names it.
    Rule(&'static str),
}

impl From<Reason<'_>> for DecisionCause {
    fn from(reason: Reason<'_>) -> Self {
        match reason {
            Reason::Statement { policy, index, .. } => Self::Statement(policy.to_owned(), index),
            Reason::NoAllow(layer) => Self::NoAllow(layer),
            Reason::Root => Self::Root,
            Reason::Acl => Self::Acl,
            Reason::Rule(rule) => Self::Rule(rule),
        }
    }
}

/// The decision on an explained request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The answer.
    pub decision: Decision,
    /// The statement or rule that decided.
    pub reason: String,
    /// The same as a value.
    pub cause: DecisionCause,
    /// The owner of the resource.
    pub owner: AccountId,
    /// The statement that denies an allowed request if its object is unversioned.
    pub unversioned_denial: Option<String>,
    /// The condition keys that no request has, after the name of the resource's policy or the limit that reads them.
    pub unsupplied_keys: Vec<(String, String)>,
}

/// The keys that the question names, and else those of a queue's tags, which a real request has too.
struct ExplainedKeys<'a> {
    given: &'a dyn ConditionKeys,
    tags: Option<&'a KeyValues>,
}

impl ConditionKeys for ExplainedKeys<'_> {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        let given = self.given.values(key);
        match self.tags {
            Some(tags) if given.is_empty() => tags.values(key),
            _ => given,
        }
    }
}

impl Gate {
    /// Decides `action` on `arn` for `caller`. It makes no proof and no entry in the audit log.
    ///
    /// # Errors
    /// [`Refusal::NoSuchBucket`] when the ARN names a missing bucket for another action than its creation; those of the store.
    #[runtime::boxed]
    pub async fn explain(
        &self,
        caller: &ExplainedCaller,
        (action, arn): (&str, &str),
        context: &RequestContext,
        keys: &dyn ConditionKeys,
    ) -> Result<Explanation, Refusal> {
        let principal = match caller {
            ExplainedCaller::Anonymous => None,
            ExplainedCaller::Signer(principal) => Some(principal.clone()),
            ExplainedCaller::Root(account)
            | ExplainedCaller::User(account, _)
            | ExplainedCaller::Role(account, _) => Some(stand_in(*account)?),
        };
        let mut case = self.case_of_arn(principal.as_ref().into(), action, arn).await?;
        let snapshot = self.kv.snapshot().await?;
        let reader = |account| GrantsReader::new(&*snapshot, &self.cache, account);
        match caller {
            ExplainedCaller::Anonymous | ExplainedCaller::Root(_) | ExplainedCaller::Signer(_) => {}
            ExplainedCaller::User(account, id) => {
                case.grants = reader(*account).user(id).await?.map(Arc::new);
            }
            ExplainedCaller::Role(account, id) => {
                case.grants = reader(*account).role(id, "explain").await?.map(Arc::new);
            }
        }
        let tags = case.rules.as_ref().map(|rules| &rules.tag_keys);
        let keys = &AssumedKeys(&ExplainedKeys { given: keys, tags });
        let requester = Requester { keys, ..Requester::new(principal.as_ref(), context) };
        let known = action::find(action);
        let reads_object = known.is_some_and(|known| known.reads_object);
        let object = if reads_object { ObjectState::Unread } else { ObjectState::Irrelevant };
        let action = known.map_or(action, |known| known.name);
        let arn = &case.arn_for(action, arn.to_owned());
        let question = Question { action, arn, object };
        let verdict = case.decide(requester, question);
        let twin =
            case.twin_denial(requester, question).filter(|_| verdict.decision != Decision::Deny);
        let limits = case.caller_tenant.iter().chain(&case.other_owner).flat_map(|it| &it.limit);
        let unsupplied =
            limits.chain(case.rules.iter().flat_map(|it| &it.policy)).flat_map(|named| {
                named
                    .policy
                    .unsupplied_keys()
                    .into_iter()
                    .map(|key| (named.name.clone(), key.to_owned()))
            });
        Ok(Explanation {
            decision: verdict.decision,
            reason: verdict.reason.to_string(),
            cause: verdict.reason.into(),
            owner: case.owner,
            unversioned_denial: twin.map(|reason| reason.to_string()),
            unsupplied_keys: unsupplied.collect(),
        })
    }

    pub(super) async fn case_of_arn(
        &self,
        caller: Caller<'_>,
        action: &str,
        arn: &str,
    ) -> Result<Case, Refusal> {
        let parts: Vec<&str> = arn.splitn(6, ':').collect();
        let (service, owner, path) = match parts[..] {
            ["arn", _, service, _, owner, path] => (service, owner.parse().ok(), path),
            _ => ("", None, ""),
        };
        let mut names = path.split('/');
        let first = names.next().unwrap_or_default();
        if service == "s3" && first != "*" && !action.eq_ignore_ascii_case("s3:CreateBucket") {
            let bucket = BucketName::new(first).map_err(|_| Refusal::NoSuchBucket)?;
            return Ok(BucketRef::resolve(self, caller, bucket).await?.1);
        }
        let table = names.next().filter(|_| service == "dynamodb").map(TableName::new);
        if let Some(Ok(name)) = table {
            let address = TableAddress { owner, name, part: None };
            return Ok(TableRef::resolve(self, caller, address).await?.1);
        }
        let owner = owner.or(caller.principal().map(|principal| principal.account));
        let owner = owner.ok_or(Refusal::AccessDenied)?;
        if service == "sqs"
            && let Ok(name) = QueueName::new(path)
        {
            return Ok(self.queue_case(caller, &QueueAddress { owner, name }).await?.case);
        }
        let mut trust = None;
        if first == "role" && action.to_ascii_lowercase().starts_with("sts:") {
            let name = path.rsplit('/').next().unwrap_or_default();
            let role = identity::find_named::<Role>(&*self.kv, owner, name).await?;
            trust = role.filter(|role| role.arn(owner) == arn).map(|role| role.trust);
        }
        let resource = IamResource { owner, arn: arn.to_owned(), trust };
        Ok(IamResource::resolve(self, caller, resource).await?.1)
    }
}

/// A root principal that only finds the resource and the tenant.
pub(super) fn stand_in(account: AccountId) -> Result<Principal, Refusal> {
    let access_key = AccessKeyId::new("EXPLAIN").map_err(|_| Refusal::AccessDenied)?;
    Ok(Principal { account, access_key, credential: CredentialKind::Configured })
}
