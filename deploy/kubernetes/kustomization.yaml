# A three-node cluster, to use as a base for your own overlay (namespace, image, size):
#     shoal keys new cluster.key
#     kubectl create secret generic shoal-key --from-file=cluster.key
#     kubectl apply --kustomize deploy/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - service.yaml
  - statefulset.yaml
  - poddisruptionbudget.yaml
