# promtool test rules tests/shipped/monitoring/slow_alerts_test.yml
# These stories take over an hour, so the rules are evaluated less often than in alerts_test.yml.
rule_files: [../../../configs/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: one member stays unencrypted for an hour, during which both members restart
    interval: 1m
    input_series:
      - {series: 'up{job="minicloud", instance="node1:9001"}', values: '1x80'}
      - {series: 'storage_encrypted{job="minicloud", instance="node1:9001"}', values: '0x4 1x20 stale _ 1x52'}
      - {series: 'storage_encrypted{job="minicloud", instance="node2:9001"}', values: '0x40 stale _ 0x27 1x9'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 64m, exp_samples: []}
      - expr: ALERTS
        eval_time: 66m
        exp_samples:
          - {labels: 'ALERTS{alertname="MinicloudUnencryptedMember", alertstate="firing", severity="warning", job="minicloud", instance="node2:9001"}', value: 1}
      - {expr: 'ALERTS', eval_time: 72m, exp_samples: []}
