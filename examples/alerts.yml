# Prometheus alerting rules. Scrape /metrics on every node in a single job. If that job covers several clusters, add a
# `cluster` label to its targets. Test the rules with `promtool test rules examples/alerts_test.yml`.
groups:
  - name: shoal
    rules:
      - alert: ShoalMemberFailed
        expr: max by (job, cluster) (shoal_members{status="failed"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members are failed"
          runbook: "See who with `shoal members --status failed`, and why with `shoal explain NODE`. Start the node again, or remove it with `shoal force-leave NODE`."
      - alert: ShoalPartition
        expr: >
          min by (job, cluster) (shoal_members{status="alive"})
          < on (job, cluster) count by (job, cluster) (shoal_awareness)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "a node holds only {{ $value }} members alive, though more are scraped"
          runbook: "Compare `shoal members` on several nodes. Where two sides do not see each other, look for a firewall or a route between them; UDP and TCP on the gossip port must pass both ways. The sides join again without help."
      - alert: ShoalViewsDiffer
        expr: >
          min by (job, cluster) (
            shoal_members_agreeing - on (job, cluster, instance) shoal_members{status="alive"}
          ) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "nodes have held different member lists for ten minutes"
          runbook: "Compare `shoal members` on several nodes. A node that always differs may receive no TCP: syncs go there."
      - alert: ShoalAlone
        expr: shoal_members{status="alive"} == 1 and max_over_time(shoal_members{status="alive"}[1d]) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees nobody but itself"
          runbook: "Look at its network first. If the others left for good, restart it with the address of a live member in `--join`."
      - alert: ShoalNodeDoubtsItself
        expr: shoal_awareness >= 3
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} misses answers that others get"
          runbook: "Its CPU, its network or its socket buffers are short: see `shoal_timer_lateness_seconds` and `shoal_datagrams_lost_total`."
      - alert: ShoalTimersLate
        expr: histogram_quantile(0.99, rate(shoal_timer_lateness_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves its timers over 100 ms late"
          runbook: "The machine is overloaded, or its CPU quota is too small: give the node more, or move other work away."
      - alert: ShoalDatagramsDropped
        expr: sum by (job, cluster, instance, reason) (rate(shoal_datagrams_dropped_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops datagrams ({{ $labels.reason }})"
          runbook: "Somebody sends to the gossip port who is no member, or has another cluster's key. `--log-level debug` names the senders."
      - alert: ShoalDatagramsLost
        expr: rate(shoal_datagrams_lost_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not keep up: datagrams find its socket's buffer full"
          runbook: "Give the node more CPU, or raise `net.core.rmem_max`."
      - alert: ShoalStateNotStored
        expr: shoal_state_stored == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its data directory"
          runbook: "The disk is full or read-only; the log names the error. The node runs on, and would forget what it could not write."
      - alert: ShoalKeyChangeStuck
        expr: shoal_cluster_keys > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has held {{ $value }} cluster keys for an hour"
          runbook: "`shoal keys list` shows how many members have the new key. When all have it, remove the old one with `shoal keys retire`."
      - alert: ShoalLicenseExpires
        expr: min by (job, cluster) (shoal_license_expires_seconds) < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the license expires in {{ $value | humanizeDuration }}"
          runbook: "Run `shoal license apply FILE` with the renewed license on every node. Licenses are not gossiped."
      - alert: ShoalCertificateExpires
        expr: shoal_certificate_expires_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the HTTP certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "Replace the files of `http_tls_cert` and `http_tls_key`, and send the agent SIGHUP."
      - alert: ShoalReloadRefused
        expr: shoal_config_reloaded == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs with its earlier configuration: the last reload was refused"
          runbook: "The log says what is wrong. Correct it and send the agent SIGHUP; a restart would fail in the same way."
