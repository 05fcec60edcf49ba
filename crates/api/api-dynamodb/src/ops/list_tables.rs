//! ListTables.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ListTables.html>

use serde::{Deserialize, Serialize};

use crate::call::{Call, write};
use crate::error::ApiResult;
use crate::validation::Breaches;
use crate::{mapping, names};

/// Most names of a page.
const PAGE_MAX: usize = 100;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    exclusive_start_table_name: Option<String>,
    limit: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    table_names: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_evaluated_table_name: Option<&'a str>,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let max = breaches.limit(request.limit, PAGE_MAX);
    let after = request.exclusive_start_table_name.as_deref();
    if after.is_some() {
        names::check(&mut breaches, "exclusiveStartTableName", after);
    }
    breaches.finish()?;
    let after = after.map(|name| call.table(Some(name))).transpose()?.map(|table| table.name);
    let listed = call.engine().list_tables(call.may_account().await?, after.as_ref(), max).await;
    let (names, has_more) = listed.map_err(mapping::failure)?;
    write(&Reply {
        table_names: names.iter().map(|name| name.as_str()).collect(),
        last_evaluated_table_name: names.last().filter(|_| has_more).map(|name| name.as_str()),
    })
}
