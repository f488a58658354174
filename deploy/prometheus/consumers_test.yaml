# Run with: promtool test rules deploy/prometheus/consumers_test.yaml
# The streams have the default retention, 24 hours, unless a test names another.
rule_files: [rules.yaml]
evaluation_interval: 2m
tests:
  - name: readers are 20 minutes behind in streams that keep records for an hour and for a day
    interval: 2m
    input_series:
      - {series: 'shardstream_gateway_iterator_age_seconds{stream="hour"}', values: 1200x10}
      - {series: 'shardstream_gateway_retention_seconds{stream="hour"}', values: 3600x10}
      - {series: 'shardstream_gateway_iterator_age_seconds{stream="day"}', values: 1200x10}
      - {series: 'shardstream_gateway_retention_seconds{stream="day"}', values: 86400x10}
    alert_rule_test:
      - eval_time: 12m
        alertname: ShardstreamReadersBehind
        exp_alerts:
          - exp_labels: {severity: ticket, stream: hour}
            exp_annotations:
              summary: The readers of stream hour are 20m 0s behind.
              runbook_url: docs/runbooks/alerts.md#shardstreamreadersbehind
  - name: an application stops at 0h and catches up at 20h; the raft leader changes at 6h06m
    interval: 2m
    input_series:
      - {series: 'shardstream_consumer_trouble{stream="s", consumer="billing", kind="kcl", reason="stopped"}', values: 1x599 stale}
      - {series: 'shardstream_consumer_trouble{instance="1", stream="s", consumer="billing", kind="kcl", reason="behind"}', values: _x181 1x1 stale}
      - {series: 'shardstream_consumer_trouble{instance="2", stream="s", consumer="billing", kind="kcl", reason="behind"}', values: _x184 1x415 stale}
      - {series: 'shardstream_consumer_trouble{stream="s", consumer="billing", kind="kcl", reason="at-risk"}', values: _x541 1x58 stale}
    alert_rule_test:
      - {eval_time: 6h, alertname: ShardstreamConsumerBehind, exp_alerts: []}
      - eval_time: 6h12m
        alertname: ShardstreamConsumerBehind
        exp_alerts:
          - exp_labels: {severity: ticket, stream: s, consumer: billing, kind: kcl}
            exp_annotations:
              summary: The kcl billing of stream s is far behind.
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerbehind
      - {eval_time: 18h, alertname: ShardstreamConsumerRecordsAboutToExpire, exp_alerts: []}
      - eval_time: 18h12m
        alertname: ShardstreamConsumerRecordsAboutToExpire
        exp_alerts:
          - exp_labels: {severity: page, stream: s, consumer: billing, kind: kcl}
            exp_annotations:
              summary: The kcl billing of stream s is about to lose records to the retention period.
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerrecordsabouttoexpire
      - {eval_time: 18h12m, alertname: ShardstreamConsumerNearSizeLimit, exp_alerts: []}
    promql_expr_test:
      - {eval_time: 6h, expr: ALERTS, exp_samples: []}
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

  - name: the lag of consumers is unknown
    interval: 2m
    input_series:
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
          - {labels: '{alertname="ShardstreamConsumerLagUnknown", consumer="one-shard"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumerLagUnknown", consumer="no-total"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumersMissing"}', value: 1}

  - name: a size limit pages before the loss, and both alerts name it
    interval: 2m
    input_series:
      - {series: 'shardstream_consumer_size_limit_used_ratio{stream="s", consumer="billing", kind="kcl"}', values: 0.5 0.8 1x10}
      - {series: 'shardstream_consumer_retention_used_ratio{stream="s", consumer="billing", kind="kcl"}', values: 0.5 0.8 1x10}
      - {series: 'shardstream_consumer_trouble{stream="s", consumer="billing", kind="kcl", reason="at-risk"}', values: _ 1x10}
      - {series: 'shardstream_consumer_trouble{stream="s", consumer="billing", kind="kcl", reason="expired"}', values: _ _ 1x10}
      - series: shardstream_consumer_loss_cause{stream="s", consumer="billing", kind="kcl", reason="expired", cause="size-limit"}
        values: _ _ 1x10
    alert_rule_test:
      - eval_time: 2m
        alertname: ShardstreamConsumerNearSizeLimit
        exp_alerts:
          - exp_labels: {severity: page, stream: s, consumer: billing, kind: kcl}
            exp_annotations:
              summary: The kcl billing of stream s is about to lose records to the size limit.
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumernearsizelimit
      - eval_time: 4m
        alertname: ShardstreamConsumerLosesRecords
        exp_alerts:
          - exp_labels: {severity: ticket, stream: s, consumer: billing, kind: kcl, reason: expired, cause: size-limit}
            exp_annotations:
              summary: "The kcl billing of stream s has lost records: size-limit."
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerlosesrecords
      - {eval_time: 20m, alertname: ShardstreamConsumerRecordsAboutToExpire, exp_alerts: []}
