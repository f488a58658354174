{{- include "shardstream.patched" (list . "shardstream.backup") }}
{{- define "shardstream.backup" }}
{{- $b := .Values.backup }}
{{- if and $b.enabled (not .Values.restore.enabled) }}
{{- $args := concat (list "backup" "--broker=shardstream-broker:7070" "--certs=/etc/shardstream/backup") (include "shardstream.location" . | fromJsonArray) }}
{{- $args = append $args (print "--alert-after=" $b.alertAfter) }}
{{- $args = concat $args ($b.extraArgs | default list) }}
{{- with $b.keep }}{{ $args = append $args (print "--keep=" .) }}{{ end }}
{{- $job := dict "root" . "name" "shardstream-backup" "role" "backup" "args" $args "envFrom" $b.s3.secret "claim" $b.claim "identity" (include "shardstream.account" (list . "backup")) }}
apiVersion: batch/v1
kind: CronJob
{{ include "shardstream.jobMetadata" $job }}
spec:
  schedule: {{ quote $b.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A job that hangs must not block the next one, which continues where this one stopped.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{ include "shardstream.jobLabels" . }}
        spec:
          {{- include "shardstream.jobPod" $job | nindent 10 }}
{{- end }}
{{- end }}

{{/* Returns the arguments that name the backups' location, as a JSON list. */}}
{{- define "shardstream.location" }}
{{- with .Values.backup }}
{{- if eq (empty .s3.url) (empty .claim) }}{{ fail "set either backup.s3.url or backup.claim" }}{{ end }}
{{- list (.s3.url | default "/backups/shardstream") (and .s3.endpoint (print "--s3-endpoint=" .s3.endpoint)) | compact | toJson }}
{{- end }}
{{- end }}

{{/*
Returns the containers and volumes of a broker's pod during a restore. The StatefulSet's own pods
restore, so that Kubernetes creates each volume where its broker can run.

The pods start no broker, so nobody can leave the restore enabled. Otherwise a broker that loses
its volume later would restore old data under the id of the running cluster.
*/}}
{{- define "shardstream.restorePod" -}}
{{- $b := .Values.backup }}
{{- $nodes := list }}
{{- range until (int .Values.broker.replicas) }}{{ $nodes = append $nodes (print "shardstream-broker-" .) }}{{ end }}
{{- $args := list "restore" "--data-dir=/var/lib/shardstream/data" "--node-id=$(POD_NAME)" (print "--nodes=" (join "," $nodes)) (print "--seed=" uuidv4) }}
{{- $security := "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}" -}}
initContainers:
  - name: restore
    {{- include "shardstream.image" . | nindent 4 }}
    args: {{ concat $args (include "shardstream.location" . | fromJsonArray) .Values.restore.extraArgs | toJson }}
    env:
      - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      - {name: GOMEMLIMIT, value: {{ include "shardstream.goMemory" .Values.broker.memory }}}
    {{- with $b.s3.secret }}
    envFrom: [secretRef: {name: {{ quote . }}}]
    {{- end }}
    resources:
      requests: {cpu: {{ quote .Values.broker.cpu }}, memory: {{ .Values.broker.memory }}}
      limits: {memory: {{ .Values.broker.memory }}}
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext: {{ $security }}
    volumeMounts:
      - {name: data, mountPath: /var/lib/shardstream}
      {{- if $b.claim }}
      - {name: backups, mountPath: /backups, readOnly: true}
      {{- end }}
containers:
  # This container only keeps the pod ready, because the image has no "sleep". It has the broker's
  # name, so that patches for the broker still apply.
  - name: broker
    {{- include "shardstream.image" . | nindent 4 }}
    args: [cluster, status, --watch=true, --interval=1h, --json=true]
    resources:
      requests: {cpu: 10m, memory: 64Mi}
      limits: {memory: 512Mi}
    securityContext: {{ $security }}
{{- with $b.claim }}
volumes:
  - name: backups
    persistentVolumeClaim: {claimName: {{ quote . }}}
{{- end }}
{{- end }}
