{{- include "shardstream.patched" (list . "shardstream.tests") }}
{{- define "shardstream.tests" }}
{{- $env := list (dict "name" "SSL_CERT_FILE" "value" "/etc/shardstream/operator/ca.crt") }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
  {{- $env = append $env (dict "name" . "valueFrom" (dict "secretKeyRef" (dict "name" $.Values.secrets.admin "key" . "optional" true))) }}
{{- end }}
{{- $env = append $env (dict "name" "AWS_EC2_METADATA_DISABLED" "value" "true") }}
{{- $status := dict "name" "status" "args" (list "cluster" "status" "--broker=shardstream-broker:7070" "--certs=/etc/shardstream/operator") }}
{{- $records := dict "name" "records" "env" $env "args" (list "bench" "put" "--endpoint=https://shardstream:4567" "--sign" "--stream=shardstream-helm-test" "--rate=100" "--duration=1s" "--verify") }}
{{- range $weight, $test := list $status $records }}
---
# "helm test" checks the cluster. Then it creates a stream, puts and reads records, and deletes the stream.
apiVersion: v1
kind: Pod
metadata:
  name: shardstream-test-{{ .name }}
  labels: {{ include "shardstream.jobLabels" . }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: {{ quote $weight }}
spec:
  {{- include "shardstream.jobPod" (dict "root" $ "role" "operator" "args" .args "env" .env) | nindent 2 }}
{{- end }}
{{- end }}
