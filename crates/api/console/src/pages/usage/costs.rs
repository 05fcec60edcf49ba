//! The costs of a month, its forecast, and its exports. Money reaches the page as text.

use bytes::Bytes;
use costs::{Grouping, Month};
use http::{StatusCode, header};
use serde_json::{Value, json};
use usage::Hour;

use super::scope::FigureScope;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply, with_body};
use crate::visit::Visit;

const PAGE_ROWS: usize = 100;
/// The months that the history keeps.
const MONTHS: usize = 13;
const CSV: &str = "text/csv; charset=utf-8";

/// The query's `by`, with the key of a tag in `tag`. A tag without a key is no grouping yet.
fn grouping(visit: &Visit) -> Result<Grouping, Problem> {
    Ok(match (visit.query.text("by"), visit.query.optional("tag")) {
        ("tag", key) => key.map(|key| Grouping::Tag(key.to_owned())).unwrap_or_default(),
        _ => visit.query.parsed("by")?.unwrap_or_default(),
    })
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (scope, query) = (FigureScope::of(visit)?, &visit.query);
    let statement = scope.costs(query.optional("month"), grouping(visit)?).await;
    let Some(mut statement) = statement.unless_denied()? else {
        return scope.denied("Costs").await;
    };
    let skipped = query.parsed::<usize>("skip")?.unwrap_or(0).min(statement.lines.len());
    statement.lines.drain(..skipped);
    let next = (statement.lines.len() > PAGE_ROWS).then_some(skipped + PAGE_ROWS);
    statement.lines.truncate(PAGE_ROWS);
    let earlier = |month: &Month| Some(Month::of(Hour(month.hours().start.0.checked_sub(1)?)));
    let months = std::iter::successors(Some(Month::of(visit.config.control.usage.now())), earlier);
    let prices = visit.client()?.usage("/prices").json::<Value>().await.unless_denied()?;
    let data = json!({
        "scope": scope.describe().await?,
        "by": query.optional("by").unwrap_or("resource"),
        "tag": query.text("tag").trim(),
        "months": Vec::from_iter(months.take(MONTHS)),
        "statement": statement,
        "skipped": skipped,
        "next": next,
        "prices": prices.as_ref().map(|reply| &reply["prices"]),
    });
    Reply::page("usage/costs.html", data)
}

pub(super) async fn export(visit: &Visit) -> Outcome {
    let scope = FigureScope::of(visit)?;
    let statement = scope.costs(visit.query.optional("month"), grouping(visit)?).await?;
    let month = statement.month.to_string();
    let (ending, media_type, body): (_, _, Bytes) = match visit.query.text("format") {
        "" | "csv" => ("csv", CSV, statement.to_csv().into()),
        "json" => {
            let text = serde_json::to_vec_pretty(&statement).map_err(Problem::internal)?;
            ("json", "application/json", text.into())
        }
        "focus" => ("focus.csv", CSV, scope.focus(&month).await?),
        _ => return Err(Problem::invalid("The format is csv, json or focus.")),
    };
    let mut response = with_body(StatusCode::OK, media_type, body);
    let disposition = format!("attachment; filename=\"costs-{month}.{ending}\"").parse();
    let disposition = disposition.map_err(Problem::internal)?;
    response.headers_mut().insert(header::CONTENT_DISPOSITION, disposition);
    Ok(response.into())
}
