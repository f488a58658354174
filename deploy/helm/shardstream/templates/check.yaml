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
