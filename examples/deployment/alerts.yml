# /etc/prometheus/alerts.yml. Each `runbook` is a page of Quorumlite's documentation.
groups:
  - name: quorumlite
    rules:
      - alert: QuorumliteMachineDown
        expr: up{job=~"quorumlite.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook: docs/runbooks/lost-member.md

      - alert: QuorumliteNoActiveInstance
        expr: max by (job) (quorumlite_application_active) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The application runs on no machine."
          runbook: docs/guides/existing-applications.md#when-the-application-does-not-stay-up

      - alert: QuorumliteApplicationRestarts
        expr: sum by (job) (resets(quorumlite_application_active[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: "The application keeps ending or moving."
          runbook: docs/guides/existing-applications.md#when-the-application-does-not-stay-up

      - alert: QuorumliteCannotWrite
        expr: max by (job) (quorumlite_serving) == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "No member can write."
          runbook: docs/runbooks/lost-quorum.md

      - alert: QuorumliteNodeNotServing
        expr: quorumlite_serving == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} cannot write."
          runbook: docs/runbooks/README.md

      - alert: QuorumliteNoFailover
        expr: max by (job) (quorumlite_failures_tolerated) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The next failure will stop all writes."
          runbook: docs/runbooks/lost-member.md

      - alert: QuorumliteSlowMember
        expr: max by (job, peer) (quorumlite_peer_problem) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is slow or behind."
          runbook: docs/runbooks/slow-member.md

      - alert: QuorumliteBackupsFail
        expr: quorumlite_backup_healthy == 0 or quorumlite_backup_lag_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} cannot archive writes."
          runbook: docs/runbooks/backups.md

      - alert: QuorumliteDiskAlmostFull
        expr: quorumlite_disk_free_bytes < 2 * quorumlite_database_used_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has too little disk space."
          runbook: docs/runbooks/full-disk.md

      - alert: QuorumliteDamagedReplica
        expr: quorumlite_damaged == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.node }} reports a damaged replica."
          runbook: docs/runbooks/damaged-replica.md

      - alert: QuorumliteOptionsDiffer
        expr: max by (job) (quorumlite_options_differ) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The voters have different options."
          runbook: docs/runbooks/different-options.md

      - alert: QuorumliteWrongClock
        expr: abs(quorumlite_peer_clock_offset_seconds) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.node }} and {{ $labels.peer }} differ."
          runbook: docs/runbooks/wrong-clock.md

      - alert: QuorumliteCertificateExpires
        expr: quorumlite_certificate_remaining_seconds < 14 * 24 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.node }} has less than two weeks left."
          runbook: docs/guides/monitoring.md#certificates
