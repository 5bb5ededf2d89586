# Not a Kubernetes object. It tells Kustomize that a variable whose whole value is the name of a Service refers to that
# Service, so that the pods follow an overlay's namePrefix or nameSuffix.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - kind: StatefulSet
        path: spec/template/spec/containers/env/value
