//! Metrics: the process's one recorder, and the gauges that are read afresh for each scrape.

mod catalog;

use std::time::Duration;

use control::accounting::usage::BucketMetrics;
use control::health::traffic::TrafficHistory;
use control::health::{self, DriveCondition, Report};
use control::process::workers::WorkerActivity;
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use runtime::{Progress, Worker, WorkerState};

/// The recorder could not be installed: there is one already, or a bucket list is wrong.
#[derive(Debug, thiserror::Error)]
#[error("metrics cannot be recorded: {0}")]
pub struct InstallError(#[from] BuildError);

/// Renders what has been recorded.
#[derive(Clone)]
pub struct MetricsHandle {
    prometheus: PrometheusHandle,
}

/// Bounds of duration histograms in seconds: from a record read from memory to a slow multi-gigabyte upload.
const SECONDS: [f64; 16] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0,
    120.0,
];

impl MetricsHandle {
    /// Installs the recorder for the whole process. Once.
    ///
    /// # Errors
    /// [`InstallError`] the second time.
    pub fn install(version: &'static str) -> Result<Self, InstallError> {
        let prometheus = builder()?.install_recorder()?;
        catalog::describe();
        ::metrics::gauge!("undercroft_build_info", "version" => version).set(1.0);
        Ok(Self { prometheus })
    }

    /// Brings the gauges of `report` up to date and renders everything.
    pub(crate) fn render(&self, report: &Report, buckets: &[BucketMetrics]) -> String {
        record(report);
        // A recorder keeps each series until the process ends, and a removed drive would stay `away`. So drives and
        // buckets get a new one each time.
        let drives = PrometheusBuilder::new().build_recorder();
        ::metrics::with_local_recorder(&drives, || {
            catalog::describe();
            record_drives(report);
            buckets.iter().for_each(record_bucket);
        });
        self.prometheus.render() + &drives.handle().render()
    }

    /// The worker that keeps histograms from growing between scrapes, and fills `traffic`.
    pub fn upkeep(&self, traffic: TrafficHistory) -> Upkeep {
        Upkeep { prometheus: self.prometheus.clone(), traffic }
    }
}

fn builder() -> Result<PrometheusBuilder, BuildError> {
    PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
}

/// Folds recorded samples into their histograms every few seconds.
pub struct Upkeep {
    prometheus: PrometheusHandle,
    traffic: TrafficHistory,
}

#[async_trait::async_trait]
impl Worker for Upkeep {
    fn name(&self) -> &'static str {
        "metrics-upkeep"
    }

    fn about(&self) -> &'static str {
        "Folds recorded samples into histograms, and notes the rate of requests."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.prometheus.run_upkeep();
        self.traffic.record(&self.prometheus.render());
        Ok(Progress::Idle(Duration::from_secs(5)))
    }
}

fn record_bucket(BucketMetrics { tenant, bucket, stored, quota_bytes, traffic }: &BucketMetrics) {
    use ::metrics::{counter, gauge};
    let labels = [("tenant", tenant.to_string()), ("bucket", bucket.to_string())];
    gauge!("undercroft_bucket_bytes", &labels).set(stored.bytes as f64);
    gauge!("undercroft_bucket_objects", &labels).set(stored.count as f64);
    if let Some(bytes) = *quota_bytes {
        gauge!("undercroft_bucket_quota_bytes", &labels).set(bytes as f64);
    }
    for (name, count) in [
        ("undercroft_bucket_requests_total", traffic.requests()),
        ("undercroft_bucket_client_errors_total", traffic.client_errors),
        ("undercroft_bucket_server_errors_total", traffic.server_errors),
        ("undercroft_bucket_bytes_in_total", traffic.bytes_in),
        ("undercroft_bucket_bytes_out_total", traffic.bytes_out),
    ] {
        counter!(name, &labels).absolute(count);
    }
}

