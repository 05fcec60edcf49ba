# Alerts for Undercroft; docs/operate/monitoring.md explains each one.
#
# Every node reports the whole cluster, so the rules aggregate over the instances of a job. Give each cluster a job of its own, with
# "undercroft" in its name.
groups:
  - name: undercroft
    rules:
      - alert: UndercroftNodeDown
        expr: up{job=~".*undercroft.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves no metrics."
          description: Read its log. It is stopped, unreachable or locked, or waits for the other nodes.
      - alert: UndercroftClusterDown
        # Service discovery drops a pod without an address, so a stopped cluster may have no `up` at all.
        expr: >-
          group by (namespace, job) (last_over_time(up{job=~".*undercroft.*"}[1d]))
          unless max by (namespace, job) (up) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} serves metrics."
          description: Start the nodes. Each waits for a majority of the metadata replicas, and for a second share of the keyring.
      - alert: UndercroftUnhealthy
        expr: min by (namespace, job) (undercroft_health) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A node of {{ $labels.job }} cannot serve all objects."
          description: Run undercroft status, and bring back the drives or nodes that it names.
      - alert: UndercroftDegraded
        expr: min by (namespace, job) (undercroft_health) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has been degraded for 30 minutes."
          description: Run undercroft status for the list of problems.
      - alert: UndercroftMetadataUnavailable
        expr: undercroft_metadata_available == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the metadata."
          description: Run undercroft meta status, and bring back a majority of the replicas.
      - alert: UndercroftMetadataReplicaDown
        expr: min by (namespace, job, drive) (undercroft_metadata_replica_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The metadata replica on drive {{ $labels.drive }} does not answer."
          description: Stop no other node until undercroft meta status shows every replica.
      - alert: UndercroftObjectsUnreadable
        expr: max by (namespace, job) (undercroft_objects_unreadable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} objects of {{ $labels.job }} cannot be read."
          description: Run undercroft status, and bring back the drives that are offline or were removed.
      - alert: UndercroftObjectsUnrecoverable
        expr: max by (namespace, job) (undercroft_objects_unrecoverable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} blobs have too few shards to be read."
          description: Bring back the missing drives. The log of the repairing node names the objects.
      - alert: UndercroftNoRedundancyLeft
        expr: >-
          max by (namespace, job) (undercroft_drives_may_be_lost) == 0
          and count by (namespace, job) (count by (namespace, job, drive) (undercroft_node_shards)) > 2
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The loss of one more drive of {{ $labels.job }} would lose data."
          description: Bring back or replace the missing drives, and stop no other node.
      - alert: UndercroftNoMachineToSpare
        expr: max by (namespace, job) (undercroft_machines_may_be_lost and undercroft_machines > 2) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would not survive the loss of one more machine."
          description: Run undercroft status for the reason, and undercroft node ok-to-stop before you stop a node.
      - alert: UndercroftNoZoneToSpare
        expr: max by (namespace, job) (undercroft_zones_may_be_lost and undercroft_zones > 2) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would not survive the loss of one more zone."
          description: Run undercroft status for the reason, and undercroft node ok-to-stop before you stop a node.
      - alert: UndercroftRepairStalled
        expr: >-
          max by (namespace, job) (undercroft_objects_under_replicated) > 0
          unless sum by (namespace, job) (increase(undercroft_repaired_blobs_total[30m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} blobs lack shards, and repair makes no progress."
          description: Check that the worker repair is not paused, and that enough drives have room.
      - alert: UndercroftDriveFailed
        expr: max by (namespace, job, node, drive, state) (undercroft_drive_state{state=~"away|suspect"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.drive }} of {{ $labels.node }} is {{ $labels.state }}."
          description: Run undercroft drive list for the cause.
      - alert: UndercroftDriveFull
        expr: max by (namespace, job, node, drive) (undercroft_drive_state{state="full"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Drive {{ $labels.drive }} of {{ $labels.node }} takes no new data."
          description: Add drives, grow the volume, or delete objects. Run undercroft status first, because backups keep deleted objects.
      - alert: UndercroftDriveFillingUp
        expr: min by (namespace, job, node, drive) (undercroft_node_disk_available_bytes / (undercroft_node_disk_capacity_bytes > 0)) < 0.15
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.drive }} of {{ $labels.node }} has {{ $value | humanizePercentage }} free."
          description: Add drives, grow the volume, or delete objects. Run undercroft status first, because backups keep deleted objects.
      - alert: UndercroftFullSoon
        expr: max by (namespace, job) (undercroft_space_days_until_full >= 0) < 14
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The drives of {{ $labels.job }} will be full in about {{ $value }} days."
          description: Add drives or delete data. undercroft status and undercroft usage show what takes the space.
      - alert: UndercroftKeyringCopyStale
        expr: max by (namespace, job) (undercroft_keyring_copy_stale) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The saved copy of the keyring does not open the data of {{ $labels.job }}."
          description: Run undercroft key save FILE, and store the file off the machines.
      - alert: UndercroftBackupFailing
        expr: max by (namespace, job) (undercroft_backup_failing) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups of {{ $labels.job }} fail or are overdue."
          description: Run undercroft status on the machines that report it for the cause.
      - alert: UndercroftReportFailing
        expr: max by (namespace, job) (undercroft_reports_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A report of {{ $labels.job }} cannot deliver to its sink."
          description: Run undercroft report list for the cause. The report catches up once the sink works.
      - alert: UndercroftCorruptionFound
        expr: sum by (namespace, job) (increase(undercroft_scrub_corrupt_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Scrub found damaged shards in {{ $labels.job }}."
          description: Repair rebuilds them. Find the drive in the log, and check its disk.
      - alert: UndercroftCertificateExpiring
        expr: undercroft_certificates_expiring > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon."
          description: GET /health on its admin listener names the certificate and the remedy.
      - alert: UndercroftCertificateInvalid
        expr: undercroft_certificates_invalid > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has expired or is not valid yet."
          description: GET /health on its admin listener names the certificate and the remedy.
      - alert: UndercroftVaultTokenExpiring
        expr: undercroft_vault_token_expiring > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Vault's token on {{ $labels.instance }} ends soon despite renewal."
          description: Put a new periodic token into the file of vault-token-file.
      - alert: UndercroftVaultFailing
        expr: undercroft_vault_failing > 0
        for: 6m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} gets no keys from Vault."
          description: GET /health on its admin listener has Vault's answer.
      - alert: UndercroftEventsFailing
        expr: max by (namespace, job) (undercroft_event_targets_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Events of {{ $labels.job }} do not reach a target."
          description: Run undercroft event list for the cause. The events wait meanwhile.
      - alert: UndercroftEventsLost
        expr: max by (namespace, job) (undercroft_event_gaps) > 0
        labels: {severity: warning}
        annotations:
          summary: "A target of {{ $labels.job }} has lost events in the last day."
          description: Run undercroft event list, and let the target's application list the bucket.
      - alert: UndercroftQueueNearlyFull
        expr: max by (namespace, job) (undercroft_queues_nearly_full) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A queue of {{ $labels.job }} refuses messages, or soon will."
          description: Run undercroft status for the queue and its tenant. Start its readers, or purge it.
      - alert: UndercroftReplicationFailing
        expr: max by (namespace, job) (undercroft_replication_links_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot replicate to a target."
          description: Run undercroft replicate list for the cause. The changes wait meanwhile.
      - alert: UndercroftReplicationLate
        expr: max by (namespace, job) (undercroft_replication_lag_seconds) > 900
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The replication of {{ $labels.job }} is {{ $value | humanizeDuration }} behind."
          description: Run undercroft replicate list, and check the line and its bandwidth limit.
      - alert: UndercroftVersionsNotReplicated
        expr: max by (namespace, job) (undercroft_replication_failed_versions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} changes that a replication target refuses."
          description: Run undercroft replicate status for the cause, and after a remedy undercroft replicate resync.
      - alert: UndercroftStandbyBehind
        expr: max by (namespace, job) (undercroft_site_loss_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A failover of {{ $labels.job }} would lose {{ $value | humanizeDuration }} of writes."
          description: Run undercroft site status, and check the line and the other site.
      - alert: UndercroftStandbyIncomplete
        expr: max by (namespace, job) (undercroft_site_loss_unknown) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no standby with a whole copy."
          description: Run undercroft site status for the progress of the copy, or the reason why there is none.
      - alert: UndercroftSitesNeedAttention
        expr: max by (namespace, job) (undercroft_site_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The pair of sites of {{ $labels.job }} needs an operator."
          description: Run undercroft site status, which names each problem and its remedy.
      - alert: UndercroftWorkerFailing
        expr: avg_over_time(undercroft_worker_state{state="failed"}[10m]) > 0.5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Worker {{ $labels.worker }} of {{ $labels.instance }} keeps failing."
          description: GET /workers on its admin listener has the last error.
      - alert: UndercroftServerErrors
        expr: >-
          sum by (namespace, job, face) (rate(undercroft_api_requests_total{face!="admin",status=~"5..",status!="501"}[5m]))
          / sum by (namespace, job, face) (rate(undercroft_api_requests_total{face!="admin"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.face }} fail."
          description: The access log has the error codes. 503 SlowDown means too many requests at once.
