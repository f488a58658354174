{{- define "shardstream.image" -}}
{{- with .Values.image -}}
image: {{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag }}{{ end }}
{{- with .pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root and the values of a role, and returns fields of a pod template's spec. */}}
{{- define "shardstream.placement" }}
      {{- with (first .).Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with (last .).nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with (last .).tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
{{- end }}

{{/*
Returns fields of a pod's securityContext. The chart does not detect OpenShift, because that would change
the user of an existing installation whose volumes belong to 65532.
*/}}
{{- define "shardstream.user" -}}
runAsNonRoot: true
{{- if not .Values.openShift }}
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532 # gives the process access to its volumes and Secrets
{{- end }}
{{- end }}

{{/* Takes a limit such as 4Gi, and returns about 85 % of it. */}}
{{- define "shardstream.goMemory" -}}
{{- $mebibytes := mul (regexFind "[0-9]+" .) (hasSuffix "Gi" . | ternary 1024 1) -}}
{{ div (mul $mebibytes 85) 1000 | mul 10 }}MiB
{{- end }}

{{/* Returns the names in the gateways' certificate, separated by commas. */}}
{{- define "shardstream.hosts" -}}
{{- $service := printf "shardstream.%s.svc" .Release.Namespace -}}
{{ concat (list "shardstream" $service (print $service ".cluster.local") "localhost") .Values.tls.hosts | uniq | join "," }}
{{- end }}

{{/*
Takes the root and the name of a template, and returns the template's objects with their patches.
Objects without a patch keep their comments, which deploy/kubernetes needs.
*/}}
{{- define "shardstream.patched" }}
{{- $root := first . }}
{{- range include (last .) $root | splitList "\n---\n" }}
{{- if trim . }}
{{- $object := fromYaml . }}
{{- if $object.Error }}{{ fail $object.Error }}{{ end }}
{{- $patch := get $root.Values.patches (printf "%s/%s" $object.kind $object.metadata.name) }}
---
{{ if $patch }}{{ include "shardstream.merge" (list $object $patch) }}{{ toYaml $object }}{{ else }}{{ trim . }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes two maps, and merges the second into the first. values.yaml has the rules. */}}
{{- define "shardstream.merge" }}
{{- $object := first . }}
{{- range $key, $new := last . }}
  {{- $old := get $object $key }}
  {{- $byName := and (kindIs "slice" $old) (kindIs "slice" $new) (not (empty $new)) }}
  {{- if $byName }}
    {{- range concat $old $new }}{{ if not (and (kindIs "map" .) (hasKey . "name")) }}{{ $byName = false }}{{ end }}{{ end }}
  {{- end }}
  {{- if kindIs "invalid" $new }}
    {{- $_ := unset $object $key }}
  {{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
    {{- include "shardstream.merge" (list $old $new) }}
  {{- else if $byName }}
    {{- range $item := $new }}
      {{- $found := false }}
      {{- range $old }}
        {{- if eq .name $item.name }}{{ $found = true }}{{ include "shardstream.merge" (list . $item) }}{{ end }}
      {{- end }}
      {{- if not $found }}{{ $old = append $old $item }}{{ end }}
    {{- end }}
    {{- $_ := set $object $key $old }}
  {{- else }}
    {{- $_ := set $object $key $new }}
  {{- end }}
{{- end }}
{{- end }}
