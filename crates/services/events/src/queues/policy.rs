//! The policy of a queue: its validation, its edits by label, and its effect on events. The gate enforces it for clients.

use bucket_rules::{EventTarget, NotificationRules};
use kv::KvError;
use serde_json::{Map, Value, json};
use tenancy::identity::{StorePolicyError, StoredPolicy};
use tenancy::policy::{Policy, PolicyKind};
use tenancy::{BucketRef, QueueAddress, RequestContext};
use types::AccountId;

use super::record::{EventQueue, QueueSettings};
use crate::error::EventError;
use crate::handle::Events;

/// A statement that allows actions to other tenants.
#[derive(Clone, Debug)]
pub struct QueuePermission {
    /// The statement's `Sid`.
    pub label: String,
    /// The tenants.
    pub accounts: Vec<AccountId>,
    /// The names of the actions, without their service.
    pub actions: Vec<String>,
}

impl Events {
    /// Parses the policy of a queue, and looks its principals up.
    ///
    /// # Errors
    /// [`EventError::Policy`], [`EventError::NeedsFormat5`], and those of the store.
    #[runtime::boxed]
    pub async fn validate_queue_policy(&self, text: &str) -> Result<StoredPolicy, EventError> {
        match StoredPolicy::validate(&*self.feeds.kv, text, PolicyKind::Queue).await {
            Ok((stored, policy)) => {
                if policy.needs_format_5() {
                    let feature = "a statement without the ARN of a queue as its Resource";
                    self.require_format_5(feature).await?;
                }
                Ok(stored)
            }
            Err(StorePolicyError::Invalid(error)) => Err(error.into()),
            Err(StorePolicyError::Kv(error)) => Err(error.into()),
        }
    }

    /// The text of a queue's policy, with the present names of its principals.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn shown_queue_policy(&self, policy: &StoredPolicy) -> Result<String, KvError> {
        policy.shown(&*self.feeds.kv).await
    }

    /// Adds a statement to a queue's policy.
    ///
    /// # Errors
    /// [`EventError`], also if the label is taken.
    #[runtime::boxed]
    pub async fn add_permission(
        &self,
        queue: &EventQueue,
        permission: &QueuePermission,
    ) -> Result<(), EventError> {
        let QueuePermission { label, accounts, actions } = permission;
        let roots = accounts.iter().map(|account| format!("arn:aws:iam::{account}:root"));
        let statement = json!({
            "Sid": label,
            "Effect": "Allow",
            "Principal": { "AWS": one_or_list(roots.collect()) },
            "Action": one_or_list(actions.iter().map(|action| format!("SQS:{action}")).collect()),
            "Resource": self.arn_of(queue),
        });
        self.validate_queue_policy(&json!({ "Statement": statement }).to_string()).await?;
        let add = |statements: &mut Vec<Value>| {
            if statements.iter().any(|it| it["Sid"] == label.as_str()) {
                return Err(invalid_label(label, "Already exists"));
            }
            statements.push(statement.clone());
            Ok(())
        };
        let arn = self.arn_of(queue);
        self.change_queue(queue, &|settings| edit_statements(settings, &arn, add)).await
    }

    /// Removes the statements with this `Sid` from a queue's policy, and the policy with its last statement.
    ///
    /// # Errors
    /// [`EventError`], also if there is no such statement.
    #[runtime::boxed]
    pub async fn remove_permission(
        &self,
        queue: &EventQueue,
        label: &str,
    ) -> Result<(), EventError> {
        let remove = |statements: &mut Vec<Value>| {
            if statements.iter().all(|it| it["Sid"] != label) {
                return Err(invalid_label(label, "can't find label"));
            }
            statements.retain(|it| it["Sid"] != label);
            Ok(())
        };
        let arn = self.arn_of(queue);
        self.change_queue(queue, &|settings| edit_statements(settings, &arn, remove)).await
    }

    fn arn_of(&self, queue: &EventQueue) -> String {
        EventTarget::Queue(queue.name.to_string()).arn(&self.region, queue.tenant)
    }

    /// Refuses rules that name a queue whose policy does not admit the events of `bucket`.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn check_queue_policies(
        &self,
        bucket: &BucketRef,
        rules: &NotificationRules,
    ) -> Result<(), EventError> {
        for target in rules.by_target().keys() {
            let EventTarget::Queue(name) = target else { continue };
            let queue = self.queue(bucket.owner, name).await?;
            self.require_events_admitted(&queue, bucket.name.as_str()).await?;
        }
        Ok(())
    }

    /// A queue without a policy takes the events of all buckets of its tenant.
    pub(super) async fn require_events_admitted(
        &self,
        queue: &EventQueue,
        bucket: &str,
    ) -> Result<(), EventError> {
        if queue.settings.policy.is_none() {
            return Ok(());
        }
        let address = QueueAddress { owner: queue.tenant, name: queue.name.clone() };
        // An event crosses no client's connection, so a policy that requires TLS admits it.
        let now = self.feeds.runtime.clock.now();
        let context = RequestContext { is_secure: true, ..RequestContext::at(now) };
        if self.gate.queue_admits_events(&address, bucket, &context).await? {
            return Ok(());
        }
        Err(EventError::invalid(format!(
            "the policy of the queue {} must allow sqs:SendMessage to the service s3.amazonaws.com for the bucket {bucket}",
            queue.name
        )))
    }
}

fn invalid_label(label: &str, reason: &str) -> EventError {
    EventError::invalid(format!(
        "Value {label:.80} for parameter Label is invalid. Reason: {reason}."
    ))
}

fn one_or_list(mut items: Vec<String>) -> Value {
    if items.len() == 1 { items.remove(0).into() } else { items.into() }
}

/// The other statements stay bound to their principals, so a user that was deleted and created again gains nothing.
fn edit_statements(
    settings: &mut QueueSettings,
    queue_arn: &str,
    edit: impl Fn(&mut Vec<Value>) -> Result<(), EventError>,
) -> Result<(), EventError> {
    let former = settings.policy.take();
    let mut document = match &former {
        Some(policy) => serde_json::from_str(&policy.text)
            .map_err(|_| KvError::Corrupt("the policy of a queue cannot be read".to_owned()))?,
        None => Map::from_iter([
            ("Version".to_owned(), "2008-10-17".into()),
            ("Id".to_owned(), format!("{queue_arn}/SQSDefaultPolicy").into()),
        ]),
    };
    let mut statements = match document.remove("Statement") {
        Some(Value::Array(statements)) => statements,
        single => Vec::from_iter(single),
    };
    edit(&mut statements)?;
    if statements.is_empty() {
        return Ok(());
    }
    document.insert("Statement".to_owned(), statements.into());
    let text = Value::Object(document).to_string();
    Policy::parse(&text, PolicyKind::Queue)?;
    let mut principal_ids = former.map(|policy| policy.principal_ids).unwrap_or_default();
    principal_ids.retain(|arn, _| text.contains(arn.as_str()));
    settings.policy = Some(StoredPolicy { text, principal_ids });
    Ok(())
}
