//! The clients' requests to this process in the last minutes.
//!
//! The figures are differences between samples of the metrics that the pipeline records anyway, so a request does no
//! further work, and the figures agree with those of `/metrics`.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runtime::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::handles::Control;
use crate::operation::{Operation, Progress};

const KEPT: Duration = Duration::from_secs(600);
const MINUTE: Duration = Duration::from_secs(60);
/// The faces of operators and browsers. Their polling is not the clients' load.
const UNCOUNTED_FACES: [&str; 2] = ["admin", "console"];

/// Shows the rate, errors and latency of the clients' requests to the machine that receives this one.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetTraffic;

/// The requests of the last ten minutes.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RecentTraffic {
    /// Periods of about five seconds, the oldest first.
    pub periods: Vec<TrafficPeriod>,
    /// The last minute as one period; `null` in the first seconds after a start.
    pub last_minute: Option<TrafficPeriod>,
}

/// The requests that ended in a period.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficPeriod {
    /// Milliseconds since it ended.
    pub age_ms: u64,
    /// Its length in milliseconds, at least 1.
    pub length_ms: u64,
    /// All requests.
    pub requests: u64,
    /// Those with a status from 400 to 499.
    pub refused: u64,
    /// Those with a status from 500 on.
    pub failed: u64,
    /// Bytes of request bodies.
    pub bytes_in: u64,
    /// Bytes of reply bodies.
    pub bytes_out: u64,
    /// The median time until the reply's last byte, estimated from a histogram; `null` without requests.
    pub p50_ms: Option<f64>,
    /// The 99th percentile of that time.
    pub p99_ms: Option<f64>,
}

/// The samples of the last minutes. Clones share them.
#[derive(Clone)]
pub struct TrafficHistory {
    clock: Arc<dyn Clock>,
    samples: Arc<Mutex<VecDeque<TrafficSample>>>,
}

/// Totals since the start of the process.
#[derive(Default)]
struct TrafficSample {
    at: Duration,
    requests: u64,
    refused: u64,
    failed: u64,
    bytes_in: u64,
    bytes_out: u64,
    /// For each bound in microseconds, the requests that took at most so long. `u64::MAX` stands for `+Inf`.
    within: BTreeMap<u64, u64>,
}

impl TrafficHistory {
    /// An empty history.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, samples: Arc::default() }
    }

    /// Takes a sample from the process's metrics in the text form of Prometheus.
    pub fn record(&self, metrics: &str) {
        let mut sample = TrafficSample { at: self.clock.monotonic(), ..TrafficSample::default() };
        for line in metrics.lines() {
            sample.add(line);
        }
        let mut samples = self.samples();
        // An operator may run the worker at any pace, which must not fill the memory.
        if samples.back().is_some_and(|last| sample.at < last.at + Duration::from_secs(1)) {
            return;
        }
        samples.retain(|old| old.at + KEPT >= sample.at);
        samples.push_back(sample);
    }

    fn recent(&self) -> RecentTraffic {
        let (samples, now) = (self.samples(), self.clock.monotonic());
        let pairs = samples.iter().zip(samples.iter().skip(1));
        let first = samples.iter().find(|sample| sample.at + MINUTE >= now);
        let minute = first.zip(samples.back()).filter(|(first, last)| first.at < last.at);
        RecentTraffic {
            periods: pairs.map(|(before, after)| after.since(before, now)).collect(),
            last_minute: minute.map(|(first, last)| last.since(first, now)),
        }
    }

    fn samples(&self) -> MutexGuard<'_, VecDeque<TrafficSample>> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TrafficSample {
    /// The labels of these metrics come from the code, so they have no commas or escapes.
    fn add(&mut self, line: &str) -> Option<()> {
        let (name, rest) = line.strip_prefix("undercroft_api_")?.split_once('{')?;
        let (labels, value) = rest.split_once("} ")?;
        let label = |wanted: &str| {
            let mut pairs = labels.split(',').filter_map(|pair| pair.split_once('='));
            pairs.find(|(name, _)| *name == wanted).map(|(_, value)| value.trim_matches('"'))
        };
        label("face").filter(|face| !UNCOUNTED_FACES.contains(face))?;
        let count: u64 = value.parse().ok()?;
        match name {
            "requests_total" => {
                let status = label("status")?;
                self.requests += count;
                self.refused += if status.starts_with('4') { count } else { 0 };
                self.failed += if status.starts_with('5') { count } else { 0 };
            }
            "bytes_in_total" => self.bytes_in += count,
            "bytes_out_total" => self.bytes_out += count,
            "request_duration_seconds_bucket" => {
                let bound_us = (label("le")?.parse::<f64>().ok()? * 1e6).round() as u64;
                *self.within.entry(bound_us).or_default() += count;
            }
            _ => {}
        }
        Some(())
    }

    fn since(&self, before: &Self, now: Duration) -> TrafficPeriod {
        let earlier = |bound| before.within.get(bound).copied().unwrap_or(0);
        let within = self.within.iter();
        let within: Vec<_> =
            within.map(|(bound, count)| (*bound, count.saturating_sub(earlier(bound)))).collect();
        TrafficPeriod {
            age_ms: now.saturating_sub(self.at).as_millis() as u64,
            length_ms: (self.at.saturating_sub(before.at).as_millis() as u64).max(1),
            requests: self.requests.saturating_sub(before.requests),
            refused: self.refused.saturating_sub(before.refused),
            failed: self.failed.saturating_sub(before.failed),
            bytes_in: self.bytes_in.saturating_sub(before.bytes_in),
            bytes_out: self.bytes_out.saturating_sub(before.bytes_out),
            p50_ms: quantile_ms(&within, 0.5),
            p99_ms: quantile_ms(&within, 0.99),
        }
    }
}

