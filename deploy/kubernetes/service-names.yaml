# Not a Kubernetes object. It tells Kustomize which settings and annotations refer to a Service, so that the pods follow
# an overlay's namePrefix or nameSuffix.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - kind: ConfigMap
        path: data/SHOAL_JOIN
      - kind: StatefulSet
        path: spec/template/metadata/annotations/shoal.headless-service
      - kind: StatefulSet
        path: spec/template/metadata/annotations/shoal.http-service
      - kind: StatefulSet
        path: spec/template/metadata/annotations/shoal.register-service
