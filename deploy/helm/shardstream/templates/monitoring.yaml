{{- include "shardstream.patched" (list . "shardstream.monitoring") }}
{{- define "shardstream.monitoring" }}
{{- $m := .Values.monitoring }}
{{- $labels := dict "app.kubernetes.io/name" "shardstream" }}
{{- if $m.serviceMonitor.enabled }}
# The admin port has its own Service, because the gateways' Service may be public.
apiVersion: v1
kind: Service
metadata:
  name: shardstream-gateway-admin
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
spec:
  clusterIP: None
  selector: *labels
  ports:
    - {name: admin, port: 7083, targetPort: admin}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: shardstream
  labels: {{ merge (dict) $m.serviceMonitor.labels $labels | toJson }}
spec:
  selector:
    matchLabels: {{ toJson $labels }}
  endpoints:
    - port: admin
      interval: {{ $m.serviceMonitor.interval }}
      relabelings:
        # The alerts need these jobs.
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_component]
          targetLabel: job
          replacement: {{ $m.jobPrefix }}-$1
        # A broker keeps its name at a restart, but not its address.
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
{{- if $m.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: shardstream
  labels: {{ merge (dict) $m.prometheusRule.labels $labels | toJson }}
spec:
  {{- regexReplaceAll "(job=~?\")shardstream-" (.Files.Get "files/rules.yaml") (printf "${1}%s-" $m.jobPrefix) | trim | nindent 2 }}
  {{- if .Values.backup.enabled }}
    # The brokers export nothing about backups until a job has reached them.
    - name: shardstream-backup-job
      rules:
        - alert: ShardstreamBackupTooOld
          expr: absent(shardstream_backup_age_seconds{job="{{ $m.jobPrefix }}-broker"})
          for: {{ .Values.backup.alertAfter }}
          labels: {severity: ticket}
          annotations:
            summary: Backups are enabled, but no job has reported one to the cluster.
            runbook_url: docs/runbooks/alerts.md#shardstreambackuptooold
  {{- end }}
{{- end }}
{{- if $m.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shardstream-dashboard
  labels: {{ merge (dict) $m.dashboard.labels $labels | toJson }}
data:
  shardstream.json: {{ .Files.Get "files/dashboard.json" | required "the chart has no files/dashboard.json" | toJson }}
{{- end }}
{{- end }}
