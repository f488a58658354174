# The objects have fixed names, so install each cluster in its own namespace.
# docs/deploy/kubernetes.md has the steps.

image:
  repository: shardstream
  tag: 2.1.0
  # If set, such as sha256:0123..., the digest replaces the tag.
  digest: ""
  # Always, IfNotPresent or Never. By default, Kubernetes chooses by the tag.
  pullPolicy: ""
  # The names of Secrets for a private registry.
  pullSecrets: []

broker:
  # If you lower this number, a job first drains and removes the surplus brokers, and deletes
  # their volume claims.
  replicas: 3
  # The CPU request. Brokers have no CPU limit.
  cpu: "1"
  # The memory request and the limit, in Mi or Gi. GOMEMLIMIT is 85 % of it.
  memory: 4Gi
  # Kubernetes does not let you change these three values after the installation.
  storage:
    size: 100Gi
    # Each put waits for a sync of the disk, which is much faster on a local SSD than on a
    # network disk. Empty means the default storage class.
    className: ""
    # Use ReadWriteOncePod if your storage driver supports it.
    accessMode: ReadWriteOnce
  # "required" needs a Kubernetes node for each broker. "preferred" is for trials on kind or minikube.
  separateNodes: required
  # "required" leaves a broker pending if it would make the zones uneven, or if the nodes have no
  # label topology.kubernetes.io/zone.
  spreadZones: preferred
  # Which disks a put waits for: "all" in-sync replicas, or any "two" of three. docs/operate/operations.md
  # explains the trade-offs of "two".
  acknowledge: all
  # "by-load" lets one broker lead the shards of its group until it is busy. "spread" always gives
  # each broker an equal share.
  leaders: by-load
  # Keeps the storage formats of the previous release, so that `helm rollback` works after an upgrade. New
  # features wait for `shardstream cluster upgrade finish`. docs/operate/upgrades.md has the steps.
  holdUpgrade: false
  # Before a broker stops, it waits up to this long until all shards can stay available without it.
  restartCheckSeconds: 300
  # How much longer it waits while a broker that has to take over is catching up. catchUpSeconds also limits
  # this wait. Both waits add to the pod's grace period. With Karpenter, keep their sum far below the nodes'
  # terminationGracePeriod.
  preStopCatchUpSeconds: 3600
  # How long a restarted broker stays unready while it catches up. That holds back node drains and the rollout
  # that restarted the broker, but a new rollout can still start. At the default --catch-up-rate, a day is
  # enough to rebuild about 5 TB.
  catchUpSeconds: 86400
  # To reach the archive without static access keys, set one of the next two values.
  # The first names your own ServiceAccount. With
  # the second, the chart creates the account shardstream-broker, for example with
  # {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/archive"}.
  serviceAccount: ""
  serviceAccountAnnotations: {}
  # More flags of "shardstream broker", such as [--replace-after=30m].
  extraArgs: []
  nodeSelector: {}
  tolerations: []

gateway:
  # Set this value to null if an autoscaler chooses the number.
  replicas: 2
  cpu: "1"
  memory: 1Gi
  # As for the brokers: "preferred" or "required".
  spreadZones: preferred
  service:
    type: ClusterIP
    # PreferClose sends clients to a gateway in their own zone, if one is ready. It needs Kubernetes 1.31.
    # values-three-zones.yaml has all settings for three zones.
    trafficDistribution: ""
    annotations: {}
  # For channels and KMS without static access keys: your own ServiceAccount, or annotations for shardstream-gateway.
  serviceAccount: ""
  serviceAccountAnnotations: {}
  # More flags of "shardstream gateway".
  extraArgs: []
  nodeSelector: {}
  tolerations: []

operator:
  # The pod in which people run "shardstream cluster". Brokers and gateways work without it.
  replicas: 1

tls:
  # Who issues the certificates:
  #   job           a job of this chart, which also renews them
  #   cert-manager  cert-manager, with a certificate authority (CA) for this cluster alone
  #   existing      you, in the Secrets that "secrets" names
  issuer: job
  # More DNS names or IPv4 addresses by which clients reach the gateways. The Service's names and
  # localhost are always included.
  hosts: []
  job:
    # How long certificates are valid.
    days: 365
    # When the job renews them. Each "helm upgrade" renews them too.
    schedule: "17 3 * * 1"
    # To replace the CA and all private keys, upgrade three times: with add, use and retire.
    rotate: ""

