# For clients that register only once, so that all their heartbeats must reach the same pod. Their services are out of
# lookups while that pod's node is down. This address outlives the pod, whereas DNS caches keep shoal-0.shoal pointing
# at a pod that has been replaced.
apiVersion: v1
kind: Service
metadata:
  name: shoal-register
  labels:
    app.kubernetes.io/name: shoal
spec:
  # TTLs run from the agent's start, so heartbeats must arrive while it is still joining.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: shoal
    apps.kubernetes.io/pod-index: "0"
  ports:
    - name: http
      port: 4646
      protocol: TCP
      targetPort: http
