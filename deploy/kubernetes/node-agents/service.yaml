# Leads each client to the agent on its own node, so that a service and its registration are lost only together. On a
# node without a ready agent, connections time out.
apiVersion: v1
kind: Service
metadata:
  name: shoal-node
  labels:
    app.kubernetes.io/name: shoal-node
spec:
  internalTrafficPolicy: Local
  sessionAffinity: ClientIP # a node has two agents during an update
  selector:
    app.kubernetes.io/name: shoal-node
  ports:
    - name: http
      port: 4646
      protocol: TCP
      targetPort: http
