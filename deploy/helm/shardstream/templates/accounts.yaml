{{- include "shardstream.patched" (list . "shardstream.accounts") }}
{{- define "shardstream.accounts" }}
{{- range $role := list "broker" "gateway" "backup" }}
{{- $values := get $.Values $role }}
{{- if and $values.serviceAccount $values.serviceAccountAnnotations }}
  {{- fail (printf "set either %s.serviceAccount or %s.serviceAccountAnnotations: the chart does not change your own account" $role $role) }}
{{- end }}
{{- $name := include "shardstream.account" (list $ $role) }}
{{- if and $name (not $values.serviceAccount) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: shardstream, app.kubernetes.io/component: {{ $role }}}
  {{- with $values.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
{{- end }}

{{/*
Takes the root and a role, and returns the name of the role's service account, or nothing for the
namespace's default. Gateways that get a token never use the default, because others may give it rights.
*/}}
{{- define "shardstream.account" }}
{{- $root := first . }}
{{- $role := last . }}
{{- $values := get $root.Values $role }}
{{- if $values.serviceAccount }}
  {{- $values.serviceAccount }}
{{- else if or $values.serviceAccountAnnotations (and (eq $role "gateway") $root.Values.auth.kubernetesAudience) }}
  {{- print "shardstream-" $role }}
{{- end }}
{{- end }}

{{/*
Takes an account's name, and returns fields of a pod's spec. Kubernetes copies each field to the other. If
Helm set only the first, it could not remove the name later, and pods would wait for a deleted account.
*/}}
{{- define "shardstream.useAccount" -}}
serviceAccountName: {{ quote . }}
serviceAccount: {{ quote . }}
{{- end }}

{{/*
Takes the values of a role, and returns an annotation for its pods. A cloud reads the account's
annotations only when it admits a pod, so a change must replace the pods.
*/}}
{{- define "shardstream.accountChecksum" }}
        {{- with .serviceAccountAnnotations }}
        checksum/service-account: {{ toJson . | sha256sum | quote }}
        {{- end }}
{{- end }}
