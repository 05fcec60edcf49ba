//! An authenticated request: its input, and its questions to the gate.

use std::ops::RangeInclusive;

use bucket_rules::EventTarget;
use events::{EventError, EventQueue, Events};
use http::StatusCode;
use serde_json::Value;
use tenancy::action::{Action, Unconditional};
use tenancy::audit::RefusingRule;
use tenancy::metering::Resource;
use tenancy::policy::KeyValues;
use tenancy::{
    Gate, IamResource, Principal, QueueAddress, QueueRef, Refusal, RequestContext, Requester,
};
use tokio::sync::watch;
use types::{AccountId, QueueName};

use crate::error::{ApiError, ApiResult, clip};

pub(crate) struct EventCall<'a> {
    pub(crate) events: &'a Events,
    pub(crate) gate: &'a Gate,
    /// Turns true when the server stops.
    pub(crate) stopped: &'a watch::Receiver<bool>,
    pub(crate) principal: Principal,
    pub(crate) context: RequestContext,
    pub(crate) keys: KeyValues,
    /// The scheme and the host by which the client has reached this server.
    pub(crate) origin: String,
    /// The request's `X-Amzn-Trace-Id`.
    pub(crate) trace_header: Option<&'a str>,
    pub(crate) input: Value,
}

/// A queue on which the gate has allowed the request.
pub(crate) struct OpenedQueue {
    pub(crate) queue: EventQueue,
    /// The caller's `aws:userid`.
    pub(crate) caller_id: String,
}

impl EventCall<'_> {
    pub(crate) fn arn(&self, target: &EventTarget) -> String {
        target.arn(&self.events.region, self.principal.account)
    }

    /// The caller's tenant, if the caller may do `A` to its `target`. Topics and lists have no policy, so no other tenant may.
    pub(crate) async fn may<A: Action<Resource = IamResource>>(
        &self,
        target: EventTarget,
    ) -> ApiResult<AccountId> {
        let resource =
            IamResource { owner: self.principal.account, arn: self.arn(&target), trust: None };
        let requester =
            Requester { keys: &self.keys, ..Requester::new(&self.principal, &self.context) };
        Ok(self.gate.authorize_request::<A>(requester, resource).await?.resource().owner)
    }

    /// Whether `target` belongs to another tenant, to whose callers no policy can grant `A`. The caller then refuses
    /// the request, and the audit log has that refusal.
    pub(crate) async fn is_barred<A: Action>(
        &self,
        owner: AccountId,
        target: &EventTarget,
    ) -> bool {
        if owner == self.principal.account {
            return false;
        }
        let arn = target.arn(&self.events.region, owner);
        let rule = RefusingRule::OtherTenant(owner);
        self.gate.report_refusal(&self.principal, &self.context, A::NAME, &arn, rule).await;
        true
    }

    pub(crate) fn queue_arn(&self, owner: AccountId, name: &str) -> String {
        EventTarget::Queue(name.to_owned()).arn(&self.events.region, owner)
    }

    pub(crate) async fn is_format_4(&self) -> ApiResult<bool> {
        Ok(self.events.is_format_4().await.map_err(EventError::from)?)
    }

    /// The place of a queue of `owner`, by default of the caller's tenant.
    pub(crate) fn address(&self, owner: Option<&str>, name: &str) -> ApiResult<QueueAddress> {
        let owner = match owner {
            Some(account) => account.parse().map_err(|_| self.invalid_address(name))?,
            None => self.principal.account,
        };
        let name = QueueName::new(name).map_err(|_| EventError::NoQueue(clip(name)))?;
        Ok(QueueAddress { owner, name })
    }

    fn invalid_address(&self, name: &str) -> ApiError {
        let message = format!(
            "The address of the queue has no account number. The URL of this tenant's queue is {}/{}/{}.",
            clip(&self.origin),
            self.principal.account,
            clip(name)
        );
        ApiError::new("InvalidAddress", message).with_status(StatusCode::NOT_FOUND)
    }

    /// The place that `QueueUrl` names. The URL's host does not matter, and a bare name is one of the caller's tenant.
    fn address_in_url(&self) -> ApiResult<QueueAddress> {
        let mut parts = text(&self.input, "QueueUrl")?.trim_end_matches('/').rsplit('/');
        let name = parts.next().unwrap_or_default();
        self.address(parts.next(), name)
    }

    /// Asks the gate about a queue that need not exist. `keys` are the operation's own condition keys.
    pub(crate) async fn may_queue<A: Action<Resource = QueueRef, Depends = Unconditional>>(
        &self,
        address: &QueueAddress,
        keys: &KeyValues,
    ) -> ApiResult<QueueRef> {
        front::trace_queue(&address.name);
        let keys = self.keys.clone().with(keys);
        let proof =
            self.gate.authorize_queue::<A>(&self.principal, &self.context, keys, address.clone());
        Ok(proof.await.map_err(|refusal| self.refused(address, refusal))?.into_resource())
    }

    /// A URL from another server has another account, and a bare denial would send its user to the policies.
    fn refused(&self, address: &QueueAddress, refusal: Refusal) -> ApiError {
        let is_foreign = address.owner != self.principal.account;
        let needs_hint = is_foreign && matches!(refusal, Refusal::AccessDenied);
        let mut error = ApiError::from(refusal);
        if needs_hint {
            error.message += &format!(
                ": the queue's URL names the account {}, and the key belongs to {}",
                address.owner, self.principal.account
            );
        }
        error
    }

    /// The queue at `address`, if the caller may do `A` to it. Its owner pays for the request.
    pub(crate) async fn open<A: Action<Resource = QueueRef, Depends = Unconditional>>(
        &self,
        address: &QueueAddress,
        keys: &KeyValues,
    ) -> ApiResult<OpenedQueue> {
        let found = self.may_queue::<A>(address, keys).await?;
        let queue = EventQueue::authorized(&found)?;
        self.charge(&queue).await?;
        Ok(OpenedQueue { queue, caller_id: found.caller_id })
    }

    /// Counts the request in the usage of `queue`.
    pub(crate) async fn charge(&self, queue: &EventQueue) -> ApiResult<()> {
        // Release 0.3 cannot read a history of usage that names a queue.
        if self.is_format_4().await? {
            front::charge(queue.tenant, Resource::Queue(queue.name.clone()));
        }
        Ok(())
    }

    /// [`Self::open`] for the queue of `QueueUrl`, whose policy may admit other tenants.
    pub(crate) async fn queue<A: Action<Resource = QueueRef, Depends = Unconditional>>(
        &self,
    ) -> ApiResult<OpenedQueue> {
        self.open::<A>(&self.address_in_url()?, &KeyValues::new()).await
    }

    /// [`Self::queue`] for an action that, as on AWS, no policy can grant to another tenant.
    pub(crate) async fn own_queue<A: Action<Resource = QueueRef, Depends = Unconditional>>(
        &self,
        keys: &KeyValues,
    ) -> ApiResult<EventQueue> {
        let address = self.address_in_url()?;
        let target = EventTarget::Queue(address.name.to_string());
        if self.is_barred::<A>(address.owner, &target).await {
            return Err(self.refused(&address, Refusal::AccessDenied));
        }
        Ok(self.open::<A>(&address, keys).await?.queue)
    }
}

