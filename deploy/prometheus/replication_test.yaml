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
