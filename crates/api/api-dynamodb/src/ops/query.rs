//! Query.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_Query.html>

use tables::ReadError;
use tables::access::ItemChoice;
use tables::definition::Keys;
use tables::expression::{KeyConditions, legacy};

use super::reading::{Kind, Request};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::mapping;
use crate::parameters::key_conditions;

pub(super) async fn run(call: &Call, mut request: Request) -> ApiResult<Vec<u8>> {
    let mut checked = request.check(call, Kind::Query)?;
    let source = request.key_condition_expression.as_deref();
    let conditions = match (source, request.key_conditions.take()) {
        (Some(source), _) => KeyConditions::parse(source, &mut checked.placeholders),
        (None, Some(conditions)) => legacy::key_conditions(key_conditions(conditions)?),
        (None, None) => {
            return Err(ApiError::invalid(
                "Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.",
            ));
        }
    };
    let conditions = conditions.map_err(ApiError::invalid)?;
    checked.finish()?;
    let is_backward = request.scan_index_forward == Some(false);
    let access = checked.access(ItemChoice::Query(&conditions));
    let proof = call.may_access(&checked.table, &access).await?;
    let of = |keys: &Keys| conditions.of(keys);
    let (selection, told) = (&checked.selection, |item| checked.told(item));
    let found = call.engine().query(proof, of, is_backward, selection, told).await;
    let has_expression = request.filter_expression.is_some();
    let refused = |error| match error {
        ReadError::FiltersKey(key) if !has_expression => ApiError::invalid(format!(
            "QueryFilter can only contain non-primary key attributes: Primary key attribute: {key}"
        )),
        other => mapping::read(other),
    };
    checked.reply(found.map_err(refused)?)
}
