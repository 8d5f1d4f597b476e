# A cluster of six nodes and three sentinels, with synchronous replication. docs/kubernetes.md explains it.
#
#     kubectl apply -k deploy/kubernetes-sync/cluster
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../common
# Name your image here, and not in deploy/kubernetes. Give each new build a new tag.
images:
  - name: trivet
    newName: trivet
    newTag: latest
patches:
  - path: nodes.yaml
  - target: {kind: StatefulSet, name: trivet-sentinel}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: MONITOR, value: monitor-cluster}}
  # Roles change only while all sentinels work.
  - target: {kind: Deployment, name: trivet-form}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--sentinel=trivet-sentinel-0.trivet-sentinels.$(NAMESPACE).svc:26379"}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--sentinel=trivet-sentinel-1.trivet-sentinels.$(NAMESPACE).svc:26379"}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--sentinel=trivet-sentinel-2.trivet-sentinels.$(NAMESPACE).svc:26379"}
