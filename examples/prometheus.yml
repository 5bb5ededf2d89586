# One job that scrapes every agent of a cluster. The agents need --offer-metrics.
scrape_configs:
  - job_name: shoal
    # Discovery and scrapes are separate clients, so each needs the token and the CA.
    authorization: &token
      type: Bearer  # Prometheus 2.42 does not apply this default to discovery
      credentials_file: /etc/prometheus/shoal.token
    tls_config: &tls
      ca_file: /etc/prometheus/shoal-ca.pem
    # Any member lists them all. With two, discovery continues while one is down.
    http_sd_configs:
      - url: https://10.0.0.1:4646/v1/cluster/targets
        refresh_interval: 15s
        authorization: *token
        tls_config: *tls
      - url: https://10.0.0.2:4646/v1/cluster/targets
        refresh_interval: 15s
        authorization: *token
        tls_config: *tls
    relabel_configs:
      - source_labels: [__meta_shoal_node]
        target_label: node
