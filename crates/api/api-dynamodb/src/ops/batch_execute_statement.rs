//! BatchExecuteStatement: several statements, each by itself.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_BatchExecuteStatement.html>

use std::collections::BTreeMap;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tables::capacity::Capacity;

use super::REPLY_MAX_BYTES;
use super::execute_statement::{Done, RawStatement, execute_one};
use crate::call::{Call, write, written};
use crate::error::{ApiError, ApiResult, Code, Members};
use crate::names::NamedTable;
use crate::validation::Breaches;
use crate::wire::{Consumed, Detail};

/// Most statements of a request.
const STATEMENTS_MAX: usize = 25;
/// Statements that are carried out at the same time: what they find may be long.
const AT_ONCE: usize = 5;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    statements: Vec<RawStatement>,
    return_consumed_capacity: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply {
    responses: Vec<Response>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed>,
}

/// What a statement did, or why it did nothing.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Response {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Members>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    table_name: Option<String>,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    match request.statements.len() {
        0 => {
            breaches.add("'[]'", "statements", "Member must have length greater than or equal to 1")
        }
        1..=STATEMENTS_MAX => {}
        _ => {
            let most = format!("Member must have length less than or equal to {STATEMENTS_MAX}");
            breaches.add("'[BatchStatementRequest]'", "statements", most);
        }
    }
    breaches.finish()?;
    let (mut statements, mut answers) = (request.statements.into_iter(), Answers::default());
    loop {
        let some: Vec<RawStatement> = statements.by_ref().take(AT_ONCE).collect();
        if some.is_empty() {
            break;
        }
        if answers.bytes >= REPLY_MAX_BYTES {
            let refused =
                || ApiError::new(Code::Unavailable, "The reply is long enough: ask again");
            answers.responses.extend(some.iter().map(|_| Response::refused(refused())));
            continue;
        }
        for done in join_all(some.into_iter().map(|statement| carry_out(call, statement))).await {
            answers.add(done)?;
        }
    }
    let consumed = answers.taken.into_iter();
    let consumed = consumed.filter_map(|(table, taken)| detail.tell(table.as_str(), || taken));
    write(&Reply { responses: answers.responses, consumed_capacity: consumed.collect() })
}

/// What was done so far.
#[derive(Default)]
struct Answers {
    responses: Vec<Response>,
    taken: BTreeMap<NamedTable, Capacity>,
    /// How long all items are that are told.
    bytes: usize,
}

impl Answers {
    fn add(&mut self, done: Result<Done, Response>) -> ApiResult<()> {
        let response = match done {
            Ok(done) => {
                let item = written(done.items)?.pop();
                self.bytes += item.as_ref().map_or(0, |item| item.get().len());
                let table_name = Some(done.table.to_string());
                *self.taken.entry(done.table).or_default() += done.taken;
                Response { error: None, item, table_name }
            }
            Err(response) => response,
        };
        self.responses.push(response);
        Ok(())
    }
}

impl Response {
    fn refused(error: ApiError) -> Self {
        Self { error: Some(error.into_statement_error()), ..Self::default() }
    }
}

/// What a statement did, or what is told of its failure.
async fn carry_out(call: &Call, statement: RawStatement) -> Result<Done, Response> {
    let asked = statement.parse().map_err(Response::refused)?;
    let table = asked.statement.table().to_owned();
    execute_one(call, asked).await.map_err(|error| {
        // The table is told of when it was looked at.
        let has_run = matches!(error.code(), Code::ConditionFailed | Code::Duplicate);
        Response { table_name: has_run.then_some(table), ..Response::refused(error) }
    })
}
