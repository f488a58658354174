# Run with: promtool test rules deploy/prometheus/archive_test.yaml
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: reads that keep failing page until they recover, but brief failures do not
    interval: 1m
    input_series:
      - series: shardstream_archive_reads_failing{job="b", instance="outage"}
        values: 1x10 0x10
      - series: shardstream_archive_reads_failing{job="b", instance="brief"}
        values: 1x3 0 1x3 0x12
    alert_rule_test:
      - eval_time: 8m
        alertname: ShardstreamArchiveReadsFail
        exp_alerts:
          - exp_labels: {severity: page, job: b, instance: outage}
            exp_annotations:
              summary: "Reads of archived records keep failing at outage, so consumers are delayed or blocked."
              runbook_url: docs/runbooks/alerts.md#shardstreamarchivereadsfail
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 12m, expr: ALERTS, exp_samples: []}
