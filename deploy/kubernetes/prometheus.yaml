# Optional, and not part of the base: a Prometheus for trying the files of `shoal config monitoring`. Its samples end
# with its pod. See ../README.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoal-prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: shoal-prometheus
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shoal-prometheus
        shoal-client: "true"
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        fsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: prometheus
          image: prom/prometheus:v3.5.0
          args: [--config.file=/monitoring/prometheus.yml, --storage.tsdb.path=/prometheus]
          readinessProbe:
            httpGet:
              path: /-/ready
              port: 9090
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: monitoring
              mountPath: /monitoring
              readOnly: true
            - name: samples
              mountPath: /prometheus
      volumes:
        - name: samples
          emptyDir: {}
        - name: monitoring
          secret:
            secretName: shoal-monitoring
            defaultMode: 0440
