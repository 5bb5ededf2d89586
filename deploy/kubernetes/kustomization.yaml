# A three-node cluster, to use as a base for your own overlay (namespace, image, size). See ../README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - defaults.yaml
  - service.yaml
  - service-http.yaml
  - service-register.yaml
  - statefulset.yaml
  - poddisruptionbudget.yaml
configurations:
  - service-names.yaml