/// Interpolates within a bucket, as Prometheus's `histogram_quantile` does.
fn quantile_ms(within: &[(u64, u64)], quantile: f64) -> Option<f64> {
    let (_, total) = within.last().filter(|(_, total)| *total > 0)?;
    let rank = quantile * *total as f64;
    let index = within.iter().position(|(_, count)| *count as f64 >= rank)?;
    let (low, below) = within[..index].last().copied().unwrap_or_default();
    let (high, count) = within[index];
    let width = if high == u64::MAX { 0 } else { high - low };
    let share = (rank - below as f64) / (count - below) as f64;
    Some((low as f64 + width as f64 * share).round() / 1000.0)
}

impl Operation for GetTraffic {
    const NAME: &'static str = "traffic";
    type Reply = RecentTraffic;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(control.traffic.recent())
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    /// Each step adds 100 requests of clients: 80 within 1 ms, 18 within 10 ms, and 2 slower ones.
    fn metrics(steps: u64) -> String {
        let lines = [
            (r#"requests_total{face="s3",operation="GetObject",status="200",tenant="none"}"#, 90),
            (r#"requests_total{face="s3",operation="GetObject",status="404",tenant="none"}"#, 7),
            (r#"requests_total{face="dynamodb",operation="Scan",status="503",tenant="none"}"#, 3),
            (r#"requests_total{face="console",operation="Cluster",status="500",tenant="none"}"#, 9),
            (r#"bytes_out_total{face="s3",tenant="none"}"#, 4096),
            (r#"request_duration_seconds_bucket{face="s3",operation="GetObject",le="0.001"}"#, 80),
            (r#"request_duration_seconds_bucket{face="s3",operation="GetObject",le="0.01"}"#, 98),
            (r#"request_duration_seconds_bucket{face="s3",operation="GetObject",le="+Inf"}"#, 100),
            (r#"request_duration_seconds_bucket{face="admin",operation="Health",le="+Inf"}"#, 50),
        ];
        lines.map(|(series, count)| format!("undercroft_api_{series} {}\n", count * steps)).concat()
    }

    #[test]
    fn periods_are_differences_of_the_clients_metrics_and_the_history_is_bounded() {
        let clock = Arc::<SimClock>::default();
        let history = TrafficHistory::new(clock.clone());
        history.record("# TYPE nothing counter\n");
        assert!(history.recent().last_minute.is_none());
        for steps in 1..=200 {
            clock.advance(Duration::from_secs(5));
            history.record(&metrics(steps));
            history.record(&metrics(steps));
        }
        let RecentTraffic { periods, last_minute } = history.recent();
        let expected = TrafficPeriod {
            length_ms: 5000,
            requests: 100,
            refused: 7,
            failed: 3,
            bytes_out: 4096,
            p50_ms: Some(0.625),
            p99_ms: Some(10.0),
            ..TrafficPeriod::default()
        };
        assert_eq!((periods.len(), periods.last()), (120, Some(&expected)));
        assert_eq!(last_minute.map(|it| (it.length_ms, it.requests)), Some((60_000, 1200)));

        clock.advance(Duration::from_secs(5));
        history.record(&metrics(200));
        let idle = TrafficPeriod { length_ms: 5000, ..TrafficPeriod::default() };
        assert_eq!(history.recent().periods.last(), Some(&idle));
    }
}
