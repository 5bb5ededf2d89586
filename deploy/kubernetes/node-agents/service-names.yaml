# Not a Kubernetes object. It tells Kustomize which annotation refers to a Service, so that the pods follow an overlay's
# namePrefix or nameSuffix.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - kind: DaemonSet
        path: spec/template/metadata/annotations/shoal.node-service
