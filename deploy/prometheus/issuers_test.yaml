# Run with: promtool test rules deploy/prometheus/issuers_test.yaml
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: an issuer is down from 1m to 40m; gateway 1 has no keys of it, and gateway 2 has
    interval: 1m
    input_series:
      - {series: 'shardstream_issuer_keys{instance="1", issuer="idp"}', values: 0x39 2x5}
      - {series: 'shardstream_issuer_keys{instance="2", issuer="idp"}', values: 2x45}
      - {series: 'shardstream_issuer_last_fetch_timestamp_seconds{instance="1", issuer="idp"}', values: 0x39 2400+60x5}
      - {series: 'shardstream_issuer_last_fetch_timestamp_seconds{instance="2", issuer="idp"}', values: 0 60x38 2400+60x5}
    alert_rule_test:
      - {eval_time: 2m, alertname: ShardstreamIssuerWithoutKeys, exp_alerts: []}
      - eval_time: 4m
        alertname: ShardstreamIssuerWithoutKeys
        exp_alerts:
          - exp_labels: {severity: page, instance: "1", issuer: idp}
            exp_annotations:
              summary: 1 has no signing key of idp. Applications can't get or renew credentials there.
              runbook_url: docs/runbooks/alerts.md#shardstreamissuerwithoutkeys
      - {eval_time: 14m, alertname: ShardstreamIssuerKeysOld, exp_alerts: []}
      - eval_time: 21m
        alertname: ShardstreamIssuerKeysOld
        exp_alerts:
          - exp_labels: {severity: ticket, instance: "2", issuer: idp}
            exp_annotations:
              summary: 2 has not been able to fetch the signing keys of idp for 20m 0s. A revoked key still works.
              runbook_url: docs/runbooks/alerts.md#shardstreamissuerkeysold
      - {eval_time: 41m, alertname: ShardstreamIssuerWithoutKeys, exp_alerts: []}
      - {eval_time: 41m, alertname: ShardstreamIssuerKeysOld, exp_alerts: []}
