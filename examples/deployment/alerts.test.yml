# Run with `promtool test rules alerts.test.yml`. Each value is one sample, 10 s after the last.
rule_files: [alerts.yml]
evaluation_interval: 10s

tests:
  - name: a failover and a restart raise no alert
    interval: 10s
    input_series:
      - { series: 'up{job="quorumlite", instance="n1"}', values: 1 0 0 0 1x20 }
      - { series: 'quorumlite_application_active{job="quorumlite", node="n1"}', values: 1 0x23 }
      - { series: 'quorumlite_application_active{job="quorumlite", node="n2"}', values: 0 0 1x22 }
      - { series: 'quorumlite_serving{job="quorumlite", node="n1"}', values: 1 0 0 0 1x20 }
      - { series: 'quorumlite_serving{job="quorumlite", node="n2"}', values: 1 0 1x22 }
      - { series: 'quorumlite_failures_tolerated{job="quorumlite"}', values: 1 0 0 0 1x20 }
      - { series: 'quorumlite_disk_free_bytes{job="quorumlite"}', values: 200x24 }
      - { series: 'quorumlite_database_used_bytes{job="quorumlite"}', values: 100x24 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[4m])
        eval_time: 4m
        exp_samples: []

  - name: each lasting problem raises its alert
    interval: 10s
    input_series:
      - { series: 'up{job="quorumlite", instance="n1"}', values: 0x200 }
      - { series: 'up{job="unrelated", instance="n1"}', values: 0x200 }
      - { series: 'quorumlite_application_active{job="quorumlite"}', values: 0x200 }
      - { series: 'quorumlite_serving{job="quorumlite"}', values: 0x200 }
      - { series: 'quorumlite_failures_tolerated{job="quorumlite"}', values: 0x200 }
      - { series: 'quorumlite_peer_problem{job="quorumlite"}', values: 1x200 }
      - { series: 'quorumlite_backup_healthy{job="quorumlite", node="n1"}', values: 0x200 }
      - { series: 'quorumlite_backup_lag_seconds{job="quorumlite", node="n2"}', values: 301x200 }
      - { series: 'quorumlite_disk_free_bytes{job="quorumlite"}', values: 199x200 }
      - { series: 'quorumlite_database_used_bytes{job="quorumlite"}', values: 100x200 }
      - { series: 'quorumlite_damaged{job="quorumlite", node="n1"}', values: 1x200 }
      - { series: 'quorumlite_options_differ{job="quorumlite"}', values: 1x200 }
      - { series: 'quorumlite_peer_clock_offset_seconds{job="quorumlite"}', values: -2x200 }
      - { series: 'quorumlite_certificate_remaining_seconds{node="n1"}', values: 1209599x200 }
      - { series: 'quorumlite_certificate_remaining_seconds{node="n2"}', values: 1209600x200 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - { labels: '{alertname="QuorumliteMachineDown"}', value: 1 }
          - { labels: '{alertname="QuorumliteNoActiveInstance"}', value: 1 }
          - { labels: '{alertname="QuorumliteCannotWrite"}', value: 1 }
          - { labels: '{alertname="QuorumliteNodeNotServing"}', value: 1 }
          - { labels: '{alertname="QuorumliteNoFailover"}', value: 1 }
          - { labels: '{alertname="QuorumliteSlowMember"}', value: 1 }
          - { labels: '{alertname="QuorumliteBackupsFail"}', value: 2 }
          - { labels: '{alertname="QuorumliteDiskAlmostFull"}', value: 1 }
          - { labels: '{alertname="QuorumliteDamagedReplica"}', value: 1 }
          - { labels: '{alertname="QuorumliteOptionsDiffer"}', value: 1 }
          - { labels: '{alertname="QuorumliteWrongClock"}', value: 1 }
          - { labels: '{alertname="QuorumliteCertificateExpires"}', value: 1 }

  - name: an application that keeps ending is reported, although it always runs somewhere
    interval: 10s
    input_series:
      - { series: 'quorumlite_application_active{job="q", node="n1"}', values: 1 0 1 0 1 0 1 }
      - { series: 'quorumlite_application_active{job="q", node="n2"}', values: 0 1 0 1 0 1 0 }
    alert_rule_test:
      - { alertname: QuorumliteApplicationRestarts, eval_time: 50s, exp_alerts: [] }
      - alertname: QuorumliteApplicationRestarts
        eval_time: 1m
        exp_alerts:
          - exp_labels: { job: q, severity: warning }
            exp_annotations:
              summary: The application keeps ending or moving.
              runbook: docs/guides/existing-applications.md#when-the-application-does-not-stay-up
