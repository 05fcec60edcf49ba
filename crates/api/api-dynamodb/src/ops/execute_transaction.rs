//! ExecuteTransaction: statements that all read, or all write, as one.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ExecuteTransaction.html>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tables::access::TableAccess;
use tables::capacity::Capacity;
use tables::engine::{Repeatable, TransactWrite, TransactionResult};
use tables::expression::Condition;
use tables::partiql::{Select, Statement};
use tables::throughput::Access;
use tables::value::Item;

use super::check_transaction;
use super::execute_statement::{RawStatement, access, told};
use super::transact_write_items::{check_token, scoped_token};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::identity::identity;
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;
use crate::wire::{Consumed, Detail, Shown};

const ENCLOSING: Option<&str> = Some("ExecuteTransaction");

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    transact_statements: Vec<RawStatement>,
    client_request_token: Option<String>,
    return_consumed_capacity: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    /// Nothing is told of what was written.
    responses: Vec<Response<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Response<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Shown<'a, Item>>,
}

/// What a transaction did.
struct Done {
    /// What was read.
    items: Vec<Option<Item>>,
    /// What each statement took, of which table.
    taken: Vec<(NamedTable, Capacity)>,
    access: Access,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    const AT: &str = "transactStatements";
    let mut breaches = Breaches::default();
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    let (count, token) =
        (request.transact_statements.len(), request.client_request_token.as_deref());
    check_transaction(&mut breaches, AT, count, "ParameterizedStatement");
    check_token(&mut breaches, token);
    breaches.finish()?;
    let (mut selects, mut writes, mut tells_item) = (Vec::new(), Vec::new(), Vec::new());
    for (number, raw) in request.transact_statements.into_iter().enumerate() {
        let asked = raw.parse()?;
        check(number, &asked.statement)?;
        match asked.statement {
            Statement::Select(select) => selects.push(select),
            statement => writes.push(statement),
        }
        tells_item.push(asked.tells_item);
    }
    if !selects.is_empty() && !writes.is_empty() {
        return Err(ApiError::invalid(
            "Transaction request cannot include both read and write statements",
        ));
    }
    let done = match writes.is_empty() {
        true => read_all(call, &selects).await?,
        false => write_all(call, writes, token, &tells_item).await?,
    };
    let responses = done.items.iter().map(|item| Response { item: item.as_ref().map(Shown) });
    let consumed_capacity = consumed(detail, done.taken, done.access);
    write(&Reply { responses: responses.collect(), consumed_capacity })
}

/// What is told of what was taken of each table.
fn consumed(detail: Detail, taken: Vec<(NamedTable, Capacity)>, access: Access) -> Vec<Consumed> {
    let mut sums = BTreeMap::<_, Capacity>::new();
    for (table, taken) in taken {
        *sums.entry(table).or_default() += taken.in_transaction();
    }
    let told = |(table, taken): (NamedTable, Capacity)| {
        Some(detail.tell(table.as_str(), || taken)?.by(access))
    };
    sums.into_iter().filter_map(told).collect()
}

/// Checks that a statement has nothing that transactions cannot do.
fn check(number: usize, statement: &Statement) -> ApiResult<()> {
    let why = match statement {
        Statement::Select(Select { index: Some(_), .. })
        | Statement::Exists(Select { index: Some(_), .. }) => {
            "Reads on indices are not supported within transactions."
        }
        Statement::Update { returning: Some(_), .. }
        | Statement::Delete { returning: Some(_), .. } => {
            "RETURNING clause is not supported in ExecuteTransaction."
        }
        _ => return Ok(()),
    };
    Err(ApiError::invalid(format!("Validation failed in TransactStatements[{number}]: {why}")))
}

async fn read_all(call: &Call, selects: &[Select]) -> ApiResult<Done> {
    let (mut tables, mut asked) = (Vec::new(), Vec::new());
    for select in selects {
        let table = call.table(Some(&select.table))?;
        let access =
            TableAccess { enclosing_operation: ENCLOSING, ..TableAccess::of_select(select) };
        asked.push((call.may_access(&table, &access).await?, select.condition.clone()));
        tables.push(table);
    }
    let found = call.engine().transact_select(asked).await;
    let found = found.map_err(|error| mapping::transact(error, &[]))?;
    let taken = of_gets(tables, &found);
    let items = selects.iter().zip(found);
    let items = items.map(|(select, item)| item.map(|item| told(select, item))).collect();
    Ok(Done { items, taken, access: Access::Read })
}

/// Capacity that reading these items consumes, with the table of each.
fn of_gets(tables: Vec<NamedTable>, items: &[Option<Item>]) -> Vec<(NamedTable, Capacity)> {
    let taken = items.iter().map(|item| Capacity::of_get(item.as_ref()));
    tables.into_iter().zip(taken).collect()
}

async fn write_all(
    call: &Call,
    statements: Vec<Statement>,
    token: Option<&str>,
    tells_item: &[bool],
) -> ApiResult<Done> {
    let (mut tables, mut writes) = (Vec::new(), Vec::new());
    for (statement, tells_item) in statements.into_iter().zip(tells_item) {
        let table = call.table(Some(statement.table()))?;
        writes.push(read_write(call, &table, statement, *tells_item).await?);
        tables.push(table);
    }
    let identity = token.map(|_| identity(&call.body, "TransactStatements")).transpose()?;
    let identity = identity.unwrap_or_default();
    let token = token.map(|token| scoped_token(call, &tables, token));
    let repeatable = token.as_deref().map(|token| Repeatable { token, request: &identity });
    let done = call.engine().transact_write(writes, repeatable).await;
    let done = done.map_err(|error| mapping::transact(error, tells_item))?;
    let done = match done {
        TransactionResult::Committed(done) => done,
        TransactionResult::Repeated(items) => {
            let taken = of_gets(tables, &items);
            return Ok(Done { items: Vec::new(), taken, access: Access::Read });
        }
    };
    let taken = tables.into_iter().zip(&done).map(|(table, written)| {
        let (old, new) = (written.old.as_deref(), written.new.as_deref());
        (table, Capacity::of_write(&written.table.definition, old, new))
    });
    Ok(Done { items: Vec::new(), taken: taken.collect(), access: Access::Write })
}

async fn read_write(
    call: &Call,
    table: &NamedTable,
    statement: Statement,
    tells_item: bool,
) -> ApiResult<(TransactWrite, Option<Condition>)> {
    let access = &TableAccess { enclosing_operation: ENCLOSING, ..access(&statement, tells_item) };
    Ok(match &statement {
        Statement::Insert { item, .. } => {
            (TransactWrite::Insert(call.may_access(table, access).await?, item.clone()), None)
        }
        Statement::Update { update, condition, .. } => {
            let proof = call.may_access(table, access).await?;
            (TransactWrite::UpdateWhere(proof, update.clone()), Some(condition.clone()))
        }
        Statement::Delete { condition, .. } => {
            let proof = call.may_access(table, access).await?;
            (TransactWrite::DeleteWhere(proof), Some(condition.clone()))
        }
        Statement::Exists(select) | Statement::Select(select) => {
            let proof = call.may_access(table, access).await?;
            (TransactWrite::CheckWhere(proof), select.condition.clone())
        }
    })
}
