# Prometheus alerting rules. Scrape /metrics on every node in a single job. If that job covers several clusters, add a
# `cluster` label to its targets. Test the rules with `promtool test rules examples/alerts_test.yml`.
groups:
  - name: shoal
    rules:
      # Several agents export each datacenter's services. In a partition, believe those that see most of its members.
      - record: shoal:trusted_exporters
        expr: >
          shoal_datacenter_live_members == on (job, cluster, datacenter) group_left ()
          max by (job, cluster, datacenter) (shoal_datacenter_live_members)
      # One series for each service, datacenter and health. An instance is critical only if the exporters agree.
      - record: shoal:service_instances
        expr: >
          min by (job, cluster, datacenter, service, health) (
            shoal_service_instances{health="critical"} and on (job, cluster, datacenter, instance) shoal:trusted_exporters
          )
          or max by (job, cluster, datacenter, service, health) (
            shoal_service_instances and on (job, cluster, datacenter, instance) shoal:trusted_exporters
          )
      # While all of a datacenter's exporters are restarting or being replaced, its service alerts keep firing.
      - record: shoal:datacenter_unobserved
        expr: >
          count by (job, cluster, datacenter) (count_over_time(shoal_datacenter_live_members[10m]))
          unless on (job, cluster, datacenter) shoal_datacenter_live_members
      - alert: ShoalServiceDown
        expr: >
          max by (job, cluster, datacenter, service) (
            shoal:service_instances{health="critical"} > 0
            unless ignoring (health) shoal:service_instances{health=~"passing|warning"} > 0
          )
          or max by (job, cluster, datacenter, service) (
            ALERTS{alertname="ShoalServiceDown", alertstate="firing"}
            and on (job, cluster, datacenter) shoal:datacenter_unobserved
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} has no passing instance in {{ $labels.datacenter }}"
          runbook: "`shoal services NAME` shows the failing checks and hosts. If the service is gone for good, deregister it, or `shoal force-leave` its failed hosts."
      - alert: ShoalServiceDegraded
        expr: >
          max by (job, cluster, datacenter, service) (
            shoal_service_failing_nodes > 0
            and on (job, cluster, datacenter, instance) shoal:trusted_exporters
            and on (job, cluster, datacenter, service) shoal:service_instances{health=~"passing|warning"} > 0
          )
          or max by (job, cluster, datacenter, service) (
            ALERTS{alertname="ShoalServiceDegraded", alertstate="firing"}
            and on (job, cluster, datacenter) shoal:datacenter_unobserved
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Some instances of {{ $labels.service }} in {{ $labels.datacenter }} are not passing"
          runbook: "`shoal services NAME` shows the failing checks. Put instances into maintenance during planned work."
      - alert: ShoalNodeCheckFailing
        expr: max by (job, cluster, datacenter) (shoal_datacenter_failing_node_checks and shoal:trusted_exporters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node checks that are not passing in {{ $labels.datacenter }}: {{ $value }}"
          runbook: "`shoal status` names the checks, their nodes and the affected services."
      - alert: ShoalServicesNotMonitored
        expr: >
          max by (job, cluster) (shoal_exported_datacenters) == 0
          and on (job, cluster) shoal_view_partial == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No scraped agent exports service health, so service alerts cannot fire"
          runbook: "Give Prometheus a token with both `node:read` and `service:read`, and scrape every agent that runs with `--offer-metrics`."
      # ShoalMemberFailed covers dead hosts. If the target or the failed member has no name, assume that they are the same.
      - alert: ShoalMemberNotScraped
        expr: >
          (up{job="shoal"} == 0 or up == 0 and on (job, cluster) count_over_time(shoal_awareness[1d]))
          unless on (job, cluster, node) label_replace(shoal_member_failed, "node", "$1", "member", "(.+)")
          unless (up{node=""} and on (job, cluster) shoal_member_failed)
          unless on (job, cluster) (shoal_members{status="failed"} > 0 unless on (job, cluster) shoal_member_failed)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}, and no member reports it as failed"
          runbook: "Prometheus's targets page shows the error. Check the token, the certificate, and the firewall for the HTTP port."
      - alert: ShoalMemberFailed
        expr: >
          max by (job, cluster) (
            shoal_members{status="failed"} unless on (job, cluster, instance) shoal_view_partial == 1
          ) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Failed members: {{ $value }}"
          runbook: "List them with `shoal members --status failed`, and see the evidence with `shoal explain NODE`. Restart the node, or remove it with `shoal force-leave NODE`."
      - alert: ShoalNodeIsolated
        expr: shoal_isolated == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is isolated from its cluster"
          runbook: "Check the node's network and firewall. If its peers are gone for good, add a node, or run `shoal force-leave NODE` on it for each of them."
      - alert: ShoalPartition
        expr: >
          min by (job, cluster) (shoal_members{status="alive"} unless on (job, cluster, instance) shoal_isolated == 1)
          < on (job, cluster) count by (job, cluster) (shoal_awareness unless on (job, cluster, instance) shoal_isolated == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A node sees only {{ $value }} members as alive, but Prometheus scrapes more"
          runbook: "Compare `shoal members` on several nodes. If two groups cannot see each other, check the firewalls and routes between them: the gossip port needs UDP and TCP in both directions. A partition heals by itself once traffic flows. Groups that never met need `shoal join ADDRESS`."
      - alert: ShoalViewsDiffer
        expr: >
          min by (job, cluster) (
            shoal_members_agreeing - on (job, cluster, instance) shoal_members{status="alive"}
          ) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Nodes have disagreed about the cluster's state for ten minutes"
          runbook: "Compare `shoal members` on several nodes. If one node always differs, check that it can open and accept TCP connections, which state sync needs."
      - alert: ShoalAlone
        expr: >
          shoal_members{status="alive"} == 1 and max_over_time(shoal_members{status="alive"}[1d]) > 1
          unless on (job, cluster, instance) shoal_isolated == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees no other member as alive"
          runbook: "Check the node's network first. If its former peers are gone for good, run `shoal join ADDRESS` on it with the address of a live member."
      - alert: ShoalNodeDoubtsItself
        expr: shoal_awareness >= 3 unless on (job, cluster, instance) shoal_isolated == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a poor local health score"
          runbook: "The node is missing probe responses or being suspected by its peers. Check for CPU starvation (`shoal_timer_lateness_seconds`), a full receive buffer (`shoal_datagrams_lost_total`) and packet loss."
      - alert: ShoalTimersLate
        expr: histogram_quantile(0.99, rate(shoal_timer_lateness_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Timers on {{ $labels.instance }} fire more than 100 ms late (99th percentile)"
          runbook: "The host is overloaded or the node's CPU quota is too low. Raise the quota, or move other work off the host."
      - alert: ShoalDatagramsDropped
        expr: sum by (job, cluster, instance, reason) (rate(shoal_datagrams_dropped_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting datagrams ({{ $labels.reason }})"
          runbook: "The usual cause is a sender that is not a member, or that has another cluster's key. The `reason` label says which check failed. Senders are not logged; find them with a packet capture on the gossip port."
      - alert: ShoalDatagramsLost
        expr: rate(shoal_datagrams_lost_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is losing datagrams because its receive buffer is full"
          runbook: "Give the node more CPU, or raise `net.core.rmem_max` and restart it."
      - alert: ShoalDatagramSendErrors
        expr: rate(shoal_datagram_send_errors_total[5m]) > 0.1 unless on (job, cluster, instance) shoal_isolated == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot send some of its datagrams"
          runbook: "The log names the address and the error. `EPERM` usually means an outbound firewall rule, and `ENETUNREACH` a missing route."
      - alert: ShoalLogRecordsDropped
        expr: increase(shoal_log_records_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping log records"
          runbook: "Check the program that reads the agent's output, or the disk that holds its log. The node itself keeps running."
      - alert: ShoalStateNotStored
        expr: shoal_state_stored == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its data directory"
          runbook: "The disk is probably full or read-only; the log names the error. The node keeps gossiping, but a restart would lose the changes that it could not write."
      - alert: ShoalKeyChangeStuck
        expr: shoal_cluster_keys > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had more than one cluster key for an hour"
          runbook: "A key rotation is unfinished. `shoal keys list` shows how many members have the new key. Once all do, activate it with `shoal keys use` and remove the old one with `shoal keys retire`. On a cluster from `shoal init`, both need `--operator-key`."
      - alert: ShoalLicenseExpires
        expr: min by (job, cluster) (shoal_license_expires_seconds) < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The license expires in {{ $value | humanizeDuration }}"
          runbook: "Run `shoal license apply FILE` with the renewed license on every node. Licenses are not gossiped."
      - alert: ShoalCertificateExpires
        expr: shoal_certificate_expires_seconds < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The HTTPS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "With automatic TLS, see `shoal status`: start a signer, or copy ca.key to any host's configuration or data directory and restart its agent. Otherwise replace the files that `http_tls_cert` and `http_tls_key` name, then restart the agent. SIGHUP is enough if its user can read the key file."
      - alert: ShoalReloadRefused
        expr: shoal_config_reloaded == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected a reload and is still using its previous configuration"
          runbook: "The log names the error. Fix it and send the agent SIGHUP. Do not restart first: the agent may not start with this configuration."
      - alert: ShoalNotJoined
        expr: shoal_finding{kind="not-joined"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is running but is not a member of its cluster"
          runbook: "`shoal status` on that node gives the reason. Join it through a live member with `shoal join ADDRESS`, or stop it."
      - alert: ShoalMemberFlapping
        expr: max by (job, cluster) (shoal_finding{kind="member-flapping"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A member keeps going down"
          runbook: "`shoal status` names the member, and `shoal history NODE` shows each outage. Check for a crash loop, overload or an unstable link."
      - alert: ShoalAddressUnreachable
        expr: max_over_time(shoal_finding{kind="address-unreachable"}[2m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable at its advertised address"
          runbook: "Correct its `--advertise` address, or allow incoming UDP and TCP on the gossip port."
      - alert: ShoalPathFaulty
        expr: max by (job, cluster, kind) (shoal_finding{kind=~"udp-blocked|small-mtu"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The network drops datagrams between members ({{ $labels.kind }})"
          runbook: "`shoal status` names the members. Allow UDP payloads of 1,400 bytes on the gossip port, in both directions."
      - alert: ShoalJournalNotStored
        expr: shoal_finding{kind="disk-failing"} == 1 unless on (job, cluster, instance) shoal_state_stored == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its journal"
          runbook: "The disk is probably almost full; `shoal status` shows the error. The node keeps running, but its history will have a gap."
      - alert: ShoalWebhookBacklog
        expr: shoal_finding{kind="webhook-backlog"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a backlog of undelivered events"
          runbook: "`shoal status` names the handler, and the log has the error. Check the receiver: events are dropped once the queue is full."
      - alert: ShoalCatalogFull
        expr: max by (job, cluster) (shoal_finding{kind="catalog-full"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The catalog has reached 80% of its limit"
          runbook: "Deregister services or checks, or split the cluster. At the limit, nodes drop instances and return errors for unknown names."
      - alert: ShoalChangesLate
        expr: max by (job, cluster, kind) (shoal_finding{kind=~"changes-missing|changes-delayed"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Catalog changes reach some members late ({{ $labels.kind }})"
          runbook: "Lookups may return instances that are gone or failing. `shoal status` names the member that made the changes, and the delay."
      - alert: ShoalTokenExpires
        expr: max by (job, cluster) (shoal_finding{kind="token-expiring"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "An API token is about to expire"
          runbook: "`shoal status` names the token and its node. Replace it with `shoal token create`, and remove the old one with `shoal token revoke`."
      - alert: ShoalNotSynced
        expr: >
          shoal_view_partial == 1
          unless on (job, cluster, instance) shoal_isolated == 1
          unless on (job, cluster, instance) shoal_finding{kind=~"not-joined|catalog-full|changes-missing|address-.+"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had an incomplete view of its cluster for ten minutes"
          runbook: "`shoal status` on that node names the members that it awaits. Allow TCP on the gossip port, or `shoal force-leave` those that are gone for good."
      - alert: ShoalAddressConflict
        expr: max by (job, cluster) (shoal_finding{kind="address-conflict"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Several nodes advertise the same address"
          runbook: "`shoal status` names the address. Correct `--advertise` on each node, and restart it."
      - alert: ShoalNoSigner
        expr: max by (job, cluster) (shoal_finding{kind="no-signer"} unless on (job, cluster, instance) shoal_view_partial == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No member can issue certificates"
          runbook: "New hosts get no certificate, and the others cannot renew theirs. `shoal status` says where to put ca.key."
      - alert: ShoalCertificateInvalid
        expr: >
          max by (job, cluster, kind) (
            shoal_finding{kind=~"ca-not-valid|certificate-lacks-address"}
            or (
              shoal_finding{kind="certificate-not-renewed"}
              unless on (job, cluster, instance) shoal_certificate_expires_seconds < 14 * 86400
            )
          ) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients cannot verify a member's HTTPS certificate ({{ $labels.kind }})"
          runbook: "`shoal status` names the member and the remedy."