pub(crate) fn text<'v>(input: &'v Value, name: &str) -> ApiResult<&'v str> {
    input[name].as_str().ok_or_else(|| ApiError::missing(name))
}

/// The texts of a list, which may be absent.
pub(crate) fn texts<'v>(input: &'v Value, name: &str) -> ApiResult<Vec<&'v str>> {
    let texts = match &input[name] {
        Value::Null => Some(Vec::new()),
        list => list.as_array().and_then(|items| items.iter().map(Value::as_str).collect()),
    };
    texts.ok_or_else(|| ApiError::invalid(format!("{name} must be a list of texts.")))
}

/// The entries of the map `name`, which may be absent.
pub(crate) fn entries<'v>(map: &'v Value, name: &str) -> ApiResult<Vec<(&'v String, &'v Value)>> {
    match map {
        Value::Null => Ok(Vec::new()),
        Value::Object(entries) => Ok(entries.iter().collect()),
        _ => Err(ApiError::invalid(format!("{name} must be a map."))),
    }
}

/// Whether `text` can be the id of an entry, or the label of a permission.
pub(crate) fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=80).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The query protocol sends numbers as text, and so do attributes.
pub(crate) fn number(
    input: &Value,
    name: &str,
    range: RangeInclusive<u64>,
) -> ApiResult<Option<u64>> {
    let value = &input[name];
    match value.as_u64().or_else(|| value.as_str()?.parse().ok()) {
        None if value.is_null() => Ok(None),
        Some(number) if range.contains(&number) => Ok(Some(number)),
        _ => {
            let reason = match range.into_inner() {
                (0, max) => format!("Must be >= 0 and <= {max}, if provided"),
                (min, max) => format!("Must be between {min} and {max}, if provided"),
            };
            let shown = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            Err(ApiError::invalid_member(name, &shown, &reason))
        }
    }
}

/// Refuses a member that asks for a feature that is not built. An empty one asks for nothing.
pub(crate) fn refuse_unbuilt(name: &str, value: &Value) -> ApiResult<()> {
    let is_empty = match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    };
    if is_empty {
        return Ok(());
    }
    Err(ApiError::not_implemented(format!(
        "The member {name} is not implemented. Nothing was changed."
    )))
}
