//! Predicts which actions a caller could get allowed, so that a user interface offers no others.

use std::borrow::Cow;

use super::case::{Case, DecisionRule, Question};
use super::{Gate, Refusal, Requester};
use crate::Principal;
use crate::action::{self, Effect};
use crate::policy::{
    ConditionKey, ConditionKeys, Decision, KeyValues, ObjectState, RequestContext, decide_prospect,
    decide_prospect_under,
};

/// The beginnings of the condition keys to which only a real request gives a value.
const REQUEST_KEYS: [&str; 6] =
    ["s3:", "dynamodb:", "iam:", "sts:", "aws:requesttag/", "aws:tagkeys"];
const RESOURCE_TAG: &str = "aws:resourcetag/";

/// The keys of a request that is not written yet.
struct ProspectKeys {
    known: KeyValues,
    /// The gate reads the tags of a queue itself. Those of other resources come from their faces.
    has_resource_tags: bool,
}

impl ConditionKeys for ProspectKeys {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        self.known.values(key)
    }

    fn is_open(&self, key: &ConditionKey) -> bool {
        let name = key.lower();
        REQUEST_KEYS.iter().any(|start| name.starts_with(start))
            || (name.starts_with(RESOURCE_TAG) && !self.has_resource_tags)
    }
}

impl Gate {
    /// Says for each of `actions` whether some request of `principal` on `arn` could be allowed on this site. `false` is
    /// certain, `true` is not. An `arn` that ends with `*` stands for any one resource that begins like it. `client` has
    /// the keys that all of the caller's requests share. It makes no proof and no entry in the audit log.
    ///
    /// # Errors
    /// [`Refusal::NoSuchBucket`] when `arn` names a missing bucket, unless the first action creates it; those of the store.
    #[runtime::boxed]
    pub async fn prospects(
        &self,
        principal: &Principal,
        context: &RequestContext,
        client: KeyValues,
        actions: &[&str],
        arn: &str,
    ) -> Result<Vec<bool>, Refusal> {
        let Some(first) = actions.first() else { return Ok(Vec::new()) };
        // A pattern of buckets' names has no bucket to look up, so only the caller's own policies apply.
        let is_many_buckets = arn.starts_with("arn:aws:s3:") && !arn.contains('/');
        let looked_up = if is_many_buckets && arn.ends_with('*') { "*" } else { arn };
        let case = self.case_of_arn(principal.into(), first, looked_up).await?;
        let known = match &case.rules {
            Some(rules) => client.with(&rules.tag_keys),
            None => client,
        };
        let has_resource_tags = arn.starts_with("arn:aws:sqs:") && !arn.ends_with('*');
        let keys = ProspectKeys { known, has_resource_tags };
        let requester = Requester { keys: &keys, ..Requester::new(principal, context) };
        Ok(actions.iter().map(|action| case.has_prospect(self, requester, action, arn)).collect())
    }
}

impl Case {
    fn has_prospect(&self, gate: &Gate, requester: Requester<'_>, action: &str, arn: &str) -> bool {
        let known = action::find(action);
        let is_read = known.is_some_and(|known| known.effect == Effect::Read);
        if !is_read && self.write_refusal(gate).is_some() {
            return false;
        }
        let action = known.map_or(action, |known| known.name);
        let reads_object = known.is_some_and(|known| known.reads_object);
        let object = if reads_object { ObjectState::Unread } else { ObjectState::Irrelevant };
        let arn = self.arn_for(action, arn.to_owned());
        let (arn, rule): (&str, DecisionRule) = match arn.strip_suffix('*') {
            Some(prefix) if !takes_literal_star(action) => (prefix, decide_prospect_under),
            _ => (&arn, decide_prospect),
        };
        let verdict = self.decide_by(requester, Question { action, arn, object }, rule);
        verdict.decision == Decision::Allow
    }
}

/// Whether real requests for `action` are judged on an ARN that ends with `*`.
fn takes_literal_star(action: &str) -> bool {
    let lists = ["s3:ListAllMyBuckets", "dynamodb:List", "sqs:ListQueues", "sns:ListTopics"];
    action.starts_with("ce:") || lists.iter().any(|list| action.starts_with(list))
}
