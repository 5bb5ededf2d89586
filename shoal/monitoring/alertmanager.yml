# Alertmanager routing for Shoal's alerts, from Prometheus or from an agent's Alertmanager handler.
# Fill in the two receivers. Until then, alerts appear in Alertmanager but nobody is notified.
receivers:
  # Critical alerts, which should wake someone. Add a pagerduty_configs, webhook_configs or similar section.
  - name: page
  # Warnings, which can wait for working hours. Add an email_configs, slack_configs or similar section.
  - name: ticket

route:
  receiver: ticket
  # Services that go down together share one notification, which is sent again when another one joins them.
  # If your pager ignores updates to an open incident, add `service` and `member` to this list.
  group_by: [alertname, cluster, datacenter]
  group_wait: 30s
  group_interval: 1m
  repeat_interval: 4h
  routes:
    # There is nothing to group this alert with.
    - matchers: ['alertname="ShoalClusterNotScraped"']
      receiver: page
      group_by: [alertname, cluster, job]
      group_wait: 5s
    # The handler sends these without a severity. They share a route with Prometheus's, so that both make one page.
    - matchers: ['alertname=~"ShoalServiceDown|ShoalDatacenterDown|ShoalNodeIsolated"']
      receiver: page
    - matchers: ['severity="critical"']
      receiver: page

# One outage is one page: an alert about a cause mutes the alerts about its consequences.
inhibit_rules:
  - source_matchers: ['alertname="ShoalDatacenterDown"']
    target_matchers: ['alertname=~"ShoalService(Down|Degraded|Flapping)|ShoalMemberFailed|ShoalNodeCheckFailing"']
    equal: [cluster, datacenter]
  - source_matchers: ['alertname="ShoalDatacenterDown"']
    target_matchers: ['alertname="ShoalAlone"']
    equal: [cluster]
  # Pages that were already firing continue. So do the handler's alerts, which do not depend on scrapes.
  - source_matchers: ['alertname="ShoalClusterNotScraped"']
    target_matchers: ['alertname=~"Shoal.+"', 'severity="warning"']
    equal: [job, cluster]
  - source_matchers: ['alertname="ShoalServiceDown"']
    target_matchers: ['alertname=~"ShoalService(Degraded|Flapping)"']
    equal: [cluster, datacenter, service]
  - source_matchers: ['alertname="ShoalPartition"']
    target_matchers: ['alertname="ShoalViewsDiffer"']
    equal: [job, cluster]
