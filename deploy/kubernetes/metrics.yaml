# Metrics of the whole cluster for Prometheus, and a page for people, on port 9121.
apiVersion: v1
kind: Service
metadata:
  name: trivet-metrics
  labels: {app.kubernetes.io/name: trivet}
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "9121"
spec:
  selector: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: metrics}
  ports:
    - {name: metrics, port: 9121}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: trivet-metrics
  labels: {app.kubernetes.io/name: trivet}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: metrics}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: metrics}
    spec:
      # By default, the metrics would stay on a lost host for five minutes, just when the alerts need them.
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: metrics
          image: trivet
          imagePullPolicy: IfNotPresent
          args: [metrics, "trivet-nodes:6379", --listen, "0.0.0.0:9121"]
          env:
            - name: TRIVET_PASSWORD
              valueFrom: {secretKeyRef: {name: trivet, key: password}}
          ports:
            - {name: metrics, containerPort: 9121}
          readinessProbe:
            tcpSocket: {port: metrics}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
