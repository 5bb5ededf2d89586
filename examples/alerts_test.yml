# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  # One of three nodes is killed
  - interval: 15s
    input_series:
      - {series: 'shoal_members{job="shoal", instance="a", status="alive"}', values: '3x4 2x40'}
      - {series: 'shoal_members{job="shoal", instance="b", status="alive"}', values: '3x4 2x40'}
      - {series: 'shoal_members{job="shoal", instance="c", status="alive"}', values: '3x4 stale'}
      - {series: 'shoal_members{job="shoal", instance="a", status="failed"}', values: '0x4 1x40'}
      - {series: 'shoal_members{job="shoal", instance="b", status="failed"}', values: '0x4 1x40'}
      - {series: 'shoal_members_agreeing{job="shoal", instance="a"}', values: '3x4 2x40'}
      - {series: 'shoal_members_agreeing{job="shoal", instance="b"}', values: '3x4 2x40'}
      - {series: 'shoal_awareness{job="shoal", instance="a"}', values: '0x45'}
      - {series: 'shoal_awareness{job="shoal", instance="b"}', values: '0x45'}
      - {series: 'shoal_awareness{job="shoal", instance="c"}', values: '0x4 stale'}
    alert_rule_test:
      - {eval_time: 90s, alertname: ShoalMemberFailed, exp_alerts: []}
      - eval_time: 10m
        alertname: ShoalMemberFailed
        exp_alerts:
          - exp_labels: {job: shoal, severity: warning}
            exp_annotations:
              summary: "Failed members: 1"
              runbook: >-
                List them with `shoal members --status failed`, and see the evidence with `shoal explain NODE`. Restart
                the node, or remove it with `shoal force-leave NODE`.
      - {eval_time: 10m, alertname: ShoalPartition, exp_alerts: []}
      - {eval_time: 10m, alertname: ShoalViewsDiffer, exp_alerts: []}

  # A node that is cut off raises one alert, about itself
  - interval: 15s
    input_series:
      - {series: 'shoal_members{job="shoal", instance="a", status="alive"}', values: '3x4 1x40'}
      - {series: 'shoal_members{job="shoal", instance="a", status="failed"}', values: '0x4 2x40'}
      - {series: 'shoal_isolated{job="shoal", instance="a"}', values: '0x4 1x40'}
      - {series: 'shoal_view_partial{job="shoal", instance="a"}', values: '0x4 1x40'}
      - {series: 'shoal_awareness{job="shoal", instance="a"}', values: '0x4 8x40'}
      - {series: 'shoal_members{job="shoal", instance="b", status="alive"}', values: '3x4 2x40'}
      - {series: 'shoal_awareness{job="shoal", instance="b"}', values: '0x45'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS)
        eval_time: 10m
        exp_samples: [{labels: '{alertname="ShoalNodeIsolated", instance="a"}', value: 1}]

  # Four nodes are partitioned into two halves, and Prometheus reaches both
  - interval: 15s
    input_series:
      - {series: 'shoal_members{job="shoal", cluster="east", instance="a", status="alive"}', values: '4x4 2x40'}
      - {series: 'shoal_members{job="shoal", cluster="east", instance="b", status="alive"}', values: '4x4 2x40'}
      - {series: 'shoal_members{job="shoal", cluster="east", instance="c", status="alive"}', values: '4x4 2x40'}
      - {series: 'shoal_members{job="shoal", cluster="east", instance="d", status="alive"}', values: '4x4 2x40'}
      - {series: 'shoal_awareness{job="shoal", cluster="east", instance="a"}', values: '0x45'}
      - {series: 'shoal_awareness{job="shoal", cluster="east", instance="b"}', values: '0x45'}
      - {series: 'shoal_awareness{job="shoal", cluster="east", instance="c"}', values: '0x45'}
      - {series: 'shoal_awareness{job="shoal", cluster="east", instance="d"}', values: '0x45'}
    alert_rule_test:
      - {eval_time: 2m, alertname: ShoalPartition, exp_alerts: []}
      - eval_time: 5m
        alertname: ShoalPartition
        exp_alerts:
          - exp_labels: {job: shoal, cluster: east, severity: critical}
            exp_annotations:
              summary: A node sees only 2 members as alive, but Prometheus scrapes more
              runbook: >-
                Compare `shoal members` on several nodes. If two groups cannot see each other, check the firewalls and
                routes between them: the gossip port needs UDP and TCP in both directions. A partition heals by itself
                once traffic flows. Groups that never met need `shoal join ADDRESS`.

  # Three nodes are upgraded one at a time, and each is down for 30 seconds
  - interval: 15s
    input_series:
      - {series: 'shoal_members{job="shoal", instance="a", status="alive"}', values: '3x3 _ _ 3x3 2x1 3x3 2x1 3x20'}
      - {series: 'shoal_members{job="shoal", instance="b", status="alive"}', values: '3x3 2x1 3x3 _ _ 3x3 2x1 3x20'}
      - {series: 'shoal_members{job="shoal", instance="c", status="alive"}', values: '3x3 2x1 3x3 2x1 3x3 _ _ 3x20'}
      - {series: 'shoal_members{job="shoal", instance="a", status="failed"}', values: '0x3 _ _ 0x40'}
      - {series: 'shoal_members{job="shoal", instance="b", status="left"}', values: '0x3 1x1 0x40'}
      - {series: 'shoal_members_agreeing{job="shoal", instance="a"}', values: '3x3 _ _ 1 3x2 2x1 3x3 2x1 3x20'}
      - {series: 'shoal_members_agreeing{job="shoal", instance="b"}', values: '3x3 2x1 3x3 _ _ 1 3x2 2x1 3x20'}
      - {series: 'shoal_members_agreeing{job="shoal", instance="c"}', values: '3x3 2x1 3x3 2x1 3x3 _ _ 1 3x19'}
      - {series: 'shoal_awareness{job="shoal", instance="a"}', values: '0x3 stale _ 0x30'}
      - {series: 'shoal_awareness{job="shoal", instance="b"}', values: '0x8 stale _ 0x25'}
      - {series: 'shoal_awareness{job="shoal", instance="c"}', values: '0x14 stale _ 0x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 2m, exp_samples: [{value: 0}]}
      - {expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 4m, exp_samples: [{value: 0}]}
      - {expr: 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 6m, exp_samples: [{value: 0}]}
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[8m]) or vector(0)', eval_time: 8m, exp_samples: [{value: 0}]}
