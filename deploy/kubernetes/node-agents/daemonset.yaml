# Apart from their variables and storage, these pods are the same as those of ../statefulset.yaml.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: shoal-node
  labels:
    app.kubernetes.io/name: shoal-node
spec:
  # The Services and the disruption budget of the base select the name `shoal`, and must not find these pods.
  selector:
    matchLabels:
      app.kubernetes.io/name: shoal-node
  # A node's new agent is ready before its old one stops, so a client that reconnects for each heartbeat moves to it in
  # time. A client that keeps its connection open is missing from lookups between the old agent's exit and its next
  # heartbeat. The second agent needs capacity on the node, so set a priorityClassName; see ../../README.md.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shoal-node
      # Kustomize renames this along with the Service; see service-names.yaml.
      annotations:
        shoal.node-service: shoal-node
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 35 # includes the preStop pause
      nodeSelector:
        kubernetes.io/os: linux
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
          # `env` overrides both ConfigMaps, which the StatefulSet shares.
          env:
            # The agent's identity ends with its pod, so the other members must not wait for it or raise an alert.
            - name: SHOAL_LEAVE_ON_TERMINATE
              value: "true"
            - name: SHOAL_EPHEMERAL
              value: "true"
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: NODE_SERVICE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['shoal.node-service']
            # The name of the node would be in use during an update, and the new agent would be rejected.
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
                $(NODE_SERVICE), $(NODE_SERVICE).$(POD_NAMESPACE),
                $(NODE_SERVICE).$(POD_NAMESPACE).svc, $(NODE_SERVICE).$(POD_NAMESPACE).svc.$(CLUSTER_DOMAIN),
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
          # until the clients that reconnect have registered with the new one.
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
        - name: data
          emptyDir: {}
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