auth:
  # If the Secret of secrets.keys does not exist, a job creates it with one access key that has full
  # access. It also stores that key in the Secret of secrets.admin.
  createAdminKey: true
  # If set, such as shardstream, the gateways accept this Kubernetes cluster's tokens for that audience.
  # List the pods' roles as "identities" in keys.yaml. See "Pods without keys" in docs/deploy/kubernetes.md.
  kubernetesAudience: ""

# Where channels may deliver, and which streams mirrors may copy. docs/deploy/kubernetes.md has the steps.
channels:
  # Your Secret with roles.yaml. Empty means that the gateways refuse to create channels and mirrors.
  # All its keys are files in /etc/shardstream/channels, so it can also hold a source's ca-file.
  secret: ""
  # Your ConfigMap with the JSON Schemas of tables. Its key NAME.json is the schema default/NAME.
  schemas: ""

# Functions that event source mappings may call, at servers for the Lambda Invoke API, such as {charge: "http://charge:9100"}.
# A URL can begin with the protocol rie+, http+ or http-status+.
# For forwarding, credentials or failure buckets, name the functions in the roles.yaml of channels.secret. See docs/reference/delivery-roles.md.
functions: {}

# Tiered storage: moves older records to a bucket. Once records are there, never clear or change url. See docs/operate/disk-space.md.
archive:
  # Such as s3://archive/shardstream. Empty means no archive.
  url: ""
  # The address of an S3-compatible server. Empty means AWS.
  endpoint: ""
  # Your Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  secret: ""
  # How long records stay on the brokers' disks.
  after: 24h

# A CronJob that runs "shardstream backup". Set either s3.url or claim. docs/operate/backup.md has the steps.
backup:
  enabled: false
  # A restore loses everything after the last backup.
  schedule: "*/15 * * * *"
  # The job deletes older backups. Empty keeps all.
  keep: 168h
  # An alert fires if there was no complete backup for this long. Choose more than the schedule's interval.
  alertAfter: 25h
  # More flags of "shardstream backup", such as [--verify] or [--drop-cluster=ID, --yes].
  extraArgs: []
  s3:
    # Such as s3://backups/shardstream.
    url: ""
    # The address of an S3-compatible server. Empty means AWS.
    endpoint: ""
    # Your Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
    secret: ""
  # In place of s3.secret: your own ServiceAccount, or annotations for shardstream-backup. A restore
  # uses this account too.
  serviceAccount: ""
  serviceAccountAnnotations: {}
  # Your PersistentVolumeClaim. Use ReadWriteMany, because all brokers mount it for a restore.
  claim: ""

# If enabled, the brokers' pods restore a backup to their empty volumes, and start no broker.
# Set these values only on the command line, as docs/operate/backup.md shows.
restore:
  enabled: false
  # More flags of "shardstream restore", such as [--list] or [--backup=NAME].
  extraArgs: []

# The names of the Secrets. To use your own, set tls.issuer to existing, or auth.createAdminKey to false.
secrets:
  # ca.crt, tls.crt and tls.key, for each certificate role.
  broker: shardstream-broker
  gateway: shardstream-gateway
  operator: shardstream-operator
  backup: shardstream-backup
  # gossip.key, unless the brokers' Secret has that file.
  gossip: shardstream-gossip
  # The CA's private key. No broker or gateway mounts it.
  authority: shardstream-authority
  # The credentials file, keys.yaml, as in docs/deploy/access.md.
  keys: shardstream-keys
  # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, with which "helm test" puts records.
  admin: shardstream-admin

# Omits the user and group IDs from all pods, so that OpenShift can assign them. Set it before you install.
openShift: false

networkPolicy:
  enabled: true

# serviceMonitor and prometheusRule need the Prometheus operator.
# Add the labels by which your Prometheus selects objects.
monitoring:
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
  # The jobs are PREFIX-broker and PREFIX-gateway, in the ServiceMonitor and in the alerts. If one
  # Prometheus scrapes several clusters, give each its own prefix, such as shardstream-eu.
  jobPrefix: shardstream

# Changes to any object, by KIND/NAME. Maps are merged, and null deletes a key. Lists whose items
# all have a name are merged by name. Other lists are replaced. For example:
#
#   patches:
#     StatefulSet/shardstream-broker:
#       spec:
#         template:
#           spec:
#             priorityClassName: important
#             containers:
#               - name: broker
#                 env: [{name: SHARDSTREAM_LOG_LEVEL, value: debug}]
patches: {}
