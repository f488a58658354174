{{- include "shardstream.patched" (list . "shardstream.scaledown") }}
{{- define "shardstream.scaledown" }}
{{- $job := dict "root" . "name" "shardstream-scale-down" "account" "shardstream-scale-down" "hook" "pre-upgrade,pre-rollback" "weight" 2 "role" "operator" "rules" (include "shardstream.scaleDownRules" .) }}
{{- $_ := set $job "args" (list "kubernetes" "scale-down" (print "--replicas=" .Values.broker.replicas) "--certs=/etc/shardstream/operator") }}
{{- $_ := set $job "env" (list (dict "name" "CHART_WORKLOADS" "value" "statefulsets/shardstream-broker deployments/shardstream-gateway deployments/shardstream-operator")) }}
{{ include "shardstream.jobAccount" $job }}
---
# Helm changes the StatefulSet only after this job has drained and removed the surplus brokers.
# The job itself looks for them, because a rollback does not render the chart again.
# It also keeps an earlier "kubectl scale" from causing a conflict.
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

{{- define "shardstream.scaleDownRules" -}}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get, patch], resourceNames: [shardstream-broker]}
- {apiGroups: [apps], resources: [deployments], verbs: [get, patch], resourceNames: [shardstream-gateway, shardstream-operator]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [delete]}
{{- end }}
