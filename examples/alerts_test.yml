# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  # One of three nodes is killed
  - interval: 15s
    input_series:
      - {series: 'up{job="shoal", instance="a"}', values: '1x45'}
      - {series: 'up{job="shoal", instance="b"}', values: '1x45'}
      - {series: 'up{job="shoal", instance="c"}', values: '1x4 0x40'}
      - {series: 'shoal_member_failed{job="shoal", instance="a", datacenter="dc1", member="c"}', values: '_x5 1x40'}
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
          - exp_labels: {job: shoal, datacenter: dc1, member: c, severity: warning}
            exp_annotations:
              summary: "Member c has failed"
              runbook: >-
                List them with `shoal members --status failed`, and see the evidence with `shoal explain NODE`. Restart
                the node, or remove it with `shoal force-leave NODE`.
      - {eval_time: 10m, alertname: ShoalPartition, exp_alerts: []}
      - {eval_time: 10m, alertname: ShoalViewsDiffer, exp_alerts: []}

  # A node that is cut off raises one alert, about itself
  - interval: 15s
    input_series:
      - {series: 'up{job="shoal", instance="a"}', values: '1x45'}
      - {series: 'up{job="shoal", instance="b"}', values: '1x45'}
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
      - {series: 'up{job="shoal", cluster="east", instance="a"}', values: '1x45'}
      - {series: 'up{job="shoal", cluster="east", instance="b"}', values: '1x45'}
      - {series: 'up{job="shoal", cluster="east", instance="c"}', values: '1x45'}
      - {series: 'up{job="shoal", cluster="east", instance="d"}', values: '1x45'}
      - {series: 'shoal_members{job="shoal", cluster="east", instance="a", status="left"}', values: '0x45'}
      - {series: 'shoal_oldest_member_hash{job="shoal", cluster="east", instance="a"}', values: '11x45'}
      - {series: 'shoal_oldest_member_hash{job="shoal", cluster="east", instance="b"}', values: '11x45'}
      - {series: 'shoal_oldest_member_hash{job="shoal", cluster="east", instance="c"}', values: '11x4 33x40'}
      - {series: 'shoal_oldest_member_hash{job="shoal", cluster="east", instance="d"}', values: '11x4 33x40'}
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
              summary: The cluster has split into groups that cannot see each other
              runbook: >-
                Compare `shoal members` on several nodes. If two groups cannot see each other, check the firewalls and
                routes between them: the gossip port needs UDP and TCP in both directions. A partition heals by itself
                once traffic flows. Groups that never met need `shoal join ADDRESS`.

  # Three nodes are upgraded one at a time, and each is down for 30 seconds
  - interval: 15s
    input_series:
      - {series: 'up{job="shoal", instance="a"}', values: '1x3 0 0 1x30'}
      - {series: 'up{job="shoal", instance="b"}', values: '1x8 0 0 1x25'}
      - {series: 'up{job="shoal", instance="c"}', values: '1x14 0 0 1x20'}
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

  # Each lasting finding raises one alert, and a brief one on another node raises none
  - interval: 15s
    input_series:
      - {series: 'up{job="shoal", instance="a"}', values: '1x340'}
      - {series: 'up{job="shoal", instance="b"}', values: '1x340'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="not-joined"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="not-joined"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="member-flapping"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="member-flapping"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="address-unreachable"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="address-unreachable"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="udp-blocked"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="udp-blocked"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="disk-failing"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="disk-failing"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="internal-error"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="internal-error"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="webhook-backlog"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="webhook-backlog"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="a", kind="token-expiring"}', values: '0x40 1x300'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="token-expiring"}', values: '0x20 1 0x319'}
      - {series: 'shoal_finding{job="shoal", instance="b", kind="catalog-full"}', values: '1x340'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ShoalNotJoined, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalNotJoined
        exp_alerts:
          - exp_labels: {job: shoal, instance: a, kind: not-joined, severity: critical}
            exp_annotations:
              summary: "a is running but is not a member of its cluster"
              runbook: >-
                `shoal status` on that node gives the reason. Join it through a live member with `shoal join ADDRESS`,
                or stop it.
      - {eval_time: 6m, alertname: ShoalMemberFlapping, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalMemberFlapping
        exp_alerts:
          - exp_labels: {job: shoal, severity: warning}
            exp_annotations:
              summary: "A member keeps going down"
              runbook: >-
                `shoal status` names the member, and `shoal history NODE` shows each outage. Check for a crash loop,
                overload or an unstable link.
      - {eval_time: 6m, alertname: ShoalAddressUnreachable, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalAddressUnreachable
        exp_alerts:
          - exp_labels: {job: shoal, instance: a, kind: address-unreachable, severity: warning}
            exp_annotations:
              summary: "a is unreachable at its advertised address"
              runbook: >-
                Correct its `--advertise` address, or allow incoming UDP and TCP on the gossip port. If it cannot accept connections, as behind NAT, start it with `--dial-only`.
      - {eval_time: 6m, alertname: ShoalPathFaulty, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalPathFaulty
        exp_alerts:
          - exp_labels: {job: shoal, kind: udp-blocked, severity: warning}
            exp_annotations:
              summary: "The network drops datagrams between members (udp-blocked)"
              runbook: >-
                `shoal status` names the members. Allow UDP payloads of 1,400 bytes on the gossip port, in both
                directions.
      - {eval_time: 6m, alertname: ShoalJournalNotStored, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalJournalNotStored
        exp_alerts:
          - exp_labels: {job: shoal, instance: a, kind: disk-failing, severity: warning}
            exp_annotations:
              summary: "a cannot write its journal"
              runbook: >-
                The disk is probably almost full; `shoal status` shows the error. The node keeps running, but its
                history will have a gap.
      - {eval_time: 6m, alertname: ShoalInternalError, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalInternalError
        exp_alerts:
          - exp_labels: {job: shoal, kind: internal-error, severity: warning}
            exp_annotations:
              summary: "A member has run into a bug in Shoal (internal-error)"
              runbook: >-
                `shoal status` names the member and the error. Report the bug, with the traceback from that member's
                log. The alert resolves an hour after the last error.
      - {eval_time: 6m, alertname: ShoalWebhookBacklog, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalWebhookBacklog
        exp_alerts:
          - exp_labels: {job: shoal, instance: a, kind: webhook-backlog, severity: warning}
            exp_annotations:
              summary: "a has a backlog of undelivered events"
              runbook: >-
                `shoal status` names the handler, and the log has the error. Check the receiver: events are dropped once
                the queue is full.
      - eval_time: 6m
        alertname: ShoalCatalogFull
        exp_alerts:
          - exp_labels: {job: shoal, severity: warning}
            exp_annotations:
              summary: "The catalog is full or nearly full"
              runbook: >-
                `shoal status` says which limit is near. Deregister services or checks, or split the cluster: at the
                limit, nodes drop instances and return errors for unknown names. If finished jobs fill the table of
                lost services, run `shoal expect` with `--never` for them.
      - {eval_time: 6m, alertname: ShoalTokenExpires, exp_alerts: []}
      - eval_time: 80m
        alertname: ShoalTokenExpires
        exp_alerts:
          - exp_labels: {job: shoal, severity: warning}
            exp_annotations:
              summary: "An API token is about to expire"
              runbook: >-
                `shoal status` names the token and its node. Replace it with `shoal token create`, and remove the old
                one with `shoal token revoke`.
