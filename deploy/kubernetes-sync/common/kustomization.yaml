# What ../cluster and ../proxy share: synchronous replication and three sentinels. Apply one of those two.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../kubernetes
  - sentinels.yaml
patches:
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
  # By default, the metrics would stay on a lost host for five minutes, just when the alerts need them.
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: trivet-metrics}
      spec:
        template:
          spec:
            tolerations:
              - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
              - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
