# A unit test of the alert rules of `arbitrate`, for `promtool test rules`.
rule_files: [../../../cli/dist/monitoring/arbitrate-rules.yml]
tests:
  - name: the standby loses the disk after 10 minutes, and the owner after 20
    interval: 1m
    input_series:
      - series: qctl_disk_owner{job="qctl-arbitrate",instance="a",cluster="alpha"}
        values: 1x19 0x10
      - series: qctl_takeover{job="qctl-arbitrate",instance="b",cluster="alpha",verdict="ready"}
        values: 1x9 0x20
      - series: qctl_takeover{job="qctl-arbitrate",instance="b",cluster="alpha",verdict="would-fail"}
        values: 0x9 1x20
    promql_expr_test:
      - eval_time: 9m
        expr: ALERTS
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="QctlDiskHasNoStandby"}', value: 1}
          - {labels: '{alertname="QctlTakeoverWouldFail"}', value: 1}
      - eval_time: 23m
        expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        exp_samples:
          - {labels: '{alertname="QctlDiskHasNoOwner"}', value: 1}
