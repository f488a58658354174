# `make generate ONLY=manifests` renders this file from deploy/helm/shardstream. Do not edit it.
# A pod in which people run "shardstream cluster" and "shardstream stream":
#
#   kubectl exec deploy/shardstream-operator -- /shardstream cluster drain shardstream-broker-3 --wait
#
# A broker's pod can't run a drain, because its certificate has another role. "kubectl port-forward"
# is not enough either, because the commands call each broker at the address of its pod.
#
# Anyone who may exec into this pod is an operator. Brokers and gateways work without this pod, so
# you can scale it to 0 between uses.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shardstream-operator
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: operator
spec:
  replicas: 1
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # see broker.yaml
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # gives the process access to its volumes and Secrets
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: shardstream:2.1.0
          # The image has no "sleep". This command keeps running even if no broker answers.
          args: [cluster, status, --watch=true, --interval=5m, --json=true]
          # The commands of "kubectl exec" get these variables too.
          env:
            - {name: SHARDSTREAM_BROKER, value: "shardstream-broker:7070"}
            - {name: SHARDSTREAM_CERTS, value: /etc/shardstream/operator}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: certs, mountPath: /etc/shardstream/operator, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: shardstream-operator, defaultMode: 0440}
