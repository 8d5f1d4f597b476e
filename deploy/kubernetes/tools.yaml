# A pod for a restore or an undo, which must not use the memory of a node. docs/kubernetes.md starts and deletes it.
apiVersion: v1
kind: Pod
metadata:
  name: trivet-tools
  labels: {app.kubernetes.io/name: trivet, app.kubernetes.io/component: tools}
spec:
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    fsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: tools
      image: trivet
      imagePullPolicy: IfNotPresent
      command: [sleep, infinity]
      workingDir: /data
      env:
        - name: TRIVET_PASSWORD
          valueFrom: {secretKeyRef: {name: trivet, key: password}}
      resources:
        # An undo holds the data of one shard. If the host runs short, Kubernetes evicts this pod before a node.
        requests: {cpu: 50m, memory: 128Mi}
        limits: {memory: 2400Mi}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  volumes:
    - {name: data, emptyDir: {}}
