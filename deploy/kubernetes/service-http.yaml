# For clients. Unlike the headless Service, it leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: shoal-http
  labels:
    app.kubernetes.io/name: shoal
spec:
  sessionAffinity: ClientIP # the index of a blocking query belongs to one node
  selector:
    app.kubernetes.io/name: shoal
  ports:
    - name: http
      port: 4646
      protocol: TCP
      targetPort: http
