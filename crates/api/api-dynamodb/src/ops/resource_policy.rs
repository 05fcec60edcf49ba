//! PutResourcePolicy, GetResourcePolicy and DeleteResourcePolicy.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/access-control-resource-based.html>

use serde::Deserialize;
use serde_json::json;
use tables::engine::{ExpectedPolicy, TablePolicyError};
use tenancy::action::GetResourcePolicy;
use types::Revision;

use super::tags::resource;
use super::unbuilt;
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    resource_arn: Option<String>,
    policy: Option<String>,
    expected_revision_id: Option<String>,
}

impl Request {
    /// The table, and whether the ARN names one of its streams. As on AWS, only the owner's account manages a policy.
    fn target(&self, call: &Call) -> ApiResult<(NamedTable, bool)> {
        let (table, part) = resource(call, self.resource_arn.as_deref())?;
        if table.is_foreign() {
            let message = format!("Only the account that owns {table} can manage its policy");
            return Err(ApiError::new(Code::AccessDenied, message));
        }
        match part {
            Some(part) if !part.starts_with("stream/") => {
                Err(ApiError::invalid("Only a table or a stream has a resource-based policy"))
            }
            _ => Ok((table, part.is_some())),
        }
    }

    fn table(&self, call: &Call) -> ApiResult<NamedTable> {
        match self.target(call)? {
            (table, false) => Ok(table),
            (_, true) => {
                Err(unbuilt("A stream's own policy (name the stream in its table's policy)"))
            }
        }
    }

    fn expected(&self) -> ExpectedPolicy {
        match self.expected_revision_id.as_deref() {
            None => ExpectedPolicy::Any,
            Some("NO_POLICY") => ExpectedPolicy::Absent,
            // No record has the highest revision.
            Some(id) => ExpectedPolicy::At(Revision(id.parse().unwrap_or(u64::MAX))),
        }
    }
}

pub(super) async fn put(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = request.table(call)?;
    let text = request.policy.as_deref();
    let text = text.ok_or_else(|| Breaches::one("null", "policy", "Member must not be null"))?;
    let refused = |error| mapping::policy(error, &table, request.resource_arn.as_deref());
    let valid = call.engine().validate_policy(call.may(&table).await?, text).await;
    let revision = call.engine().put_policy(&valid.map_err(refused)?, request.expected()).await;
    write(&json!({ "RevisionId": revision.map_err(refused)?.0.to_string() }))
}

pub(super) async fn get(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let (table, is_stream) = request.target(call)?;
    let proof = call.may::<GetResourcePolicy>(&table).await?;
    let found = match call.engine().policy(proof).await {
        Ok(_) if is_stream => Err(TablePolicyError::NotFound),
        found => found,
    };
    let (policy, revision) =
        found.map_err(|error| mapping::policy(error, &table, request.resource_arn.as_deref()))?;
    write(&json!({ "Policy": policy, "RevisionId": revision.0.to_string() }))
}

pub(super) async fn delete(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = request.table(call)?;
    let removed = call.engine().delete_policy(call.may(&table).await?, request.expected()).await;
    match removed
        .map_err(|error| mapping::policy(error, &table, request.resource_arn.as_deref()))?
    {
        Some(revision) => write(&json!({ "RevisionId": revision.0.to_string() })),
        None => write(&json!({})),
    }
}
