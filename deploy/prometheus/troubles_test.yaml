# Run with: promtool test rules deploy/prometheus/troubles_test.yaml
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: a loss alerts at once, outlasts a change of the raft leader, and ends
    interval: 1m
    input_series:
      - series: shardstream_consumer_trouble{job="b", instance="1", stream="orders", consumer="m", kind="mapping", reason="discarded"}
        values: _x5 1x9 stale
      - series: shardstream_consumer_trouble{job="b", instance="2", stream="orders", consumer="m", kind="mapping", reason="discarded"}
        values: _x17 1x47 stale
      - series: shardstream_consumer_trouble{job="b", instance="2", stream="orders", consumer="q", kind="queue", reason="expired"}
        values: _x30 1x30 stale
    alert_rule_test:
      - eval_time: 5m
        alertname: ShardstreamConsumerLosesRecords
        exp_alerts:
          - exp_labels: {severity: ticket, job: b, stream: orders, consumer: m, kind: mapping, reason: discarded}
            exp_annotations:
              summary: "The mapping m of stream orders has lost records: discarded."
              runbook_url: docs/runbooks/alerts.md#shardstreamconsumerlosesrecords
    promql_expr_test:
      - {eval_time: 16m, expr: count(ALERTS), exp_samples: [{value: 1}]}
      - {eval_time: 30m, expr: count(ALERTS), exp_samples: [{value: 2}]}
      - {eval_time: 70m, expr: ALERTS, exp_samples: []}

  - name: a standstill alerts, but neither the longest call nor a filter does
    interval: 1m
    input_series:
      - series: shardstream_mapping_stalled_seconds{job="b", stream="orders", mapping="hangs", function="f"}
        values: 0+60x30
      - series: shardstream_mapping_stalled_seconds{job="b", stream="orders", mapping="slow", function="f"}
        values: 0+60x15 0+60x15
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="slow", kind="mapping", reason="stalled"}
        values: 1x30
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="picky", kind="mapping", reason="filters-all"}
        values: 1x30
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="q", kind="queue", reason="stalled"}
        values: 1x30
      - series: shardstream_mapping_unattended{job="b", stream="orders", mapping="alone", function="f"}
        values: 1x30
      - series: shardstream_mapping_failing_shards{job="b", stream="orders", mapping="fails", function="f"}
        values: 1x30
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - eval_time: 28m
        expr: count by (alertname, consumer, mapping) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="ShardstreamConsumerStandsStill", consumer="hangs"}', value: 1}
          - {labels: '{alertname="ShardstreamConsumerStandsStill", consumer="q"}', value: 1}
          - {labels: '{alertname="ShardstreamMappingStuck", mapping="alone"}', value: 1}
          - {labels: '{alertname="ShardstreamMappingStuck", mapping="fails"}', value: 1}

  - name: dropped values alert at once, and until the schema has changed
    interval: 1m
    input_series:
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="c", kind="channel", reason="dropped"}
        values: 1x10 stale
    alert_rule_test:
      - eval_time: 1m
        alertname: ShardstreamChannelDropsFields
        exp_alerts:
          - exp_labels: {severity: ticket, job: b, stream: orders, consumer: c}
            exp_annotations:
              summary: "Channel c drops the values of fields that its schema lacks."
              runbook_url: docs/runbooks/alerts.md#shardstreamchanneldropsfields
    promql_expr_test:
      - {eval_time: 17m, expr: ALERTS, exp_samples: []}

  - name: a channel without a gateway alerts, and dead letters get no second alert
    interval: 1m
    input_series:
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="c", kind="channel", reason="unattended"}
        values: 1x30
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="c", kind="channel", reason="expired"}
        values: _x20 1x10
      - series: shardstream_consumer_trouble{job="b", stream="orders", consumer="q", kind="queue", reason="discarded"}
        values: 1x30
    promql_expr_test:
      - {eval_time: 15m, expr: 'count(ALERTS{alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 25m, expr: 'count(ALERTS{alertstate="firing"})', exp_samples: [{value: 2}]}
