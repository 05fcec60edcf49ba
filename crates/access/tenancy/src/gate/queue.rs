//! Decides on a queue. Its policy and its tags are in its own record, which the proof passes on.

use kv::{KvError, Versioned, control};

use super::case::{Case, Question};
use super::look_ups::LookUps;
use super::{Caller, Gate, Refusal, Requester};
use crate::action::Action;
use crate::action::events::SendMessage;
use crate::policy::{Decision, KeyValues, RequestContext, Subject, SubjectKind};
use crate::{Authorized, Principal, QueueAddress, QueueRef};

/// The principal under which buckets send their events.
const S3_SERVICE: &str = "s3.amazonaws.com";

/// A caller, a queue and the policies of both, before the decision.
pub(super) struct QueueCase {
    pub(super) case: Case,
    record: Option<Versioned>,
    arn: String,
}

impl QueueCase {
    /// The request's `keys`, and those of the queue's tags.
    fn keys(&self, keys: KeyValues) -> KeyValues {
        match &self.case.rules {
            Some(rules) => keys.with(&rules.tag_keys),
            None => keys,
        }
    }
}

impl Gate {
    /// Decides whether `principal` may perform `A` on the queue at `address`, which need not exist.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn authorize_queue<A: Action<Resource = QueueRef>>(
        &self,
        principal: &Principal,
        context: &RequestContext,
        keys: KeyValues,
        address: QueueAddress,
    ) -> Result<Authorized<A>, Refusal> {
        let found = self.queue_case(principal.into(), &address).await?;
        let keys = found.keys(keys);
        let QueueCase { case, record, arn } = found;
        let requester = Requester { keys: &keys, ..Requester::new(principal, context) };
        case.require(self, requester, Question::of::<A>(&arn), A::EFFECT)?;
        let caller_id = case.subject().map(Subject::user_id).unwrap_or_default();
        let queue = QueueRef { address, record, caller_id };
        Ok(Authorized::new(Some(principal.clone()), queue, None).with_floor(case.floor))
    }

    /// Whether the queue's policy lets S3 send the events of `bucket`, which belongs to the queue's tenant. It makes no
    /// entry in the audit log.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn queue_admits_events(
        &self,
        address: &QueueAddress,
        bucket: &str,
        context: &RequestContext,
    ) -> Result<bool, KvError> {
        let subject = Subject::new(None, SubjectKind::Service(S3_SERVICE));
        let caller = Caller::Unsigned(Some(&subject));
        let found = self.queue_case(caller, address).await?;
        let mut keys = KeyValues::new();
        keys.push("aws:SourceArn", format!("arn:aws:s3:::{bucket}"));
        keys.push("aws:SourceAccount", address.owner.to_string());
        let keys = found.keys(keys);
        let requester = Requester { keys: &keys, ..Requester::new(caller, context) };
        let verdict = found.case.decide(requester, Question::of::<SendMessage>(&found.arn));
        Ok(verdict.decision == Decision::Allow)
    }

    #[runtime::boxed]
    pub(super) async fn queue_case<'a>(
        &'a self,
        caller: Caller<'a>,
        address: &QueueAddress,
    ) -> Result<QueueCase, KvError> {
        let QueueAddress { owner, name } = address;
        let key = control::QUEUE.key(&[owner, name])?;
        let mut look_ups = LookUps::begin(self);
        let (record, mut case) = loop {
            let (tenant, record, floor) = self.look_up(caller, Some(&key)).await?;
            let case = Case { floor, ..self.case(caller, tenant, *owner).await? };
            if look_ups.accept(&case) {
                break (record, case);
            }
        };
        case.rules = record.as_ref().map(|record| self.cache.queue(key, record));
        let arn = format!("arn:aws:sqs:{}:{owner}:{name}", self.region);
        Ok(QueueCase { case, record, arn })
    }
}
