# The pods' default settings. To override one, put it in the ConfigMap shoal-settings, which these manifests never
# change. Kubernetes does not expand $(NAME) in either ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shoal-defaults
  labels:
    app.kubernetes.io/name: shoal
data:
  # The headless Service, which resolves to all pods. Kustomize renames it; see service-names.yaml.
  SHOAL_JOIN: shoal
  SHOAL_JOIN_REQUIRED: "true" # a pod that cannot reach the others gets no clients
  SHOAL_OFFER_METRICS: "true"
  SHOAL_STOP_GRACE: 60s # time to reschedule a pod and pull its image
  SHOAL_KEY_FILE: /keys/cluster.key
  # Listen beyond loopback for the kubelet's probes. With ACLs on, most routes need a token, but the probes and a few
  # read-only routes do not; docs/tokens.md lists them.
  SHOAL_HTTP: "[::]:4646" # IPv6 and IPv4
  SHOAL_ACL: "true"
  SHOAL_JOIN_REQUIRES_TOKEN: "true"
  # statefulset.yaml refers to these two when it lists the names of the Services and the pods.
  SHOAL_HTTP_ALLOWED_HOSTS: ""
  CLUSTER_DOMAIN: cluster.local
