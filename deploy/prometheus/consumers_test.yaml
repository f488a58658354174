# Run with: promtool test rules deploy/prometheus/consumers_test.yaml
# The streams have the shortest retention, 24 hours.
rule_files: [rules.yaml]
evaluation_interval: 2m
tests:
  - name: an application stops at 0h and catches up at 20h; the raft leader changes at 6h06m
    interval: 2m
    input_series:
      - series: shardstream_consumer_lag_seconds{job="b", instance="1", stream="orders", consumer="billing", kind="kcl"}
        values: 0+120x182 stale
      - series: shardstream_consumer_lag_seconds{job="b", instance="2", stream="orders", consumer="billing", kind="kcl"}
        values: _x184 22080+120x415 0+0x5
      - series: shardstream_consumer_retention_used_ratio{job="b", instance="2", stream="orders", consumer="billing", kind="kcl"}
        values: 0+0.001388888x599 0+0x5
    alert_rule_test:
      - {eval_time: 6h, alertname: ShardstreamConsumerBehind, exp_alerts: []}
      - eval_time: 6h12m
        alertname: ShardstreamConsumerBehind
        exp_alerts:
          - exp_labels: {severity: ticket, job: b, stream: orders, consumer: billing, kind: kcl}
            exp_annotations:
              summary: "Consumer billing of stream orders has stopped or is slow: it is 6h 12m 0s behind."
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerbehind
      - {eval_time: 18h, alertname: ShardstreamConsumerRecordsAboutToExpire, exp_alerts: []}
      - eval_time: 18h12m
        alertname: ShardstreamConsumerRecordsAboutToExpire
        exp_alerts:
          - exp_labels: {severity: page, job: b, stream: orders, consumer: billing, kind: kcl}
            exp_annotations:
              summary: The oldest unfinished record of consumer billing has reached 75.83% of the retention of stream orders.
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerrecordsabouttoexpire
    promql_expr_test:
      - {eval_time: 20h6m, expr: ALERTS, exp_samples: []}

  - name: a stream is idle for longer than its retention, and no alert is ever pending
    interval: 2m
    input_series:
      - series: shardstream_consumer_lag_seconds{job="b", stream="orders", consumer="billing", kind="kcl"}
        values: 60x10 0+0x770
      - series: shardstream_consumer_retention_used_ratio{job="b", stream="orders", consumer="billing", kind="kcl"}
        values: 0.0007x10 0+0x770
      - series: shardstream_consumer_unknown_shards{job="b", stream="orders", consumer="billing", kind="kcl"}
        values: 0+0x780
      - series: shardstream_consumer_list_incomplete{job="b"}
        values: 0+0x780
    promql_expr_test:
      - {eval_time: 26h, expr: "count_over_time(ALERTS[26h])", exp_samples: []}

  - name: other consumers stop, or their lag is unknown
    interval: 2m
    input_series:
      - {series: 'shardstream_consumer_lag_seconds{consumer="fan-out", kind="fan-out"}', values: 0+120x190}
      - {series: 'shardstream_consumer_lag_seconds{consumer="mapping", kind="mapping"}', values: 0+120x190}
      - {series: 'shardstream_consumer_lag_seconds{consumer="queue", kind="queue"}', values: 0+120x190}
      - {series: 'shardstream_consumer_lag_seconds{consumer="one-shard"}', values: 0+0x190}
      - {series: 'shardstream_consumer_unknown_shards{consumer="one-shard"}', values: 1x190}
      - {series: 'shardstream_consumer_unknown_shards{consumer="no-total"}', values: 0+0x190}
      - {series: 'shardstream_consumer_lag_seconds{consumer="new"}', values: _x30 0+0x160}
      - {series: 'shardstream_consumer_unknown_shards{consumer="new"}', values: 4x29 0+0x160}
      - {series: shardstream_consumer_list_incomplete, values: 1x190}
    promql_expr_test:
      - eval_time: 6h12m
        expr: count by (alertname, consumer) (count_over_time(ALERTS{alertstate="firing"}[7h]))
        exp_samples:
          - {labels: '{alertname="ShardstreamConsumerBehind", consumer="fan-out"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumerBehind", consumer="mapping"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumerLagUnknown", consumer="one-shard"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumerLagUnknown", consumer="no-total"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumersMissing"}', value: 1}

  - name: a size limit pages before the loss, and both alerts name it
    interval: 2m
    input_series:
      - {series: 'shardstream_consumer_size_limit_used_ratio{stream="s", consumer="billing", kind="kcl"}', values: 0.5 0.8 1x10}
      - {series: 'shardstream_consumer_retention_used_ratio{stream="s", consumer="billing", kind="kcl"}', values: 0.5 0.8 1x10}
      - {series: 'shardstream_consumer_trouble{stream="s", consumer="billing", kind="kcl", reason="expired"}', values: _ _ 1x10}
      - series: shardstream_consumer_loss_cause{stream="s", consumer="billing", kind="kcl", reason="expired", cause="size-limit"}
        values: _ _ 1x10
    alert_rule_test:
      - eval_time: 2m
        alertname: ShardstreamConsumerNearSizeLimit
        exp_alerts:
          - exp_labels: {severity: page, stream: s, consumer: billing, kind: kcl}
            exp_annotations:
              summary: Consumer billing is behind by 80% of the size limit of stream s.
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumernearsizelimit
      - eval_time: 4m
        alertname: ShardstreamConsumerLosesRecords
        exp_alerts:
          - exp_labels: {severity: ticket, stream: s, consumer: billing, kind: kcl, reason: expired, cause: size-limit}
            exp_annotations:
              summary: "The kcl billing of stream s has lost records: size-limit."
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerlosesrecords
      - {eval_time: 20m, alertname: ShardstreamConsumerRecordsAboutToExpire, exp_alerts: []}
