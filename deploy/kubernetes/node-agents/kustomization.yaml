# An agent on each Kubernetes node, for applications that register services. The StatefulSet's pods are the seeds.
# See ../../README.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - daemonset.yaml
  - service.yaml
configurations:
  - service-names.yaml