fn record_drives(report: &Report) {
    use ::metrics::gauge;
    for node in &report.nodes {
        for drive in &node.drives {
            let labels = [("node", node.name.clone()), ("drive", drive.id.to_string())];
            gauge!("undercroft_node_disk_usage_bytes", &labels).set(drive.used_bytes as f64);
            gauge!("undercroft_node_disk_capacity_bytes", &labels).set(drive.capacity_bytes as f64);
            gauge!("undercroft_node_disk_available_bytes", &labels)
                .set(drive.available_bytes as f64);
            gauge!("undercroft_node_shards", &labels).set(drive.shards as f64);
            gauge!("undercroft_node_disk_quarantine_bytes", &labels)
                .set(drive.quarantine_bytes as f64);
            let scrubbed_at = drive.scrubbed_at_ms.unwrap_or(0) / 1000;
            gauge!("undercroft_drive_scrubbed_timestamp_seconds", &labels).set(scrubbed_at as f64);
            for (condition, state) in DriveCondition::ALL {
                let [node, drive_id] = labels.clone();
                let labels = [node, drive_id, ("state", state.to_owned())];
                let value = if condition == drive.condition() { 1.0 } else { 0.0 };
                gauge!("undercroft_drive_state", &labels).set(value);
            }
        }
    }
    for (part, bytes) in report.space.parts() {
        gauge!("undercroft_space_bytes", "part" => part).set(bytes as f64);
    }
    let days = report.space.days_until_full.map_or(-1.0, |days| days as f64);
    gauge!("undercroft_space_days_until_full").set(days);
    for member in &report.metadata.members {
        let labels = [("drive", member.drive.clone())];
        let up = f64::from(u8::from(member.is_up));
        gauge!("undercroft_metadata_replica_up", &labels).set(up);
        if let Some(lag) = member.lag {
            gauge!("undercroft_metadata_replica_lag_entries", &labels).set(lag as f64);
        }
    }
}

fn record(report: &Report) {
    use ::metrics::{counter, gauge};
    let assessment = health::assess(report);
    let health = match assessment.status {
        health::Status::Healthy => 2.0,
        health::Status::Degraded => 1.0,
        health::Status::Unhealthy => 0.0,
    };
    gauge!("undercroft_health").set(health);
    gauge!("undercroft_drives_may_be_lost").set(f64::from(assessment.may_be_lost.drives));
    gauge!("undercroft_machines_may_be_lost").set(f64::from(assessment.may_be_lost.machines));
    gauge!("undercroft_zones_may_be_lost").set(f64::from(assessment.may_be_lost.zones));
    let [machines, zones] = report.redundancy.active_domains;
    gauge!("undercroft_machines").set(machines as f64);
    gauge!("undercroft_zones").set(zones as f64);
    gauge!("undercroft_objects_unreadable").set(report.redundancy.unreadable_objects as f64);
    gauge!("undercroft_blobs_exposed").set(report.redundancy.exposed_blobs() as f64);
    gauge!("undercroft_census_counting").set(f64::from(u8::from(report.redundancy.is_uncounted)));
    let under_replicated = report.redundancy.under_replicated as f64;
    gauge!("undercroft_objects_under_replicated").set(under_replicated);
    gauge!("undercroft_objects_unrecoverable").set(report.redundancy.unrecoverable as f64);
    gauge!("undercroft_metadata_replicas").set(f64::from(report.metadata.replicas));
    gauge!("undercroft_metadata_disk_bytes").set(report.metadata.disk_bytes as f64);
    let available = f64::from(u8::from(report.metadata.available));
    gauge!("undercroft_metadata_available").set(available);
    if let Some(objects) = report.objects {
        gauge!("undercroft_objects_total").set(objects as f64);
    }
    report.workers.iter().for_each(|(name, state)| record_worker(name, state));
    for (name, value) in &report.counters {
        counter!(*name).absolute(*value);
    }
    for (name, value) in &report.gauges {
        gauge!(*name).set(*value as f64);
    }
}

fn record_worker(name: &'static str, state: &WorkerState) {
    use ::metrics::{counter, gauge};
    for activity in WorkerActivity::ALL {
        let value = if activity == state.activity.into() { 1.0 } else { 0.0 };
        gauge!("undercroft_worker_state", "worker" => name, "state" => activity.as_str())
            .set(value);
    }
    counter!("undercroft_worker_steps_total", "worker" => name).absolute(state.steps);
    counter!("undercroft_worker_errors_total", "worker" => name).absolute(state.errors);
    let unit = state.gauge.unit;
    if !unit.is_empty() {
        let done = state.gauge.done;
        counter!("undercroft_worker_done_total", "worker" => name, "unit" => unit).absolute(done);
        gauge!("undercroft_worker_rate", "worker" => name, "unit" => unit).set(state.rate);
    }
}

