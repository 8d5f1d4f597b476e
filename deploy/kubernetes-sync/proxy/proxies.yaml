# Gives each proxy a name for the metrics. Only for these names are the proxies a StatefulSet.
apiVersion: v1
kind: Service
metadata:
  name: trivet-proxies
  labels: {app.kubernetes.io/name: trivet}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
  ports:
    - {name: clients, port: 6379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: trivet-proxy
  labels: {app.kubernetes.io/name: trivet}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
---
# The same pods may connect as to the nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: trivet-proxy
  labels: {app.kubernetes.io/name: trivet}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 6379}]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: {trivet-client: "true"}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trivet-proxy
  labels: {app.kubernetes.io/name: trivet}
spec:
  serviceName: trivet-proxies
  replicas: 3
  # Otherwise a pod on a lost host would keep those with higher numbers from starting.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Kubernetes would not move a proxy back when its host returns.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: proxy}
      containers:
        - name: proxy
          image: trivet
          imagePullPolicy: IfNotPresent
          args:
            - proxy
            - --bind
            - "*"
            - --primary-name
            - trivet
            - --sentinels
            - >-
              trivet-sentinel-0.trivet-sentinels.$(NAMESPACE).svc:26379
              trivet-sentinel-1.trivet-sentinels.$(NAMESPACE).svc:26379
              trivet-sentinel-2.trivet-sentinels.$(NAMESPACE).svc:26379
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_PASSWORD
              valueFrom: {secretKeyRef: {name: trivet, key: password}}
          lifecycle:
            # The service sends new connections here until every host has learned that the pod stops.
            preStop:
              exec: {command: [sleep, "5"]}
          ports:
            - {name: clients, containerPort: 6379}
          readinessProbe:
            exec: {command: [trivet-health]}
            periodSeconds: 5
            timeoutSeconds: 5
          # Without a login, because AUTH and PING wait for a primary.
          livenessProbe:
            exec: {command: [env, -u, TRIVET_PASSWORD, redis-cli, proxy, info]}
            initialDelaySeconds: 30
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
