//! Lists every metric of the program. The HELP texts and docs/reference/metrics.md both come from this list.

use MetricType::{Counter, Gauge, Histogram};

#[derive(Debug)]
enum MetricType {
    Counter,
    Gauge,
    Histogram,
}

/// Name, type, labels and meaning.
type MetricRow = (&'static str, MetricType, &'static str, &'static str);

/// The metrics under their headings in the manual.
#[rustfmt::skip]
const CATALOG: &[(&str, &[MetricRow])] = &[
    ("Health", &[
        ("undercroft_build_info", Gauge, "version", "Always 1"),
        ("undercroft_memory_budget_bytes", Gauge, "", "Memory budget of this process"),
        ("undercroft_health", Gauge, "", "2 healthy, 1 degraded, 0 unhealthy"),
        ("undercroft_drives_may_be_lost", Gauge, "", "Further drives that may fail without a loss of data"),
        ("undercroft_machines_may_be_lost", Gauge, "", "Further machines that may fail without an outage"),
        ("undercroft_zones_may_be_lost", Gauge, "", "Further zones that may fail without an outage"),
        ("undercroft_machines", Gauge, "", "Machines whose drives take writes"),
        ("undercroft_zones", Gauge, "", "Zones whose drives take writes"),
        ("undercroft_quotas_nearly_full", Gauge, "", "Buckets and tenants at 90 % of their quota or more"),
        ("undercroft_quota_fullest_percent", Gauge, "", "Use of the fullest quota"),
        ("undercroft_census_counting", Gauge, "", "1 while health allows no loss because it counts shards"),
    ]),
    ("Requests", &[
        ("undercroft_api_requests_total", Counter, "face, operation, status, tenant", "Requests"),
        ("undercroft_api_request_duration_seconds", Histogram, "face, operation", "Time until the reply's last byte"),
        ("undercroft_api_bytes_in_total", Counter, "face, tenant", "Bytes of request bodies read"),
        ("undercroft_api_bytes_out_total", Counter, "face, tenant", "Bytes of reply bodies sent"),
        ("undercroft_api_requests_in_flight", Gauge, "face", "Requests in progress"),
        ("undercroft_api_slow_requests_total", Counter, "face, operation", "Requests slower than `--slow-request`"),
        ("undercroft_api_throttled_requests_total", Counter, "face", "Requests refused by a tenant's rate limit"),
        ("undercroft_http_requests_total", Counter, "operation, status", "S3 and DynamoDB requests"),
        ("undercroft_http_request_duration_seconds", Histogram, "operation", "Duration of S3 and DynamoDB requests"),
        ("undercroft_http_bytes_in_total", Counter, "", "Bytes of S3 request bodies read"),
        ("undercroft_http_bytes_out_total", Counter, "", "Bytes of S3 reply bodies sent"),
        ("undercroft_http_requests_in_flight", Gauge, "", "S3 requests in progress"),
        ("undercroft_http_slow_requests_total", Counter, "operation", "S3 requests slower than `--slow-request`"),
    ]),
    ("The 100 largest buckets and the 100 busiest others", &[
        ("undercroft_bucket_bytes", Gauge, "tenant, bucket", "Bytes of versions and parts"),
        ("undercroft_bucket_objects", Gauge, "tenant, bucket", "Current and noncurrent objects"),
        ("undercroft_bucket_quota_bytes", Gauge, "tenant, bucket", "Quota, if set"),
        ("undercroft_bucket_requests_total", Counter, "tenant, bucket", "Requests to this machine"),
        ("undercroft_bucket_client_errors_total", Counter, "tenant, bucket", "Replies with 4xx"),
        ("undercroft_bucket_server_errors_total", Counter, "tenant, bucket", "Replies with 5xx"),
        ("undercroft_bucket_bytes_in_total", Counter, "tenant, bucket", "Bytes of request bodies read"),
        ("undercroft_bucket_bytes_out_total", Counter, "tenant, bucket", "Bytes of reply bodies sent"),
    ]),
    ("Objects", &[
        ("undercroft_objects_total", Gauge, "", "Current objects, counted at most every 15 s"),
        ("undercroft_noncurrent_versions", Gauge, "", "Noncurrent object versions"),
        ("undercroft_noncurrent_bytes", Gauge, "", "Bytes of noncurrent object versions"),
        ("undercroft_delete_markers", Gauge, "", "Delete markers"),
        ("undercroft_open_reads", Gauge, "", "Reads of object bodies in progress"),
        ("undercroft_collection_horizon_age_seconds", Gauge, "", "How long open reads have held back the collection of all deleted data"),
        ("undercroft_upkeep_ranges", Gauge, "", "Ranges, of 1,024, whose blobs this machine repairs and collects"),
        ("undercroft_object_cache_hits_total", Counter, "", "Stripes that GETs took from the object cache"),
        ("undercroft_object_cache_misses_total", Counter, "", "Stripes that GETs sought there and took from the drives"),
        ("undercroft_object_cache_bytes", Gauge, "", "Memory of the stripes in the object cache"),
        ("undercroft_object_cache_limit_bytes", Gauge, "", "Size of the object cache; 0 if it is off"),
        ("undercroft_degraded_reads_total", Counter, "", "Reads that needed parity or another copy"),
        ("undercroft_degraded_writes_total", Counter, "", "Writes committed with fewer shards than intended"),
        ("undercroft_lifecycle_actions_total", Counter, "result", "Lifecycle actions: expired, transitioned, aborted, failed"),
    ]),
    ("Repair and scrub", &[
        ("undercroft_objects_under_replicated", Gauge, "", "Blobs that lack shards"),
        ("undercroft_objects_unreadable", Gauge, "", "Object versions with too few shards on online drives"),
        ("undercroft_objects_unrecoverable", Gauge, "", "Blobs with too few intact shards to read"),
        ("undercroft_blobs_exposed", Gauge, "", "Blobs that should survive a lost machine or zone but would not"),
        ("undercroft_repair_waiting_blobs", Gauge, "", "Blobs whose repair, move or re-encoding cannot proceed"),
        ("undercroft_repair_operations_total", Counter, "", "Repair tasks filed"),
        ("undercroft_repaired_blobs_total", Counter, "", "Blobs repaired"),
        ("undercroft_repaired_bytes_total", Counter, "", "Bytes of shards that repair wrote"),
        ("undercroft_rebalanced_bytes_total", Counter, "", "Bytes of shards that this machine moved for rebalancing"),
        ("undercroft_scrub_frames_total", Counter, "", "Frames that scrub verified"),
        ("undercroft_scrub_bytes_total", Counter, "", "Bytes that scrub read"),
        ("undercroft_scrub_passes_total", Counter, "", "Scrub passes over whole drives"),
        ("undercroft_scrub_overdue_drives", Gauge, "", "Drives of the cluster whose scrub is overdue"),
        ("undercroft_scrub_corrupt_total", Counter, "", "Shards that scrub or a sweep found damaged"),
        ("undercroft_scrub_missing_total", Counter, "", "Shards missing or on lost drives, counted in every sweep"),
        ("undercroft_scrub_orphans_total", Counter, "", "Unreferenced shards deleted or filed for collection"),
        ("undercroft_sweep_blobs_total", Counter, "", "Blobs whose shards a sweep looked up"),
    ]),
    ("Drives", &[
        ("undercroft_space_bytes", Gauge, "part", "Raw space: data, versions, parts, parity, holds, garbage, other, reserved, free"),
        ("undercroft_space_days_until_full", Gauge, "", "Days at the last week's growth; -1 without growth or history"),
        ("undercroft_drive_state", Gauge, "node, drive, state", "1 for the drive's state, 0 for the others"),
        ("undercroft_drive_scrubbed_timestamp_seconds", Gauge, "node, drive", "End of the last scrub; 0 before the first"),
        ("undercroft_node_shards", Gauge, "node, drive", "Live shards"),
        ("undercroft_node_disk_usage_bytes", Gauge, "node, drive", "Bytes of live shards"),
        ("undercroft_node_disk_capacity_bytes", Gauge, "node, drive", "Size of the file system"),
        ("undercroft_node_disk_available_bytes", Gauge, "node, drive", "Free bytes of the file system"),
        ("undercroft_node_disk_quarantine_bytes", Gauge, "node, drive", "Unreadable bytes kept in quarantine"),
    ]),
    ("Metadata and backups", &[
        ("undercroft_metadata_available", Gauge, "", "1 while the metadata store answers"),
        ("undercroft_metadata_replicas", Gauge, "", "Replicas of the metadata"),
        ("undercroft_metadata_replica_up", Gauge, "drive", "1 while the replica answers"),
        ("undercroft_metadata_replica_lag_entries", Gauge, "drive", "Log entries behind the leader"),
        ("undercroft_metadata_disk_bytes", Gauge, "", "Size of the metadata store"),
        ("undercroft_metadata_commits_total", Counter, "", "Batches committed"),
        ("undercroft_metadata_syncs_total", Counter, "", "Syncs to disk; several commits may share one"),
        ("undercroft_commit_conflicts_total", Counter, "", "Object commits retried after a conflict"),
        ("undercroft_unknown_outcomes_total", Counter, "", "Object commits whose outcome stayed unknown"),
        ("undercroft_backup_failing", Gauge, "", "1 while scheduled backups fail or are overdue"),
        ("undercroft_backup_last_timestamp_seconds", Gauge, "", "Time of the last backup, or 0"),
        ("undercroft_backup_holds", Gauge, "", "Holds that keep deleted data for backups"),
        ("undercroft_backup_held_bytes", Gauge, "", "Bytes that only holds keep"),
    ]),
    ("Reports", &[
        ("undercroft_reports_failing", Gauge, "", "Reports whose last delivery failed"),
        ("undercroft_reports_pending_hours", Gauge, "", "Undelivered hours of the slowest report"),
    ]),
    ("Inventories, functions and table backups", &[
        ("undercroft_inventories_failing", Gauge, "", "Inventories whose last delivery has failed"),
        ("undercroft_functions_failing", Gauge, "", "Functions whose last call on this machine has failed"),
        ("undercroft_table_logs_failing", Gauge, "", "Tables whose recovery log cannot be moved to the drives"),
        ("undercroft_table_transfers_failing", Gauge, "", "Backups, restores, exports and imports that are tried again"),
    ]),
    ("Events and replication", &[
        ("undercroft_event_deliveries_total", Counter, "result", "Attempts to deliver an event: delivered, failed"),
        ("undercroft_event_pending_changes", Gauge, "", "Changes that wait, summed over buckets and targets"),
        ("undercroft_event_lag_seconds", Gauge, "", "Age of the oldest change that waits for a target"),
        ("undercroft_event_targets_failing", Gauge, "", "Buckets whose events do not reach an operator's target"),
        ("undercroft_event_gaps", Gauge, "", "Pairs of bucket and target that lost events in the last day"),
        ("undercroft_queues_nearly_full", Gauge, "", "Queues, and tenants with all their queues, at 90 % of a limit or more"),
        ("undercroft_replication_attempts_total", Counter, "result", "Attempts to send a change: sent, retried, refused"),
        ("undercroft_replication_sent_bytes_total", Counter, "", "Bytes of objects that targets have taken"),
        ("undercroft_replication_pending_changes", Gauge, "", "Changes that wait, summed over links"),
        ("undercroft_replication_lag_seconds", Gauge, "", "Age of the oldest change that waits for a link"),
        ("undercroft_replication_links_failing", Gauge, "", "Links that have failed for 15 s or longer"),
        ("undercroft_replication_links_resyncing", Gauge, "", "Links that scan their bucket"),
        ("undercroft_replication_links_unverified", Gauge, "", "Links that were not compared since a restore"),
        ("undercroft_replication_failed_versions", Gauge, "", "Parked changes that a target has refused"),
        ("undercroft_replication_parked_changes", Gauge, "", "Refused and stalled changes, which are retried apart"),
        ("undercroft_replication_doubtful_versions", Gauge, "", "Differences that the last comparisons left alone"),
        ("undercroft_replication_repaired_versions_total", Counter, "", "Versions that a comparison has sent again"),
        ("undercroft_replication_refilled_versions_total", Counter, "", "Versions whose lost bytes were fetched"),
        ("undercroft_site_role", Gauge, "", "0 unpaired, 1 primary, 2 standby, 3 changing, 4 replaced"),
        ("undercroft_site_loss_seconds", Gauge, "", "Age of the oldest write that a failover may lose"),
        ("undercroft_site_loss_unknown", Gauge, "", "1 while a pair's standby has no whole copy"),
        ("undercroft_site_problems", Gauge, "", "Problems that `site status` names"),
    ]),
    ("Keys and certificates", &[
        ("undercroft_keyring_saved", Gauge, "", "1 while the saved keyring has all keys in use"),
        ("undercroft_keyring_in_plain", Gauge, "", "1 while this machine's disks have the keyring in plain"),
        ("undercroft_keyring_copy_stale", Gauge, "", "1 if the keyring changed since it was saved"),
        ("undercroft_certificates_expiring", Gauge, "", "This machine's certificates that expire soon"),
        ("undercroft_certificates_invalid", Gauge, "", "This machine's expired or not yet valid certificates"),
        ("undercroft_tls_certificate_expiry_timestamp_seconds", Gauge, "", "Earliest expiry of a listener's certificate"),
        ("undercroft_node_certificate_expiry_timestamp_seconds", Gauge, "", "Expiry of the certificate shown to peers"),
        ("undercroft_vault_failing", Gauge, "", "1 while Vault fails to wrap or unwrap keys"),
        ("undercroft_vault_token_expiring", Gauge, "", "1 if Vault's token expires soon despite renewal"),
        ("undercroft_vault_token_expiry_timestamp_seconds", Gauge, "", "Expiry of Vault's token, or 0 if unknown"),
    ]),
    ("Workers", &[
        ("undercroft_jobs_running", Gauge, "", "Running jobs"),
        ("undercroft_jobs_failing", Gauge, "", "Jobs that have failed or keep failing"),
        ("undercroft_worker_state", Gauge, "worker, state", "1 for the worker's state: running, idle, failed, paused"),
        ("undercroft_worker_steps_total", Counter, "worker", "Finished steps"),
        ("undercroft_worker_errors_total", Counter, "worker", "Failed steps"),
        ("undercroft_worker_done_total", Counter, "worker, unit", "Units of work done"),
        ("undercroft_worker_rate", Gauge, "worker, unit", "Units per second over the last minute"),
    ]),
    ("Logs", &[
        ("undercroft_log_lost_lines_total", Counter, "", "Log lines dropped"),
        ("undercroft_access_log_lost_lines_total", Counter, "", "Access log lines dropped"),
        ("undercroft_audit_lost_lines_total", Counter, "", "Audit lines dropped, or rejected by the webhook"),
        ("undercroft_audit_failed_writes_total", Counter, "", "Failed attempts to write the audit log"),
        ("undercroft_bucket_log_objects_total", Counter, "", "Bucket log objects delivered"),
        ("undercroft_bucket_log_failed_deliveries_total", Counter, "", "Failed deliveries of bucket logs"),
        ("undercroft_bucket_log_lost_records_total", Counter, "", "Bucket log records dropped"),
        ("undercroft_bucket_log_failed_look_ups_total", Counter, "", "Failed reads of a logging setting; each loses 2 s of records"),
    ]),
];

/// Gives the current recorder the HELP text of every metric.
pub(super) fn describe() {
    for (name, kind, _, meaning) in rows() {
        match kind {
            Counter => metrics::describe_counter!(*name, *meaning),
            Gauge => metrics::describe_gauge!(*name, *meaning),
            Histogram => metrics::describe_histogram!(*name, *meaning),
        }
    }
}

fn rows() -> impl Iterator<Item = &'static MetricRow> {
    CATALOG.iter().flat_map(|(_, rows)| *rows)
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the tests read and write the repository")]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

    /// Collects the literals that begin with `undercroft_` in the server's code below `path`.
    fn collect_names(path: &Path, names: &mut BTreeSet<String>) {
        // The datasets of reports name SQL tables.
        let skipped = [
            "reports/src/dataset.rs",
            "xtask",
            "conformance",
            "tests",
            "tests.rs",
            "metrics/catalog.rs",
            // It reads metrics by their prefix, and records none.
            "health/traffic.rs",
        ];
        if skipped.iter().any(|name| path.ends_with(name)) {
            return;
        }
        if path.is_dir() {
            for entry in fs::read_dir(path).unwrap() {
                collect_names(&entry.unwrap().path(), names);
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(path).unwrap();
            let code = text.split("\nmod tests {").next().unwrap();
            let literals = code.split('"').filter(|part| part.starts_with("undercroft_"));
            names.extend(literals.map(str::to_owned));
        }
    }

    #[test]
    fn the_catalog_lists_exactly_the_metrics_of_the_code() {
        let mut used = BTreeSet::new();
        collect_names(&Path::new(ROOT).join("crates"), &mut used);
        for (name, _, _, meaning) in rows() {
            assert!(used.remove(*name), "{name} is listed twice, or no code records it");
            assert!(!meaning.is_empty(), "{name} has no HELP text");
        }
        assert!(used.is_empty(), "add a line to CATALOG for each of {used:?}");
    }

    #[test]
    fn the_reference_page_matches_the_catalog() {
        let path = Path::new(ROOT).join("docs/reference/metrics.md");
        let page = fs::read_to_string(&path).unwrap();
        let mut expected = format!("{}-->\n", page.split_once("-->\n").unwrap().0);
        for (heading, rows) in CATALOG {
            expected += &format!("\n## {heading}\n\n");
            expected += "| name | type | labels | meaning |\n|---|---|---|---|\n";
            for (name, kind, labels, meaning) in *rows {
                let kind = format!("{kind:?}").to_lowercase();
                expected += &format!("| `{name}` | {kind} | {labels} | {meaning} |\n");
            }
        }
        if std::env::var_os("UPDATE_DOCS").is_some() {
            fs::write(&path, expected).unwrap();
        } else {
            assert!(page == expected, "run `UPDATE_DOCS=1 cargo test -p api-admin catalog`");
        }
    }
}
