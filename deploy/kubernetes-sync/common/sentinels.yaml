# Gives each sentinel a name, which stays when its pod gets another address.
apiVersion: v1
kind: Service
metadata:
  name: trivet-sentinels
  labels: {app.kubernetes.io/name: trivet}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
  ports:
    - {name: clients, port: 26379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: trivet-sentinel
  labels: {app.kubernetes.io/name: trivet}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
---
# The same pods may connect as to the nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: trivet-sentinel
  labels: {app.kubernetes.io/name: trivet}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 26379}]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: {trivet-client: "true"}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet-sentinel
  labels: {app.kubernetes.io/name: trivet}
spec:
  serviceName: trivet-sentinels
  replicas: 3
  # Otherwise a pod on a lost host would keep those with higher numbers from starting.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # A host with two sentinels would take their majority with it.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: sentinel}
      containers:
        - name: sentinel
          image: trivet
          imagePullPolicy: IfNotPresent
          # The sentinel saves its votes and the current primaries in its file, so only the first start writes it.
          # All settings are arguments, which take precedence at each start. The overlays set MONITOR.
          command:
            - sh
            - -ec
            - |
              umask 077
              [ -s /data/sentinel.conf ] ||
                  echo "sentinel $MONITOR trivet trivet-0.trivet-nodes.$NAMESPACE.svc 6379 2" >/data/sentinel.conf
              exec trivet-entrypoint "$@"
            - sh
          args: [
            sentinel, /data/sentinel.conf,
            --bind, "*",
            --sentinel, announce-hostnames, "yes",
            --sentinel, announce-ip, $(POD).trivet-sentinels.$(NAMESPACE).svc,
            --sentinel, down-after-milliseconds, trivet, "auto:2000",
          ]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_PASSWORD
              valueFrom: {secretKeyRef: {name: trivet, key: password}}
          ports:
            - {name: clients, containerPort: 26379}
          readinessProbe:
            exec: {command: [trivet-health]}
            # Time for the others to see that it is back, before an update stops the next pod.
            initialDelaySeconds: 10
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            exec: {command: [redis-cli, -p, "26379", ping]}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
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
