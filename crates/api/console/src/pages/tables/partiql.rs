//! Runs a PartiQL statement. It may write, so it is a form and never a link.

use serde_json::{Value, json};

use super::grid;
use super::shape::{TableClient, list_of, reworded};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// `Limit` counts the items that a request examines, not those that match. So a page takes several requests.
const STEP_ITEMS: usize = 50;
const STEPS_MAX: usize = 100;
const PAGE_BYTES: usize = 1 << 20;

pub(super) async fn show(visit: &Visit) -> Outcome {
    page(visit, None).await
}

pub(super) async fn run(visit: &Visit) -> Outcome {
    let statement = visit.form.required("statement")?.replace("\r\n", "\n");
    let client = visit.client()?;
    let mut token = json!(visit.form.optional("token"));
    let (mut items, mut bytes) = (Vec::new(), 0);
    for _ in 0..STEPS_MAX {
        let input = json!({ "Statement": statement, "Limit": STEP_ITEMS, "NextToken": token });
        let reply = Box::pin(client.dynamodb("ExecuteStatement", &input)).await;
        let mut reply = reply.map_err(|problem| with_hint(reworded(problem)).at("statement"))?;
        bytes += reply["Items"].to_string().len();
        items.extend_from_slice(list_of(&reply["Items"]));
        token = reply["NextToken"].take();
        if token.is_null() || items.len() >= STEP_ITEMS || bytes >= PAGE_BYTES {
            break;
        }
    }
    page(visit, Some((&items, token))).await
}

/// DynamoDB's message also answers a statement that has a WHERE clause.
fn with_hint(mut problem: Problem) -> Problem {
    if problem.message.starts_with("Must have WHERE clause") {
        problem.message.push_str(
            " That clause must fix the partition key with = or IN, and ORDER BY can name only keys. \
             To sort by another attribute, add an index that has it as its sort key.",
        );
    }
    problem
}

/// `result` has the items and the token of the next page.
async fn page(visit: &Visit, result: Option<(&[Value], Value)>) -> Outcome {
    let (table, statement) = (TableClient::of(visit)?, visit.form.text("statement"));
    let shape = table.describe().await.unless_denied()?;
    let words =
        || statement.split(|it: char| it.is_whitespace() || it == '"').filter(|it| !it.is_empty());
    let is_select = words().next().is_some_and(|word| word.eq_ignore_ascii_case("select"));
    // A statement may name another table, whose items have no page under this one.
    let source = words().skip_while(|word| !word.eq_ignore_ascii_case("from")).nth(1);
    let keys =
        shape.as_ref().map(|it| &it.keys).filter(|_| is_select && source == Some(table.name));
    let result = result.map(|(items, token)| {
        json!({ "grid": grid::of(items, keys, None), "token": token, "is_select": is_select })
    });
    let data =
        json!({ "table": table.name, "shape": shape, "statement": statement, "result": result });
    Reply::page("tables/partiql.html", data)
}
