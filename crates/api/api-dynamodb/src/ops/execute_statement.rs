//! ExecuteStatement: PartiQL.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ExecuteStatement.html>

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tables::access::{ItemChoice, TableAccess};
use tables::capacity::{Capacity, read as taken_by_read};
use tables::engine::{Selection, Written};
use tables::expression::{Path, Projection, Update};
use tables::partiql::{Returning, Select, Statement, columns};
use tables::value::{Item, item_size};

use crate::call::{Call, write, written};
use crate::error::{ApiError, ApiResult};
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;
use crate::wire::{Consumed, Detail, Raw, RawItem, Shown, Text, text, to_item};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    #[serde(flatten)]
    statement: RawStatement,
    next_token: Option<String>,
    #[serde(deserialize_with = "crate::wire::whole")]
    limit: Option<i64>,
    return_consumed_capacity: Option<String>,
}

/// A statement, and what stands for its `?`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct RawStatement {
    pub(super) statement: Option<String>,
    parameters: Option<Vec<Raw>>,
    consistent_read: Option<bool>,
    return_values_on_condition_check_failure: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    items: Vec<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_evaluated_key: Option<Shown<'a, Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed>,
}

/// A statement that can be carried out.
pub(super) struct Asked {
    pub(super) statement: Statement,
    is_consistent: bool,
    /// Whether the item is told that is not as it says.
    pub(super) tells_item: bool,
}

/// How many items a statement may look at, and from where on.
struct Page {
    limit: Option<usize>,
    token: Option<String>,
}

/// What a statement did.
pub(super) struct Done {
    pub(super) table: NamedTable,
    pub(super) items: Vec<Text>,
    /// The key of the last item that was looked at, when there may be more.
    last: Option<Item>,
    /// Where to go on.
    token: Option<String>,
    pub(super) taken: Capacity,
}

impl Done {
    /// Something was done to one item, of which this is told.
    fn of_one(table: NamedTable, item: Option<Item>, taken: Capacity) -> Self {
        let items = item.as_ref().map(text).into_iter().collect();
        Self { table, items, last: None, token: None, taken }
    }
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    breaches.need("statement", request.statement.statement.as_ref());
    breaches.positive("limit", request.limit);
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    breaches.finish()?;
    let limit = request.limit.and_then(|limit| usize::try_from(limit).ok());
    let page = Page { limit, token: request.next_token };
    let done = execute(call, request.statement.parse()?, Some(page)).await?;
    write(&Reply {
        items: written(done.items)?,
        next_token: done.token,
        last_evaluated_key: done.last.as_ref().map(Shown),
        consumed_capacity: detail.tell(done.table.as_str(), || done.taken),
    })
}

/// Where a statement goes on: in which table and index, and the key of the last item that was looked at.
fn token(select: &Select, last: &Item) -> ApiResult<String> {
    Ok(URL_SAFE_NO_PAD.encode(write(&(&select.table, &select.index, Shown(last)))?))
}

fn read_token(select: &Select, token: &str) -> ApiResult<Item> {
    let read = || {
        let json = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (table, index, last): (String, Option<String>, RawItem) =
            serde_json::from_slice(&json).ok()?;
        let is_same = table == select.table && index == select.index;
        to_item(last).ok().filter(|_| is_same)
    };
    read().ok_or_else(|| ApiError::invalid("NextToken does not match request"))
}

impl RawStatement {
    pub(super) fn parse(self) -> ApiResult<Asked> {
        let parameters = self.parameters.unwrap_or_default().into_iter().map(Raw::into_parameter);
        let parameters = parameters.collect::<Result<_, _>>().map_err(ApiError::invalid)?;
        let source = self.statement.as_deref().unwrap_or_default();
        let statement = Statement::parse(source, parameters).map_err(ApiError::invalid)?;
        let on_failure = self.return_values_on_condition_check_failure;
        Ok(Asked {
            statement,
            is_consistent: self.consistent_read.unwrap_or_default(),
            tells_item: on_failure.as_deref() == Some("ALL_OLD"),
        })
    }
}

/// Carries out one of several statements, which may find one item only.
pub(super) async fn execute_one(call: &Call, asked: Asked) -> ApiResult<Done> {
    execute(call, asked, None).await
}

