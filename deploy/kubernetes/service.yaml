# For the pods to find each other, and for reaching one pod by name. Clients use shoal-http.
apiVersion: v1
kind: Service
metadata:
  name: shoal
  labels:
    app.kubernetes.io/name: shoal
spec:
  clusterIP: None
  # A pod is not ready until it has reached another member, so DNS must list pods that are not ready yet.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: shoal
  ports:
    - name: gossip-udp
      port: 7946
      protocol: UDP
      targetPort: gossip-udp
    - name: gossip-tcp
      port: 7946
      protocol: TCP
      targetPort: gossip-tcp
    - name: http
      port: 4646
      protocol: TCP
      targetPort: http
