rule_files: [rules.yaml]
tests:
  - name: a last copy pages until it is released, and a leader only if it keeps lacking records
    interval: 1m
    input_series:
      - {series: 'shardstream_last_copies{job="s",instance="a"}', values: 0 0 1 1 0 0 0 0}
      - {series: 'shardstream_shards_lacking_records{job="s",instance="a"}', values: 1 0 0 0 0 1 1 0}
      - {series: 'shardstream_replica_alarms{job="s",instance="a"}', values: 0 0 0 0 0 0 0 1}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing",alertname=~".*(LastCopy|Lack).*"})', eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 3m, exp_samples: [{labels: '{alertname="ShardstreamLastCopy"}', value: 1}]}
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="ShardstreamLeaderLacksRecords"}', value: 1}]}
      - {expr: *firing, eval_time: 7m, exp_samples: [{labels: '{alertname="ShardstreamCopyLackedRecords"}', value: 1}]}
  - name: forgotten shards page until the loss is accepted
    interval: 1m
    input_series:
      - {series: 'shardstream_shards_forgotten{job="s",instance="a"}', values: 1 1 0}
    promql_expr_test:
      - {expr: &forgotten 'count(ALERTS{alertstate="firing",alertname="ShardstreamShardsForgotten"})', eval_time: 1m, exp_samples: [{value: 1}]}
      - {expr: *forgotten, eval_time: 2m, exp_samples: []}
  - name: a slow broker gets one alert, whoever reports it
    interval: 1m
    input_series:
      - {series: 'shardstream_slow_broker_ratio{job="s",instance="a",broker="a"}', values: 0 0 0 0 0}
      - {series: 'shardstream_slow_broker_ratio{job="s",instance="a",broker="b"}', values: 80 80 80 stale}
      - {series: 'shardstream_slow_broker_ratio{job="s",instance="b",broker="b"}', values: 0 50 50 0 0}
    promql_expr_test:
      - {expr: &slow 'count by (broker) (ALERTS{alertstate="firing",alertname="ShardstreamBrokerSlow"})', eval_time: 1m, exp_samples: []}
      - {expr: *slow, eval_time: 2m, exp_samples: [{labels: '{broker="b"}', value: 1}]}
      - {expr: *slow, eval_time: 4m, exp_samples: []}
  - name: a broker that is slow for one minute in three gets an alert, which lasts through the gaps
    interval: 1m
    input_series:
      - {series: 'shardstream_slow_broker_ratio{job="s",instance="a",broker="b"}', values: 9 0 0 9 0 0 9 0 0 9 0 0 9 0 0 9 0 0 9 0 0 9 0 0 0x9}
    promql_expr_test:
      - {expr: *slow, eval_time: 12m, exp_samples: []}
      - {expr: *slow, eval_time: 20m, exp_samples: [{labels: '{broker="b"}', value: 1}]}
      - {expr: *slow, eval_time: 28m, exp_samples: []}
  - name: brief rejoins do not hide under-replication
    interval: 1m
    input_series:
      - {series: 'shardstream_shards_under_replicated{job="shardstream-broker",instance="a"}', values: &rejoins 4x8 0 4x8 0 4x8 0 4x8 0 0x9}
      - {series: 'process_start_time_seconds{job="shardstream-broker",instance="a"}', values: -9000x50}
    promql_expr_test:
      - {expr: &under 'count(ALERTS{alertstate="firing",alertname="ShardstreamUnderReplicated"})', eval_time: 15m, exp_samples: []}
      - {expr: *under, eval_time: 29m, exp_samples: [{value: 1}]}
      - {expr: *under, eval_time: 45m, exp_samples: []}
  - name: the same pattern is normal in a rolling restart
    interval: 1m
    input_series:
      - {series: 'shardstream_shards_under_replicated{job="shardstream-broker",instance="a"}', values: *rejoins}
      - {series: 'process_start_time_seconds{job="shardstream-broker",instance="a"}', values: -9000x1 120x50}
      - {series: 'process_start_time_seconds{job="shardstream-broker",instance="b"}', values: -9000x11 720x50}
      - {series: 'process_start_time_seconds{job="shardstream-broker",instance="c"}', values: -9000x21 1320x50}
      - {series: 'process_start_time_seconds{job="shardstream-broker",instance="d"}', values: -9000x31 1920x50}
    promql_expr_test:
      - {expr: &ever 'count(max_over_time(ALERTS{alertstate="firing",alertname="ShardstreamUnderReplicated"}[1h]))', eval_time: 48m, exp_samples: []}
  - name: one catch-up of 14 minutes is normal
    interval: 1m
    input_series:
      - {series: 'shardstream_shards_under_replicated{job="shardstream-broker",instance="a"}', values: 4x13 0x10}
    promql_expr_test:
      - {expr: *ever, eval_time: 24m, exp_samples: []}
  - name: a restart does not excuse 15 minutes of under-replication
    interval: 1m
    input_series:
      - {series: 'shardstream_shards_under_replicated{job="shardstream-broker",instance="a"}', values: 4x15}
      - {series: 'process_start_time_seconds{job="shardstream-broker",instance="a"}', values: 0x15}
    promql_expr_test:
      - {expr: *under, eval_time: 15m, exp_samples: [{value: 1}]}
  - name: saturated disks get an alert, even if the load pauses
    interval: 1m
    input_series:
      - {series: 'shardstream_saturated_disks{job="s",instance="a"}', values: 1 1 0 1 1 1 0 0 0}
    promql_expr_test:
      - {expr: &saturated 'count(ALERTS{alertstate="firing",alertname="ShardstreamDisksSaturated"})', eval_time: 4m, exp_samples: []}
      - {expr: *saturated, eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: *saturated, eval_time: 8m, exp_samples: []}
