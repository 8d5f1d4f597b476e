# The address for clients. It reaches any node that is ready, and the node redirects them.
apiVersion: v1
kind: Service
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  selector: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
  ports:
    - {name: clients, port: 6379}
---
# Gives each node a name. Nodes need the names of others before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: trivet-nodes
  labels: {app.kubernetes.io/name: trivet}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
  ports:
    - {name: clients, port: 6379}
    - {name: bus, port: 16379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  # Kubernetes does not know the shards, so any two nodes could be both copies of one.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet
  labels: {app.kubernetes.io/name: trivet}
spec:
  serviceName: trivet-nodes
  replicas: 6
  # No node is ready before the cluster is formed, so all must start at once. Updates still go node by node.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
    spec:
      # Time for a handover and a large final snapshot. The kubelet cannot see progress.
      terminationGracePeriodSeconds: 600
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
      # A second constraint for zones would switch off the first on machines that have no zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: node}
      containers:
        - name: node
          image: trivet
          # With the tag `latest`, the default would be to pull it always.
          imagePullPolicy: IfNotPresent
          # There are no sentinels here: the nodes vote, and `trivet form` stores synchronous replication.
          args:
            - node
            - /data/node.conf
            - --cluster-replica-no-failover
            - "no"
            - --cluster-isolation-timeout
            - "0"
            # If a shard is lost, the others serve their keys and stay ready.
            - --cluster-require-full-coverage
            - "no"
            # It must fit the memory below, by the rule in docs/operation.md#memory-limit.
            - --maxmemory
            - 800mb
            - --repl-backlog-size
            - 16mb
            - --cluster-announce-ip
            - $(POD).trivet-nodes.$(NAMESPACE).svc
            - --replica-announce-ip
            - $(POD).trivet-nodes.$(NAMESPACE).svc
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_HOST_ID
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # Kubernetes copies this label from the machine, if it has the feature PodTopologyLabelsAdmission.
            - name: TRIVET_AVAILABILITY_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: TRIVET_PASSWORD
              valueFrom: {secretKeyRef: {name: trivet, key: password}}
            - name: TRIVET_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: trivet, key: cluster-secret, optional: true}}
            - name: TRIVET_CLUSTER_SECRET_PREVIOUS
              valueFrom: {secretKeyRef: {name: trivet, key: cluster-secret-previous, optional: true}}
            - name: TRIVET_CLUSTER_SECRET_REQUIRED
              valueFrom: {secretKeyRef: {name: trivet, key: cluster-secret-required, optional: true}}
          ports:
            - {name: clients, containerPort: 6379}
            - {name: bus, containerPort: 16379}
          # Ready: the node serves clients and has the data of its primary.
          readinessProbe:
            exec: {command: [trivet-health]}
            # Time for the others to see that it is back, before an update stops the next pod. With parallel starts,
            # an update does not wait for minReadySeconds.
            initialDelaySeconds: 10
            periodSeconds: 3
            failureThreshold: 5
            timeoutSeconds: 5
          # Alive: it answers at all, also while it loads its data or runs a script.
          livenessProbe:
            exec: {command: [redis-cli, ping]}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            # With a request below the limit, a host could get more nodes than it has memory for, and evict them.
            requests: {cpu: 100m, memory: 2400Mi}
            limits: {memory: 2400Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
