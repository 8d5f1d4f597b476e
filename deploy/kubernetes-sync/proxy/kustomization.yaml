# A primary and two replicas behind three proxies, with synchronous replication. docs/kubernetes.md explains it.
#
#     kubectl apply -k deploy/kubernetes-sync/proxy
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../common
  - proxies.yaml
# Name your image here, and not in deploy/kubernetes. Give each new build a new tag.
images:
  - name: trivet
    newName: trivet
    newTag: latest
patches:
  - path: nodes.yaml
  - target: {kind: StatefulSet, name: trivet-sentinel}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: MONITOR, value: monitor}}
  # The address for clients leads to the proxies.
  - target: {kind: Service, name: trivet}
    patch: |
      - {op: replace, path: /spec/selector/app.kubernetes.io~1component, value: proxy}
  - target: {kind: Deployment, name: trivet-metrics}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--proxy=trivet-proxy-0.trivet-proxies:6379"}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--proxy=trivet-proxy-1.trivet-proxies:6379"}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: "--proxy=trivet-proxy-2.trivet-proxies:6379"}
  # There is no cluster to form. The sentinels take empty nodes back.
  - patch: |
      $patch: delete
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: trivet-form}
