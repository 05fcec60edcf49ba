//! Idle prefixes, and the lifecycle rules that would move them to a cheaper tier.

use control::accounting::access::PrefixMove;
use costs::Money;
use serde_json::json;

use super::scope::FigureScope;
use crate::problem::UnlessDenied as _;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const DEFAULT_DAYS: u16 = 30;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let scope = FigureScope::of(visit)?;
    let days = visit.query.parsed("days")?.unwrap_or(DEFAULT_DAYS);
    let Some(idle) = scope.idle(days).await.unless_denied()? else {
        return scope.denied("Advice").await;
    };
    let mut advice = scope.advice(days).await?;
    let saving_of = |moves: &[PrefixMove]| moves.iter().map(|it| it.monthly_saving).sum::<Money>();
    let saving: Money = advice.buckets.iter().map(|bucket| saving_of(&bucket.moves)).sum();
    for prefix in advice.buckets.iter_mut().flat_map(|bucket| &mut bucket.moves) {
        prefix.monthly_saving = prefix.monthly_saving.rounded();
    }
    let mut notes = [&idle.notes[..], &advice.notes].concat();
    notes.sort();
    notes.dedup();
    let data = json!({
        "scope": scope.describe().await?,
        "days": days,
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
        "idle_bytes": idle.prefixes.iter().map(|it| it.size_bytes).fold(0, u64::saturating_add),
        "idle": idle,
        "advice": advice,
        "saving": saving.rounded(),
        "notes": notes,
    });
    Reply::page("usage/advice.html", data)
}
