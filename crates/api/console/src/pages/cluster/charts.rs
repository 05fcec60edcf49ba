//! Turns the recent requests into the paths of small SVG charts.

use std::fmt::Write as _;

use control::health::traffic::{RecentTraffic, TrafficPeriod};
use serde::Serialize;
use types::units::ByteSize;

/// The `viewBox` of a chart. One unit of its width is a second.
const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 100.0;

#[derive(Debug, Serialize)]
pub(super) struct TrafficChart {
    title: &'static str,
    /// The value at the upper edge.
    top: String,
    lines: Vec<ChartLine>,
}

#[derive(Debug, Serialize)]
struct ChartLine {
    label: &'static str,
    /// The value over the last minute.
    recent: Option<String>,
    path: String,
}

/// A label, and the value of a period; `None` leaves a gap.
type LineSource = (&'static str, fn(&TrafficPeriod) -> Option<f64>);

pub(super) fn of_traffic(traffic: &RecentTraffic) -> [TrafficChart; 3] {
    let requests: [LineSource; 3] = [
        ("all", |it| rate(it.requests, it)),
        ("refused (4xx)", |it| rate(it.refused, it)),
        ("failed (5xx)", |it| rate(it.failed, it)),
    ];
    let latency: [LineSource; 2] =
        [("median", |it| it.p50_ms), ("99th percentile", |it| it.p99_ms)];
    let bytes: [LineSource; 2] =
        [("in", |it| rate(it.bytes_in, it)), ("out", |it| rate(it.bytes_out, it))];
    [
        chart("Requests", traffic, &requests, |value| format!("{}/s", short(value))),
        chart("Latency", traffic, &latency, |value| format!("{} ms", short(value))),
        chart("Throughput", traffic, &bytes, |value| format!("{}/s", ByteSize(value as u64))),
    ]
}

fn chart(
    title: &'static str,
    traffic: &RecentTraffic,
    sources: &[LineSource],
    print: fn(f64) -> String,
) -> TrafficChart {
    let values = sources.iter().flat_map(|(_, value)| traffic.periods.iter().filter_map(value));
    let top = values.fold(1.0, f64::max);
    let line = |source: &LineSource| ChartLine {
        label: source.0,
        recent: traffic.last_minute.as_ref().and_then(source.1).map(print),
        path: path(&traffic.periods, source, top),
    };
    TrafficChart { title, top: print(top), lines: sources.iter().map(line).collect() }
}

fn path(periods: &[TrafficPeriod], (_, value): &LineSource, top: f64) -> String {
    let (mut path, mut is_joined) = (String::new(), false);
    for period in periods {
        let point = value(period);
        if let Some(point) = point {
            let (x, y) = (WIDTH - period.age_ms as f64 / 1000.0, HEIGHT * (1.0 - point / top));
            // `h0` makes a point without neighbours visible.
            let (verb, dot) = if is_joined { ('L', "") } else { ('M', "h0") };
            let _ = write!(path, "{verb}{:.0} {y:.0}{dot}", x.max(0.0));
        }
        is_joined = point.is_some();
    }
    path
}

fn rate(count: u64, period: &TrafficPeriod) -> Option<f64> {
    (period.length_ms > 0).then(|| count as f64 * 1000.0 / period.length_ms as f64)
}

/// One failure in a minute must not be rounded to none.
fn short(value: f64) -> String {
    let decimals = [1.0, 10.0].iter().filter(|bound| value > 0.0 && value < **bound).count();
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_share_a_scale_and_an_idle_period_has_no_latency() {
        let period = |age_s: u64, requests, p50_ms| TrafficPeriod {
            age_ms: age_s * 1000,
            length_ms: 5000,
            requests,
            p50_ms,
            ..TrafficPeriod::default()
        };
        let periods =
            vec![period(10, 100, Some(4.0)), period(5, 0, None), period(0, 50, Some(1.0))];
        let last_minute = Some(TrafficPeriod { length_ms: 60_000, ..period(0, 1, None) });
        let [requests, latency, _] = of_traffic(&RecentTraffic { periods, last_minute });
        assert_eq!((&*requests.top, &*requests.lines[0].path), ("20/s", "M590 0h0L595 100L600 50"));
        assert_eq!(requests.lines[0].recent.as_deref(), Some("0.02/s"));
        assert_eq!(
            (&*latency.lines[0].path, &latency.lines[0].recent),
            ("M590 0h0M600 75h0", &None)
        );
    }
}
