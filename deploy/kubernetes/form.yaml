# Forms the cluster, and keeps it whole: it takes nodes back that have lost their volumes, and keeps copies apart.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: trivet-form
  labels: {app.kubernetes.io/name: trivet}
spec:
  # Only one may change the cluster at a time.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: form}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: form}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: form
          image: trivet
          imagePullPolicy: IfNotPresent
          # The names are those that the nodes announce.
          args:
            - form
            - --watch
            - --spread
            - --discover
            - trivet-nodes.$(NAMESPACE).svc:6379
            - --replicas
            - "1"
            - trivet-0.trivet-nodes.$(NAMESPACE).svc:6379
            - trivet-1.trivet-nodes.$(NAMESPACE).svc:6379
            - trivet-2.trivet-nodes.$(NAMESPACE).svc:6379
            - trivet-3.trivet-nodes.$(NAMESPACE).svc:6379
            - trivet-4.trivet-nodes.$(NAMESPACE).svc:6379
            - trivet-5.trivet-nodes.$(NAMESPACE).svc:6379
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: TRIVET_PASSWORD
              valueFrom: {secretKeyRef: {name: trivet, key: password}}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
