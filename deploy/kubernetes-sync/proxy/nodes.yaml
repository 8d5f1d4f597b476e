# Changes to deploy/kubernetes/nodes.yaml.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet
spec:
  replicas: 3
  template:
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
      containers:
        - name: node
          # The variable counts only at the first start with a volume. Afterwards the sentinels decide the roles.
          command:
            - sh
            - -ec
            - |
              [ "$POD" = trivet-0 ] || export TRIVET_REPLICA_OF="trivet-0.trivet-nodes.$NAMESPACE.svc 6379"
              exec trivet-entrypoint "$@"
            - sh
          # After a failover, the proxies continue watches and subscriptions from the backlog.
          args: [
            node, /data/node.conf,
            --cluster-enabled, "no",
            --repl-backlog-size, 16mb,
            --maxmemory, 800mb,
            --replica-announce-ip, $(POD).trivet-nodes.$(NAMESPACE).svc,
          ]
