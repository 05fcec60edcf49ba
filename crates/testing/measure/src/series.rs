//! Figures over consecutive runs of one load.

use std::collections::BTreeMap;

use super::load::BenchReport;

/// Consecutive runs, each with its histogram.
#[derive(Clone, Copy)]
pub(super) struct RunSeries<'a>(pub(super) &'a [BenchReport]);

impl RunSeries<'_> {
    pub(super) fn sum(self, figure: impl Fn(&BenchReport) -> f64) -> f64 {
        self.0.iter().map(figure).sum()
    }

    pub(super) fn requests(self) -> f64 {
        self.sum(|run| run.total.requests as f64)
    }

    pub(super) fn seconds(self) -> f64 {
        self.sum(|run| run.seconds)
    }

    pub(super) fn rate(self) -> f64 {
        self.requests() / self.seconds()
    }

    /// The rate until `requests` were done.
    pub(super) fn rate_up_to(self, requests: f64) -> f64 {
        let (mut left, mut seconds) = (requests, 0.0);
        for run in self.0 {
            let done = run.total.requests as f64;
            if done >= left {
                return requests / (seconds + run.seconds * left / done);
            }
            (left, seconds) = (left - done, seconds + run.seconds);
        }
        self.rate()
    }

    pub(super) fn p99_ms(self) -> f64 {
        let mut merged = BTreeMap::<u64, u64>::new();
        for (&latency_us, count) in self.0.iter().flat_map(|run| &run.histogram_us) {
            *merged.entry(latency_us).or_default() += count;
        }
        let (rank, mut seen) = ((merged.values().sum::<u64>() * 99).div_ceil(100), 0);
        let found = merged.into_iter().find(|(_, count)| {
            seen += count;
            seen >= rank
        });
        found.map_or(f64::NAN, |(latency_us, _)| latency_us as f64 / 1e3)
    }

    /// Cuts the series into at most `count` parts of nearly equal length.
    pub(super) fn parts(self, count: usize) -> impl Iterator<Item = Self> {
        let (len, count) = (self.0.len(), count.min(self.0.len()));
        (0..count).map(move |part| Self(&self.0[part * len / count..(part + 1) * len / count]))
    }

    /// The last runs that together take at least a tenth of the time.
    pub(super) fn last_tenth(self) -> Self {
        let mut ends = (0..self.0.len()).rev().map(|start| Self(&self.0[start..]));
        ends.find(|end| end.seconds() * 10.0 >= self.seconds()).unwrap_or(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(seconds: f64, histogram_us: &[(u64, u64)]) -> BenchReport {
        let histogram_us: BTreeMap<u64, u64> = histogram_us.iter().copied().collect();
        let mut report = BenchReport { seconds, histogram_us, ..BenchReport::default() };
        report.total.requests = report.histogram_us.values().sum();
        report
    }

    #[test]
    fn runs_merge_by_their_requests_and_times() {
        let runs = [
            run(10.0, &[(1000, 800)]),
            run(9.5, &[(1000, 100), (5000, 90)]),
            run(0.5, &[(90_000, 10)]),
        ];
        let all = RunSeries(&runs);
        assert_eq!([all.rate(), all.p99_ms()], [50.0, 5.0]);
        assert_eq!([400.0, 1000.0, 2000.0].map(|count| all.rate_up_to(count)), [80.0, 50.0, 50.0]);
        // The short last run alone would be noise.
        assert_eq!([all.last_tenth().rate(), all.last_tenth().p99_ms()], [20.0, 90.0]);
        let rates = |count| all.parts(count).map(RunSeries::rate).collect::<Vec<_>>();
        assert_eq!([rates(2), rates(5)], [vec![80.0, 20.0], vec![80.0, 20.0, 20.0]]);
        assert!(RunSeries(&[]).p99_ms().is_nan() && RunSeries(&[]).parts(5).count() == 0);
    }
}
