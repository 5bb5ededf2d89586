# Optional, and not part of the base, because it shuts out every client and member that it does not list.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shoal
  labels:
    app.kubernetes.io/name: shoal
spec:
  podSelector:
    matchLabels: {} # Kustomize adds an overlay's labels only if this field exists
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [shoal, shoal-node]}
  policyTypes: [Ingress]
  ingress:
    # Gossip needs both protocols. Add an ipBlock for members outside Kubernetes.
    - from:
        - podSelector:
            matchLabels: {}
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [shoal, shoal-node]}
      ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
    # Clients and Prometheus. Add a namespaceSelector for those in other namespaces.
    - from:
        - podSelector:
            matchLabels:
              shoal-client: "true"
      ports:
        - {port: 4646, protocol: TCP}
