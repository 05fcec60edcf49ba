//! TagResource, UntagResource and ListTagsOfResource.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Tagging.html>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tables::access::TableAccess;
use tables::settings::TAGS_MAX;
use types::TableName;

use crate::call::{Call, not_found, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;

/// How long tags may be, in characters.
const KEY_MAX: usize = 128;
const VALUE_MAX: usize = 256;

/// A tag.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct RawTag {
    key: String,
    value: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    resource_arn: Option<String>,
    tags: Vec<RawTag>,
    tag_keys: Vec<String>,
}

impl Request {
    fn table(&self, call: &Call) -> ApiResult<NamedTable> {
        match resource(call, self.resource_arn.as_deref())? {
            (table, None) => Ok(table),
            (_, Some(_)) => Err(not_found()),
        }
    }
}

/// The table in `ResourceArn`, and the part after its name.
pub(super) fn resource<'a>(
    call: &Call,
    arn: Option<&'a str>,
) -> ApiResult<(NamedTable, Option<&'a str>)> {
    let mut breaches = Breaches::default();
    breaches.need("resourceArn", arn);
    breaches.finish()?;
    let arn = arn.unwrap_or_default();
    match call.split_arn(arn) {
        Some((owner, rest)) => {
            let (name, part) = rest.split_once('/').map_or((rest, None), |(a, b)| (a, Some(b)));
            Ok((call.table_of(owner, TableName::new(name).map_err(|_| not_found())?), part))
        }
        None if arn.starts_with("arn:aws:dynamodb:") => {
            Err(ApiError::new(Code::AccessDenied, format!("{arn} is not for this account")))
        }
        None => Err(ApiError::invalid(format!(
            "Invalid TableArn: Invalid ResourceArn provided as input {arn}"
        ))),
    }
}

pub(super) async fn tag(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = request.table(call)?;
    let tags = read_tags(request.tags)?;
    let access = TableAccess { tags: Some(&tags), ..TableAccess::default() };
    let proof = call.may_access(&table, &access).await?;
    let tagged = call.engine().tag_table(proof, tags).await;
    tagged.map_err(mapping::update(&table))?;
    Ok(Vec::new())
}

pub(super) async fn untag(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = request.table(call)?;
    let access = TableAccess { removed_tags: &request.tag_keys, ..TableAccess::default() };
    let proof = call.may_access(&table, &access).await?;
    let untagged = call.engine().untag_table(proof, request.tag_keys).await;
    untagged.map_err(mapping::update(&table))?;
    Ok(Vec::new())
}

pub(super) async fn list(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = request.table(call)?;
    let tags = call.engine().table_tags(call.may(&table).await?).await;
    let tags = tags.map_err(mapping::of_table(&table))?;
    let tags: Vec<RawTag> = tags.into_iter().map(|(key, value)| RawTag { key, value }).collect();
    write(&json!({ "Tags": tags }))
}

/// Tags by their keys, when they are fine.
pub(super) fn read_tags(raw: Vec<RawTag>) -> ApiResult<BTreeMap<String, String>> {
    let begin = "One or more parameter values were invalid:";
    if raw.len() > TAGS_MAX {
        return Err(ApiError::invalid(format!("{begin} a table has at most {TAGS_MAX} tags")));
    }
    let mut tags = BTreeMap::new();
    for RawTag { key, value } in raw {
        if !(1..=KEY_MAX).contains(&key.chars().count()) || value.chars().count() > VALUE_MAX {
            return Err(ApiError::invalid(format!(
                "{begin} a tag has a key of 1 to {KEY_MAX} characters and a value of up to {VALUE_MAX}"
            )));
        }
        if let Some(_twice) = tags.insert(key.clone(), value) {
            return Err(ApiError::invalid(format!("{begin} Duplicate tag key: {key}")));
        }
    }
    Ok(tags)
}
