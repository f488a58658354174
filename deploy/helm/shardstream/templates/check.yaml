{{- if .Values.gateway.failedBatchStatus }}
  {{- fail "remove gateway.failedBatchStatus from your values, or add --set gateway.failedBatchStatus=null: a PutRecords call that stores nothing because of an outage always gets status 503" }}
{{- end }}
{{- /* A patch for a misspelt object would silently do nothing. */}}
{{- $known := list }}
{{- range list "accounts" "backup" "broker" "certificates" "gateway" "monitoring" "networkpolicy" "operator" "scaledown" "secrets" "tests" }}
  {{- range include (print "shardstream." .) $ | splitList "\n---\n" }}
    {{- with fromYaml . }}{{ $known = append $known (printf "%s/%s" .kind .metadata.name) }}{{ end }}
  {{- end }}
{{- end }}
{{- range keys .Values.patches }}
  {{- if not (has . $known) }}
    {{- fail (printf "patches: there is no object %s: use one of %s" . (sortAlpha $known | join ", ")) }}
  {{- end }}
{{- end }}
{{- /*
Stops an upgrade that would undo another client's scaling, before any hook runs. Only an installer sets the selector.
A rollback renders nothing, and restores its revision's numbers. A hook must not refuse it, because Helm would then
stay in the state pending-rollback, which blocks all upgrades.
*/}}
{{- range $role := .Release.IsUpgrade | ternary (list "broker" "gateway" "operator") list }}
  {{- range include "shardstream.patched" (list $ (print "shardstream." $role)) | splitList "\n---\n" }}
    {{- $wanted := fromYaml . }}
    {{- if hasKey ($wanted.spec | default dict) "replicas" }}
      {{- $live := lookup $wanted.apiVersion $wanted.kind $.Release.Namespace $wanted.metadata.name }}
      {{- range dig "metadata" "managedFields" list $live }}
        {{- $owned := dig "fieldsV1" "f:spec" dict . }}
        {{- $hasScaled := and (hasKey $owned "f:replicas") (not (hasKey $owned "f:selector")) }}
        {{- if and $hasScaled (ne (int $live.spec.replicas) (int $wanted.spec.replicas)) }}
          {{- $orNull := eq $role "gateway" | ternary ", or with gateway.replicas=null for an autoscaler" "" }}
          {{- fail (printf "%[1]s has scaled the %[2]ss to %[3]v, but %[2]s.replicas is %[4]v. Nothing was changed: first upgrade with %[2]s.replicas=%[3]v%[5]s" .manager $role $live.spec.replicas $wanted.spec.replicas $orNull) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
