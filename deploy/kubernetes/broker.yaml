# `make generate ONLY=manifests` renders this file from deploy/helm/shardstream. Do not edit it.
# When nodes are drained, Kubernetes evicts one broker at a time, and waits until the previous
# one is ready again. If two of three brokers were down, all writes would stop.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shardstream-broker
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: broker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
# The brokers, which have the data. Each has its own disk.
#
# A pod may restart with another address or on another machine. Its disk has the node's name
# and data, and the other brokers learn the new address by gossip.
apiVersion: v1
kind: Service
metadata:
  name: shardstream-broker
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: broker
spec:
  # The Service is headless, so its name resolves to the addresses of all pods. Brokers and
  # gateways use it to find brokers.
  clusterIP: None
  # To form a cluster, brokers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    # Without appProtocol, Istio would infer plaintext HTTP/2 from the name, and break the TLS handshake.
    - {name: grpc, port: 7070, targetPort: grpc, appProtocol: tcp}
    - {name: raft, port: 7071, targetPort: raft}
    - {name: gossip, port: 7072, targetPort: gossip}
    - {name: gossip-udp, port: 7072, targetPort: gossip-udp, protocol: UDP}
    - {name: admin, port: 7073, targetPort: admin}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shardstream-broker
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: broker
spec:
  serviceName: shardstream-broker
  replicas: 3
  # Start all pods at once, because no broker becomes ready before three have found each other.
  # Updates still replace one pod at a time, and wait until it is ready.
  #
  # Do not set minReadySeconds. A pod that became ready less than that time ago counts as
  # unavailable, and since Kubernetes 1.37 an update stops all unavailable pods at once. The
  # disruption budget does not prevent that.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Keep the disks when the StatefulSet is deleted or scaled down.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7073"
        prometheus.io/path: /metrics
    spec:
      # The time for preStop and --shutdown-timeout, and a margin. After SIGTERM, a broker hands
      # over its shards, finishes running calls and syncs its disk.
      #
      # Keep this period far below a Karpenter node's terminationGracePeriod. Karpenter deletes a pod this
      # long before its node's deadline, regardless of the disruption budget.
      terminationGracePeriodSeconds: 3945
      automountServiceAccountToken: false
      # Without this, Kubernetes sets environment variables named after Services. The broker
      # would read SHARDSTREAM_... as its own settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # gives the process access to its volumes and Secrets
        # Without this, each start opens all files to the group, which can take long. Kubernetes
        # checks only the root of the disk, so --data-dir, which has mode 0700, must be below it.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # If two brokers shared a machine, its failure would take the majority away.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: broker
          image: shardstream:2.1.0
          args:
            - broker
            - --node-id=$(POD_NAME)
            - --data-dir=/var/lib/shardstream/data
            # Use the address, not the pod's DNS name. DNS is cached, so for some seconds after
            # a restart, the name still resolves to the pod's previous address. Gossip spreads
            # the new address at once.
            - --advertise=$(POD_IP)
            - --join=shardstream-broker:7072
            # The number of brokers that form the cluster at the first start. It has no effect
            # later. It is more than half of the replicas, so that they can't form two clusters.
            - --bootstrap-expect=3
            - --certs=/etc/shardstream/broker
            - --shutdown-timeout=30s
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # The replicas of a shard are spread over zones. Newer versions of Kubernetes copy
            # this label from the node to the pod. In older versions, it is empty, and all
            # brokers are in the same zone.
            - name: SHARDSTREAM_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            # Go must know the limit to free memory in time. Use about 85 % of
            # resources.limits.memory.
            - name: GOMEMLIMIT
              value: 3480MiB
          ports:
            - {name: grpc, containerPort: 7070}
            - {name: raft, containerPort: 7071}
            - {name: gossip, containerPort: 7072}
            - {name: gossip-udp, containerPort: 7072, protocol: UDP}
            - {name: admin, containerPort: 7073}
          lifecycle:
            # Kubernetes sends SIGTERM after this call. The broker answers when its stop would
            # neither lose records nor block a shard, or when the wait has ended.
            #
            # catch-up extends the wait while a broker that has to take over is still copying records.
            # Readiness does not cover that case: a broker that falls behind without a restart stays
            # ready, and a rollout can start while a pod is unready.
            preStop:
              httpGet: {path: "/v1/restart-check?wait=300s&catch-up=3600s", port: admin}
          # The probes need no certificate, because the admin port serves plain HTTP.
          #
          # This probe succeeds as long as the process runs, even during a long recovery. It
          # does not depend on other brokers, because killing a broker while its peers are down
          # would make the failure worse. If the disk hangs, the broker exits by itself.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A hung broker does not respond to preStop, so it would use up the pod's whole grace period.
            terminationGracePeriodSeconds: 345
          # A broker becomes ready when it serves and its replicas have caught up. Before that,
          # no other broker may stop, or shards could lose too many replicas. After catch-up,
          # the broker becomes ready anyway, so that a slow disk does not block updates. It stays
          # ready if a replica falls behind later.
          readinessProbe:
            httpGet: {path: "/readyz/in-sync?catch-up=86400s", port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 4Gi}
            # Do not limit the CPU. A throttled broker can be silent for long enough to be
            # fenced.
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/shardstream
            # Do not use subPath. Kubernetes would not update the files after a renewal.
            - {name: certs, mountPath: /etc/shardstream/broker, readOnly: true}
      volumes:
        - name: certs
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: shardstream-broker}
              # cert-manager can't add gossip.key to the first Secret. A broker does not start
              # unless one of the two Secrets has that file.
              - secret: {name: shardstream-gossip, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # Use ReadWriteOncePod if your storage driver supports it.
        accessModes: [ReadWriteOnce]
        # Each put waits for a sync of the disk, which is much faster on a local SSD than on a
        # network disk.
        resources:
          requests:
            storage: 100Gi
