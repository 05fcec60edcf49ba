# promtool test rules alerts-test.yaml
#
# Each case lists all alerts that fire, so it also shows that the others stay silent.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster, and a single drive that never had redundancy
    interval: 1m
    input_series:
      - {series: 'up{job="undercroft",instance="a"}', values: 1x10 0x2 1x60}
      - {series: 'up{job="undercroft",instance="b"}', values: 1x70}
      - {series: 'up{job="other",instance="c"}', values: 0x70}
      - {series: 'undercroft_health{job="undercroft",instance="a"}', values: 2x70}
      - {series: 'undercroft_drives_may_be_lost{job="undercroft",instance="a"}', values: 0x70}
      - {series: 'undercroft_node_shards{job="undercroft",instance="a",node="a",drive="1"}', values: 9x70}
      - {series: 'undercroft_objects_under_replicated{job="undercroft",instance="a"}', values: 900-10x70}
      - {series: 'undercroft_repaired_blobs_total{job="undercroft",instance="b"}', values: 0+10x70}
      - {series: 'undercroft_api_requests_total{job="undercroft",face="s3",status="501"}', values: 0+60x70}
      - {series: 'undercroft_api_requests_total{job="undercroft",face="admin",status="503"}', values: 0+60x70}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 13m, exp_samples: []}
      - {expr: *firing, eval_time: 65m, exp_samples: []}

  - name: unreadable objects, and no machine or zone to spare, of which two are too few to expect one
    interval: 1m
    input_series:
      - {series: 'up{job="undercroft",instance="a"}', values: 1x140}
      - {series: 'undercroft_objects_unreadable{job="undercroft",instance="a"}', values: 0x70 7x70}
      - {series: 'undercroft_machines{job="undercroft",instance="a"}', values: 2x70 3x70}
      - {series: 'undercroft_machines_may_be_lost{job="undercroft",instance="a"}', values: 0x140}
      - {series: 'undercroft_zones{job="undercroft",instance="a"}', values: 2x70 3x70}
      - {series: 'undercroft_zones_may_be_lost{job="undercroft",instance="a"}', values: 0x140}
    promql_expr_test:
      - {expr: *firing, eval_time: 65m, exp_samples: []}
      - expr: *firing
        eval_time: 135m
        exp_samples:
          - {labels: '{alertname="UndercroftObjectsUnreadable"}', value: 1}
          - {labels: '{alertname="UndercroftNoMachineToSpare"}', value: 1}
          - {labels: '{alertname="UndercroftNoZoneToSpare"}', value: 1}

  - name: a lost node, which two others report
    interval: 1m
    input_series:
      - {series: 'up{job="undercroft",instance="a"}', values: 1x70}
      - {series: 'up{job="undercroft",instance="c"}', values: 0x70}
      - {series: 'undercroft_health{job="undercroft",instance="a"}', values: 1x70}
      - {series: 'undercroft_health{job="undercroft",instance="b"}', values: 1x70}
      - {series: 'undercroft_drives_may_be_lost{job="undercroft",instance="a"}', values: 0x70}
      - {series: 'undercroft_node_shards{job="undercroft",instance="a",node="a",drive="1"}', values: 9x70}
      - {series: 'undercroft_node_shards{job="undercroft",instance="a",node="b",drive="2"}', values: 9x70}
      - {series: 'undercroft_node_shards{job="undercroft",instance="a",node="c",drive="3"}', values: 0x70}
      - {series: 'undercroft_node_disk_available_bytes{job="undercroft",instance="a",node="c",drive="3"}', values: 0x70}
      - {series: 'undercroft_node_disk_capacity_bytes{job="undercroft",instance="a",node="c",drive="3"}', values: 0x70}
      - {series: 'undercroft_drive_state{job="undercroft",instance="a",node="c",drive="3",state="away"}', values: 1x70}
      - {series: 'undercroft_drive_state{job="undercroft",instance="b",node="c",drive="3",state="away"}', values: 1x70}
      - {series: 'undercroft_metadata_replica_up{job="undercroft",instance="a",drive="3"}', values: 0x70}
      - {series: 'undercroft_objects_under_replicated{job="undercroft",instance="a"}', values: 5x70}
      - {series: 'undercroft_repaired_blobs_total{job="undercroft",instance="a"}', values: 7x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="UndercroftNodeDown"}', value: 1}
          - {labels: '{alertname="UndercroftDegraded"}', value: 1}
          - {labels: '{alertname="UndercroftNoRedundancyLeft"}', value: 1}
          - {labels: '{alertname="UndercroftDriveFailed"}', value: 1}
          - {labels: '{alertname="UndercroftMetadataReplicaDown"}', value: 1}
          - {labels: '{alertname="UndercroftRepairStalled"}', value: 1}
    alert_rule_test:
      - alertname: UndercroftDriveFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: undercroft, node: c, drive: "3", state: away}
            exp_annotations: {summary: Drive 3 of c is away., description: Run undercroft drive list for the cause.}

  - name: an outage
    interval: 1m
    input_series:
      - {series: 'up{job="undercroft-2",instance="z"}', values: 0x20}
      - {series: 'undercroft_health{job="undercroft",instance="a"}', values: 0x20}
      - {series: 'undercroft_metadata_available{job="undercroft",instance="a"}', values: 0x20}
      - {series: 'undercroft_objects_unrecoverable{job="undercroft",instance="a"}', values: 3x20}
      - {series: 'undercroft_api_requests_total{job="undercroft",face="s3",status="200"}', values: 0+90x20}
      - {series: 'undercroft_api_requests_total{job="undercroft",face="s3",status="503"}', values: 0+10x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="UndercroftNodeDown"}', value: 1}
          - {labels: '{alertname="UndercroftClusterDown"}', value: 1}
          - {labels: '{alertname="UndercroftUnhealthy"}', value: 1}
          - {labels: '{alertname="UndercroftMetadataUnavailable"}', value: 1}
          - {labels: '{alertname="UndercroftObjectsUnrecoverable"}', value: 1}
          - {labels: '{alertname="UndercroftServerErrors"}', value: 1}

  - name: a stale copy of the keyring, and backups that fail on one machine
    interval: 1m
    input_series:
      - {series: 'undercroft_keyring_copy_stale{job="undercroft",instance="a"}', values: 1x20}
      - {series: 'undercroft_backup_failing{job="undercroft",instance="a"}', values: 0x20}
      - {series: 'undercroft_backup_failing{job="undercroft",instance="b"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="UndercroftKeyringCopyStale"}', value: 1}
          - {labels: '{alertname="UndercroftBackupFailing"}', value: 1}

  - name: the sink of a report is away
    interval: 1m
    input_series:
      - {series: 'undercroft_reports_failing{job="undercroft",instance="a"}', values: 2x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="UndercroftReportFailing"}', value: 1}

  - name: service discovery drops every pod
    interval: 1m
    input_series:
      - {series: 'up{job="undercroft-nodes",namespace="a",instance="a"}', values: 1x5 stale}
      - {series: 'up{job="undercroft-nodes",namespace="b",instance="b"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="UndercroftClusterDown"}', value: 1}

  - name: certificates and Vault's token run out
    interval: 1m
    input_series:
      - {series: 'undercroft_certificates_expiring{job="undercroft",instance="a"}', values: 0x20 1x20}
      - {series: 'undercroft_certificates_invalid{job="undercroft",instance="a"}', values: 0x20 1x20}
      - {series: 'undercroft_vault_token_expiring{job="undercroft",instance="a"}', values: 0x20 1x20}
      - {series: 'undercroft_vault_failing{job="undercroft",instance="a"}', values: 0x20 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="UndercroftCertificateExpiring"}', value: 1}
          - {labels: '{alertname="UndercroftCertificateInvalid"}', value: 1}
          - {labels: '{alertname="UndercroftVaultTokenExpiring"}', value: 1}
          - {labels: '{alertname="UndercroftVaultFailing"}', value: 1}

  - name: a full and rotting drive
    interval: 1m
    input_series:
      - {series: 'undercroft_drive_state{job="undercroft",instance="a",node="a",drive="1",state="full"}', values: 1x50}
      - {series: 'undercroft_node_disk_available_bytes{job="undercroft",instance="a",node="a",drive="1"}', values: 4x50}
      - {series: 'undercroft_node_disk_capacity_bytes{job="undercroft",instance="a",node="a",drive="1"}', values: 100x50}
      - {series: 'undercroft_space_days_until_full{job="undercroft",instance="a"}', values: 13x50}
      - {series: 'undercroft_space_days_until_full{job="steady",instance="a"}', values: -1x50}
      - {series: 'undercroft_space_days_until_full{job="slow",instance="a"}', values: 14x50}
      - {series: 'undercroft_scrub_corrupt_total{job="undercroft",instance="a"}', values: 0x20 2x30}
      - {series: 'undercroft_worker_state{job="undercroft",instance="a",worker="compact",state="failed"}', values: 1x50}
    promql_expr_test:
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="UndercroftDriveFull"}', value: 1}
          - {labels: '{alertname="UndercroftDriveFillingUp"}', value: 1}
          - {labels: '{alertname="UndercroftFullSoon"}', value: 1}
          - {labels: '{alertname="UndercroftCorruptionFound"}', value: 1}
          - {labels: '{alertname="UndercroftWorkerFailing"}', value: 1}

  - name: a standby that falls behind and loses its copy, first briefly
    interval: 1m
    input_series:
      - {series: 'undercroft_site_loss_seconds{job="undercroft",instance="a"}', values: 90x3 2x16 90x60}
      - {series: 'undercroft_site_loss_unknown{job="undercroft",instance="b"}', values: 1x80}
      - {series: 'undercroft_site_problems{job="undercroft",instance="a"}', values: 1x3 0x16 1x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="UndercroftStandbyBehind"}', value: 1}
          - {labels: '{alertname="UndercroftStandbyIncomplete"}', value: 1}
          - {labels: '{alertname="UndercroftSitesNeedAttention"}', value: 1}

  - name: targets of events and replication that fail, first briefly
    interval: 1m
    input_series:
      - {series: 'undercroft_event_targets_failing{job="undercroft",instance="a"}', values: 1x10 0x10 1x30}
      - {series: 'undercroft_event_gaps{job="undercroft",instance="a"}', values: 0x30 1x20}
      - {series: 'undercroft_queues_nearly_full{job="undercroft",instance="a"}', values: 1x10 0x10 1x30}
      - {series: 'undercroft_replication_links_failing{job="undercroft",instance="a"}', values: 1x10 0x10 1x30}
      - {series: 'undercroft_replication_lag_seconds{job="undercroft",instance="a"}', values: 0+60x50}
      - {series: 'undercroft_replication_failed_versions{job="undercroft",instance="a"}', values: 0x20 3x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="UndercroftEventsFailing"}', value: 1}
          - {labels: '{alertname="UndercroftEventsLost"}', value: 1}
          - {labels: '{alertname="UndercroftQueueNearlyFull"}', value: 1}
          - {labels: '{alertname="UndercroftReplicationFailing"}', value: 1}
          - {labels: '{alertname="UndercroftReplicationLate"}', value: 1}
          - {labels: '{alertname="UndercroftVersionsNotReplicated"}', value: 1}
