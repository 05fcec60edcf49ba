//! Storage, requests and traffic over time, and the largest tenants, buckets and tables.

use serde_json::{Value, json};
use usage::{GroupBy, Hour, Traffic, UsageQuery, UsageReport, parse_period};

use super::chart::{ChartUnit, SeriesValues, TimeChart};
use super::scope::FigureScope;
use super::timeline::{RANGES, TimeRange};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const LARGEST_ROWS: usize = 10;
/// The rows of a list after "Show more".
const LARGEST_ROWS_MAX: usize = 200;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (scope, query) = (FigureScope::of(visit)?, &visit.query);
    let name = query.optional("range").unwrap_or(RANGES[0].name);
    let range = RANGES.iter().find(|range| range.name == name);
    let range = range.ok_or_else(|| Problem::invalid("The range is 24h, 7d, 30d or 13m."))?;
    let [bucket, table] = ["bucket", "table"].map(|name| query.optional(name).map(str::to_owned));
    let limit = Some(if query.is_checked("more") { LARGEST_ROWS_MAX } else { LARGEST_ROWS });
    let asked = UsageQuery {
        by: Some(GroupBy::Tenant),
        bucket: bucket.clone(),
        table: table.clone(),
        period: range.period.map(str::to_owned),
        history: Some(range.step),
        limit,
    };
    let Some(report) = scope.usage(asked).await.unless_denied()? else {
        return scope.denied("Overview").await;
    };
    let hour =
        |text: &str| parse_period(text, Hour(0)).map(|it| it.start).map_err(Problem::internal);
    let hours = hour(&report.from)?..hour(&report.until)?;
    let period = Some(format!("{}..{}", hours.start, Hour(hours.end.0.saturating_sub(1))));
    let mut largest = Vec::new();
    if bucket.is_none() && table.is_none() {
        if scope.is_cluster() {
            largest.push(ranking(&report));
        }
        for by in [Some(GroupBy::Bucket), Some(GroupBy::Table)] {
            let asked = UsageQuery { by, period: period.clone(), limit, ..UsageQuery::default() };
            largest.push(ranking(&scope.usage(asked).await?));
        }
    }
    let data = json!({
        "scope": scope.describe().await?,
        "range": range.name,
        "step": range.step,
        "bucket": bucket,
        "table": table,
        "shows_more": query.is_checked("more"),
        "total": report.total,
        "charts": charts(range, hours, &report),
        "largest": largest,
        "notes": report.notes,
    });
    Reply::page("usage/overview.html", data)
}

fn ranking(report: &UsageReport) -> Value {
    json!({ "by": report.by, "rows": report.rows, "omitted": report.omitted_rows })
}

fn charts(range: &TimeRange, hours: std::ops::Range<Hour>, report: &UsageReport) -> Value {
    let slots = range.slots(hours, &report.history);
    let counted = |count: fn(&Traffic) -> u64| -> SeriesValues {
        slots.iter().map(|slot| Some(count(&slot.point?.traffic))).collect()
    };
    // Only the open hour has no mean yet.
    let stored =
        slots.iter().map(|slot| Some(slot.point?.average_bytes.unwrap_or(report.total.bytes)));
    let requests = vec![("Reads", counted(|it| it.reads)), ("Writes", counted(|it| it.writes))];
    let traffic =
        vec![("Sent", counted(|it| it.bytes_out)), ("Received", counted(|it| it.bytes_in))];
    json!({
        "stored": TimeChart::area(ChartUnit::Bytes, "Stored", stored.collect()),
        "requests": TimeChart::bars(ChartUnit::Count, requests),
        "traffic": TimeChart::bars(ChartUnit::Bytes, traffic),
        "slots": slots,
    })
}
