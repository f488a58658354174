{{- define "shardstream.jobLabels" -}}
{app.kubernetes.io/name: shardstream, app.kubernetes.io/component: job}
{{- end }}

{{/* Takes a dict with "name", and with "hook" if the object is a hook. Helm creates lower weights first. */}}
{{- define "shardstream.jobMetadata" -}}
metadata:
  name: {{ .name }}
  labels: {{ include "shardstream.jobLabels" . }}
  {{- if .hook }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-weight: {{ .weight | default 0 | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
  {{- end }}
{{- end }}

{{/* Takes a dict with "root", "name", "hook" and "rules", and returns a service account with those rights. */}}
{{- define "shardstream.jobAccount" -}}
apiVersion: v1
kind: ServiceAccount
{{ include "shardstream.jobMetadata" (pick . "name" "hook") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "shardstream.jobMetadata" (pick . "name" "hook") }}
rules: {{ .rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "shardstream.jobMetadata" (pick . "name" "hook") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name }}}
subjects:
  - {kind: ServiceAccount, name: {{ .name }}, namespace: {{ quote .root.Release.Namespace }}}
{{- end }}

{{/*
Takes a dict with "root", "args" and optionally "account", "identity", "env", "envFrom", "role" and "claim", and
returns the spec of a pod that runs one command. The pod gets the certificate of "role", and mounts
"claim" at /backups. "identity" is a service account like "account", but without a token for Kubernetes.
*/}}
{{- define "shardstream.jobPod" -}}
restartPolicy: Never
{{- with include "shardstream.placement" (list .root .root.Values.gateway) | fromYaml }}
{{ toYaml . }}
{{- end }}
{{- if .account }}
serviceAccountName: {{ .account }}
{{- else }}
{{- with .identity }}
{{ include "shardstream.useAccount" . }}
{{- end }}
automountServiceAccountToken: false
{{- end }}
enableServiceLinks: false
securityContext:
  {{- include "shardstream.user" .root | nindent 2 }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
containers:
  - name: job
    {{- include "shardstream.image" .root | nindent 4 }}
    args: {{ toJson .args }}
    {{- with .env }}
    env: {{ toJson . }}
    {{- end }}
    {{- with .envFrom }}
    envFrom: [secretRef: {name: {{ quote . }}}]
    {{- end }}
    resources:
      requests: {cpu: 10m, memory: 64Mi}
      limits: {memory: 512Mi}
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    volumeMounts:
      - {name: tmp, mountPath: /tmp}
      {{- if .claim }}
      - {name: backups, mountPath: /backups}
      {{- end }}
      {{- with .role }}
      - {name: certs, mountPath: /etc/shardstream/{{ . }}, readOnly: true}
      {{- end }}
volumes:
  # In memory, because a job may put keys there.
  - name: tmp
    emptyDir: {medium: Memory, sizeLimit: 8Mi}
  {{- with .claim }}
  - name: backups
    persistentVolumeClaim: {claimName: {{ quote . }}}
  {{- end }}
  {{- if .role }}
  # Optional, so that a missing certificate does not block the upgrade that repairs it.
  - name: certs
    secret: {secretName: {{ get .root.Values.secrets .role }}, defaultMode: 0440, optional: true}
  {{- end }}
{{- end }}
