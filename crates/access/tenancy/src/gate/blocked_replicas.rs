//! The buckets in which a Deny of an ordinary action stops a sender who may replicate.
//!
//! No record says that a bucket receives replicas, or from whom. So this process keeps the last refused write of each
//! sender, and health decides it again: the finding ends as soon as the policy exempts the sender.

use std::collections::VecDeque;
use std::sync::Arc;

use kv::KvError;
use parking_lot::Mutex;
use types::{BucketName, UnixMillis};

use super::case::{Case, Question};
use super::ordinary::{EFFECT_KEYS, OrdinaryDenial};
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{Action as _, ReplicateDelete, ReplicateObject, ReplicateTags};
use crate::policy::{ConditionKey, Decision, KeyValues, ObjectState, RequestContext, decide};
use crate::{BucketRef, Principal};

const REPLICA_ACTIONS: [&str; 3] =
    [ReplicateObject::NAME, ReplicateTags::NAME, ReplicateDelete::NAME];
/// Each costs a health report one look-up. A sender that was evicted returns with its next retry.
const REFUSALS_MAX: usize = 32;
/// A sender that has not tried for so long has given up.
const REPORTED_FOR_MS: u64 = 24 * 3600 * 1000;

/// A bucket that refuses a sender's replica writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedReplica {
    /// The receiving bucket.
    pub bucket: BucketName,
    /// The sender's ARN.
    pub sender: String,
    /// The ordinary action that is denied, such as `s3:PutObject`.
    pub action: &'static str,
    /// The statement that denies it.
    pub statement: String,
}

struct RefusedWrite {
    bucket: BucketName,
    sender: Principal,
    action: &'static str,
    arn: String,
    context: RequestContext,
    keys: KeyValues,
}

/// The latest refusals of this process, oldest first.
#[derive(Default)]
pub(super) struct RefusedReplicas(Mutex<VecDeque<Arc<RefusedWrite>>>);

impl RefusedReplicas {
    /// Keeps a refused request, if it is a replica write that only a Deny of an ordinary action has stopped.
    pub(super) fn note(&self, case: &Case, requester: Requester<'_>, question: Question<'_>) {
        let Some(write) = RefusedWrite::new(case, requester, question) else { return };
        let mut writes = self.0.lock();
        writes.retain(|old| {
            old.bucket != write.bucket || old.sender.access_key != write.sender.access_key
        });
        if writes.len() == REFUSALS_MAX {
            writes.pop_front();
        }
        writes.push_back(Arc::new(write));
    }
}

impl RefusedWrite {
    fn new(case: &Case, requester: Requester<'_>, question: Question<'_>) -> Option<Self> {
        let action = REPLICA_ACTIONS.into_iter().find(|action| *action == question.action)?;
        let sender = requester.caller.principal()?;
        blocking_denial(case, requester, question)?;
        let (bucket, _) = question.arn.strip_prefix("arn:aws:s3:::")?.split_once('/')?;
        let effect_keys = EFFECT_KEYS.map(ConditionKey::new);
        let keys = KeyValues::copy(requester.keys, case.condition_keys().chain(&effect_keys));
        Some(Self {
            bucket: BucketName::new(bucket).ok()?,
            sender: sender.clone(),
            action,
            arn: question.arn.to_owned(),
            context: *requester.context,
            keys,
        })
    }
}

/// The Deny of an ordinary action, if the request would be allowed without it.
fn blocking_denial<'a>(
    case: &'a Case,
    requester: Requester<'_>,
    question: Question<'_>,
) -> Option<OrdinaryDenial<'a>> {
    match case.decide_by(requester, question, decide).decision {
        Decision::Allow => case.ordinary_denial(requester, question),
        Decision::Deny | Decision::NeedsObject => None,
    }
}

impl Gate {
    /// The senders that this process has refused in the day before `now`, and would refuse again.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn blocked_replicas(&self, now: UnixMillis) -> Result<Vec<BlockedReplica>, KvError> {
        let writes = self.refused_replicas.0.lock().clone();
        let mut blocked = Vec::new();
        for write in writes {
            match self.decide_again(&write, now).await? {
                Some(replica) => blocked.push(replica),
                None => self.refused_replicas.0.lock().retain(|kept| !Arc::ptr_eq(kept, &write)),
            }
        }
        Ok(blocked)
    }

    async fn decide_again(
        &self,
        write: &RefusedWrite,
        now: UnixMillis,
    ) -> Result<Option<BlockedReplica>, KvError> {
        if now.0.abs_diff(write.context.time.0) > REPORTED_FOR_MS {
            return Ok(None);
        }
        let requester =
            Requester { keys: &write.keys, ..Requester::new(&write.sender, &write.context) };
        let case = match BucketRef::resolve(self, requester.caller, write.bucket.clone()).await {
            Ok((_, case)) => case,
            Err(Refusal::Kv(error)) => return Err(error),
            Err(_) => return Ok(None),
        };
        let question =
            Question { action: write.action, arn: &write.arn, object: ObjectState::Irrelevant };
        Ok(blocking_denial(&case, requester, question).map(|denial| BlockedReplica {
            bucket: write.bucket.clone(),
            sender: case.subject().map(ToString::to_string).unwrap_or_default(),
            action: denial.action,
            statement: denial.verdict.reason.to_string(),
        }))
    }
}
