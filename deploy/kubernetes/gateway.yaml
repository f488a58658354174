# `make generate ONLY=manifests` renders this file from deploy/helm/shardstream. Do not edit it.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shardstream-gateway
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
spec:
  maxUnavailable: 1
  # A gateway that is not ready serves no clients, so it may always be evicted.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: *labels
---
# The gateways, which serve the Kinesis API. They are stateless; run as many as the load needs.
#
# Clients in the Kubernetes cluster use https://shardstream.NAMESPACE.svc:4567. They need the
# CA's ca.crt, and an access key from the Secret shardstream-keys.
apiVersion: v1
kind: Service
metadata:
  name: shardstream
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
spec:
  type: ClusterIP
  selector: *labels
  ports:
    - {name: kinesis, port: 4567, targetPort: kinesis}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shardstream-gateway
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7083"
        prometheus.io/path: /metrics
    spec:
      # The time for preStop, --shutdown-delay (5 s) and --shutdown-timeout, and a margin.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      enableServiceLinks: false # see broker.yaml
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # gives the process access to its volumes and Secrets
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: gateway
          image: shardstream:2.1.0
          args:
            - gateway
            - --brokers=shardstream-broker:7070
            - --certs=/etc/shardstream/gateway
            - --tls-cert=/etc/shardstream/gateway/tls.crt
            - --tls-key=/etc/shardstream/gateway/tls.key
            - --auth=sigv4
            - --credentials=/etc/shardstream/keys/keys.yaml
            - --audit-log=-
            - --max-in-flight=268435456
            - --shutdown-timeout=30s
            - --log-format=json
          env:
            # A gateway reads records from the replica in its zone. broker.yaml explains the label.
            - name: SHARDSTREAM_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: GOMEMLIMIT
              value: 870MiB
          ports:
            - {name: kinesis, containerPort: 4567}
            - {name: admin, containerPort: 7083}
          lifecycle:
            # The nodes send new connections until they know that the pod is no longer part of
            # the Service. So wait before the signal.
            preStop:
              sleep: {seconds: 5}
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A gateway is ready if it has the cluster's metadata and can reach a broker.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Do not use subPath. Kubernetes would not update the files when a Secret changes.
          volumeMounts:
            - {name: certs, mountPath: /etc/shardstream/gateway, readOnly: true}
            - {name: keys, mountPath: /etc/shardstream/keys, readOnly: true}
      volumes:
        - name: certs
          secret: {secretName: shardstream-gateway, defaultMode: 0440}
        - name: keys
          secret: {secretName: shardstream-keys, defaultMode: 0440}
