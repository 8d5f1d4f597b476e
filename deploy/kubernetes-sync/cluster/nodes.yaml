# Changes to deploy/kubernetes/nodes.yaml.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet
spec:
  template:
    spec:
      # At most two nodes on a host, so that those of a lost host do not join their shards' other copies.
      # With fewer hosts than minDomains, maxSkew is an absolute limit. A limit relative to the emptiest host would
      # keep a pod from restarting on its own host while another host is empty.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 2
          minDomains: 10000
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
        - $patch: replace
      containers:
        - name: node
          # The image's file leaves failovers to the sentinels.
          args: [
            node, /data/node.conf,
            --cluster-require-full-coverage, "no",
            --repl-backlog-size, 16mb,
            --maxmemory, 800mb,
            --cluster-announce-ip, $(POD).trivet-nodes.$(NAMESPACE).svc,
            --replica-announce-ip, $(POD).trivet-nodes.$(NAMESPACE).svc,
          ]
