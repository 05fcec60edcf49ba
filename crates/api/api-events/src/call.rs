//! An authenticated request: its input, and its questions to the gate.

use std::ops::RangeInclusive;

use bucket_rules::EventTarget;
use events::Events;
use serde_json::Value;
use tenancy::action::Action;
use tenancy::policy::KeyValues;
use tenancy::{Gate, IamResource, Principal, RequestContext, Requester};
use tokio::sync::watch;
use types::AccountId;

use crate::error::{ApiError, ApiResult};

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
    pub(crate) input: Value,
}

impl EventCall<'_> {
    pub(crate) fn arn(&self, target: &EventTarget) -> String {
        target.arn(&self.events.region, self.principal.account)
    }

    /// The caller's tenant, if the caller may do `A` to its `target`. Targets have no policy, so no other tenant may.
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

    /// Refuses an account in a URL or an ARN that is not the caller's.
    pub(crate) fn require_own(&self, account: &str) -> ApiResult<()> {
        if account == self.principal.account.to_string() {
            Ok(())
        } else {
            Err(tenancy::Refusal::AccessDenied.into())
        }
    }
}

pub(crate) fn text<'v>(input: &'v Value, name: &str) -> ApiResult<&'v str> {
    let missing = || {
        ApiError::new("MissingParameter", format!("The request must contain the parameter {name}."))
    };
    input[name].as_str().ok_or_else(missing)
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
        _ => Err(ApiError::invalid(format!(
            "{name} must be a number from {} to {}.",
            range.start(),
            range.end()
        ))),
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

/// The client's own text, short enough for a message.
pub(crate) fn clip(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(80).collect()
}