#[cfg(test)]
mod tests {
    use control::health::{DriveReport, DriveState, MetadataReport, NodeReport};
    use runtime::{Activity, Gauge};
    use types::{DriveId, NodeId, UnixMillis};

    use super::*;

    /// One drive up, one away, and a paused worker.
    fn degraded() -> Report {
        let drive = |id, state| DriveReport {
            id: DriveId::new(id),
            path: String::new(),
            state,
            is_refilling: false,
            is_silent: false,
            trouble: None,
            capacity_bytes: 100,
            available_bytes: 50,
            room_bytes: 45,
            missing_bytes: 0,
            used_bytes: 10,
            shards: 3,
            quarantine_bytes: 0,
            scrubbed_at_ms: Some(7_000),
        };
        let drives = vec![drive(1, DriveState::Up), drive(2, DriveState::Away)];
        let scrub = WorkerState {
            about: "Verifies.",
            activity: Activity::Paused,
            since: UnixMillis(5),
            paused: true,
            steps: 7,
            errors: 2,
            last_error: None,
            gauge: Gauge { done: 9, round: Some((3, 4)), unit: "bytes" },
            rate: 1.5,
        };
        Report {
            nodes: vec![NodeReport { id: NodeId::new(1), name: "node-1".to_owned(), drives }],
            metadata: MetadataReport { available: true, ..MetadataReport::default() },
            workers: [("scrub", scrub)].into(),
            objects: Some(4),
            counters: vec![("undercroft_repair_operations_total", 5)],
            ..Report::default()
        }
    }

    #[test]
    fn every_rendered_metric_has_help() {
        let recorder = builder().expect("the buckets are not empty").build_recorder();
        let handle = MetricsHandle { prometheus: recorder.handle() };
        let text = ::metrics::with_local_recorder(&recorder, || {
            catalog::describe();
            handle.render(&degraded(), &[])
        });
        let names = |prefix| -> Vec<_> {
            text.lines().filter_map(|line| line.strip_prefix(prefix)?.split(' ').next()).collect()
        };
        assert!(names("# TYPE ").contains(&"undercroft_drive_state"), "{text}");
        assert_eq!(names("# HELP "), names("# TYPE "));
    }

    #[test]
    fn a_report_is_rendered_under_the_documented_names() {
        let recorder = builder().expect("the buckets are not empty").build_recorder();
        let handle = MetricsHandle { prometheus: recorder.handle() };
        let text = ::metrics::with_local_recorder(&recorder, || {
            ::metrics::histogram!("undercroft_http_request_duration_seconds").record(0.002);
            handle.render(&degraded(), &[])
        });
        for line in [
            "undercroft_objects_total 4",
            "undercroft_objects_under_replicated 0",
            "undercroft_repair_operations_total 5",
            "undercroft_http_request_duration_seconds_bucket{le=\"0.0025\"} 1",
            "undercroft_health 1",
            "undercroft_worker_state{worker=\"scrub\",state=\"paused\"} 1",
            "undercroft_worker_state{worker=\"scrub\",state=\"running\"} 0",
            "undercroft_worker_steps_total{worker=\"scrub\"} 7",
            "undercroft_worker_errors_total{worker=\"scrub\"} 2",
            "undercroft_worker_done_total{worker=\"scrub\",unit=\"bytes\"} 9",
            "undercroft_worker_rate{worker=\"scrub\",unit=\"bytes\"} 1.5",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} in\n{text}");
        }
        let usage =
            "undercroft_node_disk_usage_bytes{node=\"node-1\",drive=\"0000000000000001\"} 10";
        assert!(text.contains(usage), "{text}");
        let emptied =
            ::metrics::with_local_recorder(&recorder, || handle.render(&Report::default(), &[]));
        assert!(!emptied.contains("drive="), "removed drives stay in\n{emptied}");
    }
}
