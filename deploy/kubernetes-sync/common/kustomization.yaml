# What ../cluster and ../proxy add to deploy/kubernetes: three sentinels and larger volumes. Apply one of those two.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../kubernetes
  - sentinels.yaml
patches:
  # The nodes are synchronous from their first start, also where `trivet form` does not run.
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: trivet}
      spec:
        template:
          spec:
            containers:
              - name: node
                env:
                  - {name: TRIVET_REPLICATION_MODE, value: sync}
  # Room for the append-only file, its rewrite and its history.
  - target: {kind: StatefulSet, name: trivet}
    patch: |
      - {op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: 8Gi}
