//! The buckets in which a Deny of an ordinary action stops a sender who may replicate.
//!
//! No setting says that a bucket receives replicas, or from whom. So the gate notes each bucket's last refused write, and a
//! worker stores it as `/blocked-replicas/{bucket}`. Health on any machine decides that write again: the finding ends as
//! soon as the policy exempts the sender.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kv::control::{self, BLOCKED_REPLICA, FORMAT_VERSION};
use kv::{Batch, Cursor, Entry, KeyRange, KvError, Write};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use types::{BucketName, UnixMillis};

use super::case::{Case, Question};
use super::ordinary::{EFFECT_KEYS, OrdinaryDenial};
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{Action as _, ReplicateDelete, ReplicateObject, ReplicateTags};
use crate::policy::{ConditionKey, Decision, KeyValues, ObjectState, RequestContext, decide};
use crate::{Author, BucketRef, Principal};

const REPLICA_ACTIONS: [&str; 3] =
    [ReplicateObject::NAME, ReplicateTags::NAME, ReplicateDelete::NAME];
/// The most in memory, and the most records. Each costs a health report one decision.
const REFUSALS_MAX: usize = 32;
/// A sender that has not tried for so long has given up.
const REPORTED_FOR_MS: u64 = 24 * 3600 * 1000;
/// A sender's retries rewrite its record once in this time.
const RENEWED_AFTER_MS: u64 = 3600 * 1000;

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

/// The stored form of a [`RefusedWrite`].
#[derive(Serialize, Deserialize)]
struct RefusalRecord {
    v: u32,
    bucket: String,
    sender: Author,
    action: String,
    arn: String,
    at_ms: UnixMillis,
    keys: Vec<(String, String)>,
}

/// The refusals of this process that no record covers yet, oldest first. An evicted one returns with the next retry.
#[derive(Default)]
pub(super) struct RefusedReplicas(Mutex<VecDeque<Arc<RefusedWrite>>>);

impl RefusedReplicas {
    /// Keeps a refused request, if it is a replica write that only a Deny of an ordinary action has stopped.
    pub(super) fn note(&self, case: &Case, requester: Requester<'_>, question: Question<'_>) {
        let Some(write) = RefusedWrite::new(case, requester, question) else { return };
        let mut writes = self.0.lock();
        writes.retain(|old| old.bucket != write.bucket);
        if writes.len() == REFUSALS_MAX {
            writes.pop_front();
        }
        writes.push_back(Arc::new(write));
    }

    fn all(&self) -> VecDeque<Arc<RefusedWrite>> {
        self.0.lock().clone()
    }

    fn forget(&self, write: &Arc<RefusedWrite>) {
        self.0.lock().retain(|kept| !Arc::ptr_eq(kept, write));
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

    /// `None` for a damaged record, which the sender's next retry replaces.
    fn decode(entry: &Entry) -> Option<Self> {
        let record: RefusalRecord = control::parse(&entry.value)?;
        let sender = record.sender.acting_at(record.at_ms);
        let mut keys = KeyValues::new();
        for (name, value) in record.keys {
            keys.push(&name, value);
        }
        Some(Self {
            bucket: BucketName::new(record.bucket.as_str()).ok()?,
            sender: sender.principal()?.clone(),
            action: REPLICA_ACTIONS.into_iter().find(|action| *action == record.action)?,
            arn: record.arn,
            context: *sender.context(),
            keys,
        })
    }

    fn to_record(&self, sender: Author) -> RefusalRecord {
        RefusalRecord {
            v: FORMAT_VERSION,
            bucket: self.bucket.to_string(),
            sender,
            action: self.action.to_owned(),
            arn: self.arn.clone(),
            at_ms: self.context.time,
            keys: self.keys.to_pairs(),
        }
    }

    fn requester(&self) -> Requester<'_> {
        Requester { keys: &self.keys, ..Requester::new(&self.sender, &self.context) }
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
    /// The buckets that have refused a sender on any machine in the day before `now`, and would refuse it again.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn blocked_replicas(&self, now: UnixMillis) -> Result<Vec<BlockedReplica>, KvError> {
        // A refusal leaves the memory after its commit, so this order of reads misses none.
        let mut writes = self.refused_replicas.all();
        for entry in self.refusal_records().await? {
            writes.extend(RefusedWrite::decode(&entry).map(Arc::new));
        }
        let mut blocked = BTreeMap::new();
        for write in writes {
            if let Some(replica) = self.decide_again(&write, now).await? {
                blocked.insert(write.bucket.clone(), replica);
            }
        }
        Ok(blocked.into_values().collect())
    }

    /// The batches that delete stale records and store this process's refusals. Commit them in order; the next call
    /// repeats what has not committed.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn blocked_replica_changes(&self, now: UnixMillis) -> Result<Vec<Batch>, KvError> {
        let mut batches = Vec::new();
        let mut recorded_at = BTreeMap::new();
        for entry in self.refusal_records().await? {
            if let Some(write) = RefusedWrite::decode(&entry)
                && self.decide_again(&write, now).await?.is_some()
            {
                recorded_at.insert(write.bucket, write.context.time);
            } else {
                let mut batch = Batch::default();
                batch.unchanged(entry.key.clone(), Some(entry.revision));
                batch.write(Write::Delete(entry.key));
                batches.push(batch);
            }
        }
        for write in self.refused_replicas.all() {
            let last = recorded_at.get(&write.bucket).copied();
            let is_covered =
                last.is_some_and(|at| write.context.time.0.saturating_sub(at.0) < RENEWED_AFTER_MS);
            if is_covered || self.decide_again(&write, now).await?.is_none() {
                self.refused_replicas.forget(&write);
            } else if last.is_some() || recorded_at.len() < REFUSALS_MAX {
                recorded_at.insert(write.bucket.clone(), write.context.time);
                batches.extend(self.record_refusal(&write).await?);
            }
        }
        Ok(batches)
    }

    async fn refusal_records(&self) -> Result<Vec<Entry>, KvError> {
        let range = KeyRange::prefix(&BLOCKED_REPLICA.prefix(&[])?);
        let mut cursor = Cursor::live(&*self.kv, range);
        let mut entries = Vec::new();
        while let Some(entry) = cursor.next().await? {
            entries.push(entry);
        }
        Ok(entries)
    }

    /// `None` when the sender was revoked. The batch needs no guard, because any machine's refusal serves as well.
    async fn record_refusal(&self, write: &RefusedWrite) -> Result<Option<Batch>, KvError> {
        let sender = match self.author(write.requester()).await {
            Ok(sender) => sender,
            Err(Refusal::Kv(error)) => return Err(error),
            Err(_) => return Ok(None),
        };
        let key = BLOCKED_REPLICA.key(&[&write.bucket])?;
        let mut batch = Batch::default();
        batch.put(key, control::encode(&write.to_record(sender))?);
        Ok(Some(batch))
    }

    async fn decide_again(
        &self,
        write: &RefusedWrite,
        now: UnixMillis,
    ) -> Result<Option<BlockedReplica>, KvError> {
        if now.0.abs_diff(write.context.time.0) > REPORTED_FOR_MS {
            return Ok(None);
        }
        let requester = write.requester();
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