/// Carries a statement out; without a `page` it may find one item only.
async fn execute(call: &Call, asked: Asked, page: Option<Page>) -> ApiResult<Done> {
    let Asked { statement, is_consistent, tells_item } = asked;
    let refused = |error| mapping::write(error, tells_item);
    let engine = call.engine();
    let table = || call.table(Some(statement.table()));
    let access = access(&statement, tells_item);
    match &statement {
        Statement::Select(statement) => match page {
            Some(page) => select(call, statement, page, is_consistent).await,
            None => select_one(call, statement, is_consistent).await,
        },
        Statement::Exists(_) => {
            Err(ApiError::invalid("EXISTS can only be used in the statements of a transaction"))
        }
        Statement::Insert { item, .. } => {
            let table = table()?;
            let written = engine.insert(call.may_access(&table, &access).await?, item.clone());
            Ok(done(table, Some(written.await.map_err(refused)?), None, &[]))
        }
        Statement::Update { update, condition, returning, .. } => {
            let table = table()?;
            let proof = call.may_access(&table, &access).await?;
            let written = engine.update_where(proof, condition.clone(), update.clone()).await;
            Ok(done(table, Some(written.map_err(refused)?), *returning, &paths(update)))
        }
        Statement::Delete { condition, returning, .. } => {
            let table = table()?;
            let proof = call.may_access(&table, &access).await?;
            let written = engine.delete_where(proof, condition.clone()).await;
            Ok(done(table, written.map_err(refused)?, *returning, &[]))
        }
    }
}

/// A statement as policies see it. `tells_item`: a failed condition returns the item.
pub(super) fn access(statement: &Statement, tells_item: bool) -> TableAccess<'_> {
    let (condition, update, returning) = match statement {
        Statement::Select(select) => return TableAccess::of_select(select),
        // A failed test returns the whole item, whatever the statement projects.
        Statement::Exists(select) if tells_item => {
            return TableAccess {
                select: Some("ALL_ATTRIBUTES"),
                ..TableAccess::of_select(select)
            };
        }
        Statement::Exists(select) => return TableAccess::of_select(select),
        Statement::Insert { item, .. } => return TableAccess::of_item(item),
        Statement::Update { condition, update, returning, .. } => {
            (condition, Some(update), returning)
        }
        Statement::Delete { condition, returning, .. } => (condition, None, returning),
    };
    let returned = returning.map_or("NONE", |it| match (it.is_modified, it.is_new) {
        (false, false) => "ALL_OLD",
        (false, true) => "ALL_NEW",
        (true, false) => "UPDATED_OLD",
        (true, true) => "UPDATED_NEW",
    });
    TableAccess {
        items: ItemChoice::Where(Some(condition)),
        update,
        return_values: Some(returned),
        returns_old_on_failure: tells_item,
        ..TableAccess::default()
    }
}

async fn select(call: &Call, select: &Select, page: Page, is_consistent: bool) -> ApiResult<Done> {
    let table = call.table(Some(&select.table))?;
    let after = page.token.as_deref().map(|token| read_token(select, token)).transpose()?;
    let selection = Selection { limit: page.limit, after, is_consistent, ..Selection::default() };
    let shown = |item| text(&told(select, item));
    let proof = call.may_access(&table, &TableAccess::of_select(select)).await?;
    let found = call.engine().select(proof, select, selection, shown).await;
    let found = found.map_err(mapping::select)?;
    let token = found.last.as_ref().map(|last| token(select, last)).transpose()?;
    Ok(Done { table, items: found.items, last: found.last, token, taken: found.taken })
}

async fn select_one(call: &Call, select: &Select, is_consistent: bool) -> ApiResult<Done> {
    let table = call.table(Some(&select.table))?;
    let proof = call.may_access(&table, &TableAccess::of_select(select)).await?;
    let found = call.engine().select_one(proof, select, is_consistent).await;
    let found = found.map_err(mapping::select)?;
    let taken = taken_by_read(found.as_ref().map_or(0, item_size), is_consistent);
    let taken = Capacity { table: taken, ..Capacity::default() };
    Ok(Done::of_one(table, found.map(|item| told(select, item)), taken))
}

/// What a statement tells of an item.
pub(super) fn told(select: &Select, item: Item) -> Item {
    match &select.columns {
        Some(paths) => columns(paths, &item),
        None => item,
    }
}

fn paths(update: &Update) -> Vec<Path> {
    update.actions.iter().map(|action| action.path().clone()).collect()
}

/// `changed`: what `MODIFIED` tells of.
fn done(
    table: NamedTable,
    written: Option<Written>,
    returning: Option<Returning>,
    changed: &[Path],
) -> Done {
    let Some(Written { table: definition, old, new }) = written else {
        return Done::of_one(table, None, Capacity::default());
    };
    let told = returning.and_then(|returning| {
        let item = if returning.is_new { new.as_deref() } else { old.as_deref() }?;
        Some(if returning.is_modified { Projection::of(changed).apply(item) } else { item.clone() })
    });
    let taken = Capacity::of_write(&definition.definition, old.as_deref(), new.as_deref());
    Done::of_one(table, told.filter(|item| !item.is_empty()), taken)
}
