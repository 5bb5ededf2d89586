apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal
  labels:
    app.kubernetes.io/name: shoal
spec:
  serviceName: shoal
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: shoal
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shoal
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: shoal
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: shoal
          image: shoal
          imagePullPolicy: IfNotPresent # kind, k3s and minikube can load an image without a registry
          envFrom:
            # Settings of your own, including the two that make a token work on every pod.
            - configMapRef:
                name: shoal-settings
                optional: true
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: CLUSTER_DOMAIN
              value: cluster.local
            - name: SHOAL_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The pod's primary address. If it is an IPv6 address, the node gossips over IPv6.
            - name: SHOAL_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: SHOAL_JOIN
              value: shoal # the headless service, which resolves to all pods
            - name: SHOAL_STOP_GRACE
              value: 60s # time to reschedule a pod and pull its image
            - name: SHOAL_KEY_FILE
              value: /keys/cluster.key
            # Listen beyond loopback for the kubelet's probes. With ACLs on, most routes need a token, but the probes
            # and a few read-only routes do not; docs/tokens.md lists them.
            - name: SHOAL_HTTP
              value: "[::]:4646" # IPv6 and IPv4
            - name: SHOAL_ACL
              value: "true"
            - name: SHOAL_JOIN_REQUIRES_TOKEN
              value: "true"
            # The DNS names of the Services and the pods, in every form that a client's search path completes.
            - name: SHOAL_HTTP_ALLOWED_HOSTS
              value: >-
                $(SHOAL_NAME),
                shoal, *.shoal,
                shoal.$(POD_NAMESPACE), *.shoal.$(POD_NAMESPACE),
                shoal.$(POD_NAMESPACE).svc, *.shoal.$(POD_NAMESPACE).svc,
                shoal.$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN), *.shoal.$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                shoal-http, shoal-http.$(POD_NAMESPACE), shoal-http.$(POD_NAMESPACE).svc,
                shoal-http.$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                *.$(POD_NAMESPACE).pod, *.$(POD_NAMESPACE).pod.$(CLUSTER_DOMAIN)
          ports:
            - name: gossip-udp
              containerPort: 7946
              protocol: UDP
            - name: gossip-tcp
              containerPort: 7946
              protocol: TCP
            - name: http
              containerPort: 4646
              protocol: TCP
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            failureThreshold: 30
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 50m
              memory: 96Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: key
              mountPath: /keys
              readOnly: true
            - name: scratch
              mountPath: /tmp
      volumes:
        - name: scratch
          emptyDir: {}
        - name: key
          secret:
            secretName: shoal-key
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
