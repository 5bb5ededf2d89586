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
      # Kustomize renames these along with the Services; see service-names.yaml.
      annotations:
        shoal.headless-service: shoal
        shoal.http-service: shoal-http
        shoal.register-service: shoal-register
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 35 # includes the preStop pause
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
          # A later source overrides an earlier one.
          envFrom:
            - configMapRef:
                name: shoal-defaults
            # Settings of your own, including the two that make a token work on every pod.
            - configMapRef:
                name: shoal-settings
                optional: true
          # `env` overrides both ConfigMaps, so it has only the values that depend on the pod. Defaults belong in
          # defaults.yaml.
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: HEADLESS_SERVICE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['shoal.headless-service']
            - name: HTTP_SERVICE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['shoal.http-service']
            - name: REGISTER_SERVICE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['shoal.register-service']
            - name: SHOAL_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The pod's primary address. If it is an IPv6 address, the node gossips over IPv6.
            - name: SHOAL_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # The DNS names of the Services and the pods, in every form that a client's search path completes, and then
            # the names from the ConfigMaps.
            - name: SHOAL_HTTP_ALLOWED_HOSTS
              value: >-
                $(SHOAL_NAME), $(SHOAL_NAME).$(POD_NAMESPACE),
                $(SHOAL_NAME).$(POD_NAMESPACE).svc, $(SHOAL_NAME).$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                $(HEADLESS_SERVICE), $(HEADLESS_SERVICE).$(POD_NAMESPACE),
                $(HEADLESS_SERVICE).$(POD_NAMESPACE).svc, $(HEADLESS_SERVICE).$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                *.$(HEADLESS_SERVICE), *.$(HEADLESS_SERVICE).$(POD_NAMESPACE),
                *.$(HEADLESS_SERVICE).$(POD_NAMESPACE).svc, *.$(HEADLESS_SERVICE).$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                $(HTTP_SERVICE), $(HTTP_SERVICE).$(POD_NAMESPACE),
                $(HTTP_SERVICE).$(POD_NAMESPACE).svc, $(HTTP_SERVICE).$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                $(REGISTER_SERVICE), $(REGISTER_SERVICE).$(POD_NAMESPACE),
                $(REGISTER_SERVICE).$(POD_NAMESPACE).svc, $(REGISTER_SERVICE).$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
                *.$(POD_NAMESPACE).pod, *.$(POD_NAMESPACE).pod.$(CLUSTER_DOMAIN),
                $(SHOAL_HTTP_ALLOWED_HOSTS)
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
          # Kubernetes stops a pod and removes it from the Services at the same time. The pause keeps the agent serving
          # until its clients have moved and the TTLs of their old instances have expired. A stopped agent expires none.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "20"]
          # With TLS, the agent still serves these probes over plain HTTP.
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
              memory: 512Mi # a full catalog needs about 320 MiB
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
            - name: shoal-tls
              mountPath: /shoal-tls
              readOnly: true
      volumes:
        - name: scratch
          emptyDir: {}
        - name: key
          secret:
            secretName: shoal-key
            defaultMode: 0440
        # The ConfigMap shoal-settings turns TLS on by naming these files. If it does and the secret is missing, the
        # agent does not start, so it never falls back to cleartext.
        - name: shoal-tls
          secret:
            secretName: shoal-tls
            defaultMode: 0440
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
