# A cluster of six nodes with synchronous replication: `kubectl apply -k deploy/kubernetes`. docs/kubernetes.md explains it.
# No pod starts before the secret `trivet` has a `password`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - nodes.yaml
  - network.yaml
  - form.yaml
  - metrics.yaml
# The image: one that you have loaded into the machines, or one in your registry. Machines pull only an image that they
# lack, and `apply` restarts pods only if this changes. So give each new build a new tag.
images:
  - name: trivet
    newName: trivet
    newTag: latest
