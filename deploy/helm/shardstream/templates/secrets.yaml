{{- include "shardstream.patched" (list . "shardstream.secrets") }}
{{- define "shardstream.secrets" }}
{{- $s := .Values.secrets }}
{{- $args := list }}
{{- $names := list }}
{{- if eq .Values.tls.issuer "job" }}
  {{- $args = list (print "--hosts=" (include "shardstream.hosts" .)) (print "--days=" .Values.tls.job.days) }}
  {{- range list "authority" "broker" "gateway" "operator" "backup" }}
    {{- $args = append $args (printf "--%s=%s" . (get $s .)) }}
    {{- $names = append $names (get $s .) }}
  {{- end }}
  {{- $job := dict "root" . "name" "shardstream-renew" "account" "shardstream-renew" "rules" (include "shardstream.secretRules" $names) "args" (concat (list "kubernetes" "secrets") $args) }}
{{ include "shardstream.jobAccount" $job }}
---
# This job renews the certificates. The pods use them without a restart.
apiVersion: batch/v1
kind: CronJob
{{ include "shardstream.jobMetadata" $job }}
spec:
  schedule: {{ quote .Values.tls.job.schedule }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600 # so that a job that hangs does not block the next one
      template:
        metadata:
          labels: {{ include "shardstream.jobLabels" . }}
        spec:
          {{- include "shardstream.jobPod" $job | nindent 10 }}
  {{- with .Values.tls.job.rotate }}{{ $args = append $args (print "--rotate=" .) }}{{ end }}
{{- else if eq .Values.tls.issuer "cert-manager" }}
  {{- $args = list (print "--gossip=" $s.gossip) }}
  {{- $names = list $s.gossip }}
{{- end }}
{{- if .Values.auth.createAdminKey }}
  {{- $args = concat $args (list (print "--keys=" $s.keys) (print "--admin=" $s.admin)) }}
  {{- $names = concat $names (list $s.keys $s.admin) }}
{{- end }}
{{- if $args }}
  {{- $job := dict "root" . "name" "shardstream-secrets" "account" "shardstream-secrets" "hook" "pre-install,pre-upgrade" "weight" 1 "rules" (include "shardstream.secretRules" $names) "args" (concat (list "kubernetes" "secrets") $args) }}
---
{{ include "shardstream.jobAccount" $job }}
---
# A job creates the Secrets, so that no key is part of Helm's history. Like the disks, the Secrets
# stay after "helm uninstall".
apiVersion: batch/v1
kind: Job
{{ include "shardstream.jobMetadata" $job }}
spec:
  backoffLimit: 1
  template:
    metadata:
      labels: {{ include "shardstream.jobLabels" . }}
    spec:
      {{- include "shardstream.jobPod" $job | nindent 6 }}
{{- end }}
{{- end }}

{{/* Takes the names of Secrets. Kubernetes can't limit "create" to names. */}}
{{- define "shardstream.secretRules" -}}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [secrets], verbs: [get, update], resourceNames: {{ toJson . }}}
{{- end }}
