{{- include "shardstream.patched" (list . "shardstream.gateway") }}
{{- define "shardstream.gateway" }}
# The gateways, which serve the Kinesis API. They are stateless; run as many as the load needs.
#
# Clients in the Kubernetes cluster use https://shardstream.NAMESPACE.svc:4567. They need the
# CA's ca.crt, and an access key from the Secret {{ .Values.secrets.keys }}.
apiVersion: v1
kind: Service
metadata:
  name: shardstream
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
  {{- with .Values.gateway.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.gateway.service.type }}
  {{- with .Values.gateway.service.trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector: *labels
  ports:
    - {name: kinesis, port: 4567, targetPort: kinesis}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shardstream-gateway
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
spec:
  maxUnavailable: 1
  # A gateway that is not ready serves no clients, so it may always be evicted.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shardstream-gateway
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: gateway
spec:
  {{- if not (kindIs "invalid" .Values.gateway.replicas) }}
  replicas: {{ .Values.gateway.replicas }}
  {{- end }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7083"
        prometheus.io/path: /metrics
        {{- include "shardstream.accountChecksum" .Values.gateway }}
    spec:
      # The time for preStop, --shutdown-delay (5 s) and --shutdown-timeout, and a margin.
      terminationGracePeriodSeconds: 45
      {{- include "shardstream.placement" (list . .Values.gateway) }}
      {{- with include "shardstream.account" (list . "gateway") }}
      {{- include "shardstream.useAccount" . | nindent 6 }}
      {{- end }}
      {{- if .Values.auth.kubernetesAudience }}
      # With this token, a gateway reads the issuer's public keys. By default, every service account may do that.
      automountServiceAccountToken: true
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      enableServiceLinks: false # see broker.yaml
      securityContext:
        {{- include "shardstream.user" . | nindent 8 }}
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if eq (.Values.gateway.spreadZones | default "preferred") "required" }}
          whenUnsatisfiable: DoNotSchedule
          # A rollout ends with even zones, and the nodes of a failed zone do not block new pods.
          matchLabelKeys: [pod-template-hash]
          nodeTaintsPolicy: Honor
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels: *labels
      containers:
        - name: gateway
          {{- include "shardstream.image" . | nindent 10 }}
          args:
            - gateway
            - --brokers=shardstream-broker:7070
            - --certs=/etc/shardstream/gateway
            - --tls-cert=/etc/shardstream/gateway/tls.crt
            - --tls-key=/etc/shardstream/gateway/tls.key
            - --auth=sigv4
            - --credentials=/etc/shardstream/keys/keys.yaml
            {{- with .Values.auth.kubernetesAudience }}
            - {{ print "--kubernetes-audience=" . | quote }}
            {{- end }}
            - --audit-log=-
            - --max-in-flight=268435456
            - --shutdown-timeout=30s
            - --log-format=json
            {{- if .Values.channels.secret }}
            - --delivery-roles=/etc/shardstream/channels/roles.yaml
            {{- end }}
            {{- if .Values.channels.schemas }}
            - --schemas=/etc/shardstream/schemas
            {{- end }}
            {{- range $name, $url := .Values.functions }}
            - {{ printf "--function=%s=%s" $name $url | quote }}
            {{- end }}
            {{- range .Values.gateway.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            # A gateway reads records from the replica in its zone. broker.yaml explains the label.
            - name: SHARDSTREAM_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: GOMEMLIMIT
              value: {{ include "shardstream.goMemory" .Values.gateway.memory }}
          ports:
            - {name: kinesis, containerPort: 4567}
            - {name: admin, containerPort: 7083}
          lifecycle:
            # The nodes send new connections until they know that the pod is no longer part of
            # the Service. So wait before the signal.
            preStop:
              sleep: {seconds: 5}
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A gateway is ready if it has the cluster's metadata and can reach a broker.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: {{ quote .Values.gateway.cpu }}, memory: {{ .Values.gateway.memory }}}
            limits: {memory: {{ .Values.gateway.memory }}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Do not use subPath. Kubernetes would not update the files when a Secret changes.
          volumeMounts:
            - {name: certs, mountPath: /etc/shardstream/gateway, readOnly: true}
            - {name: keys, mountPath: /etc/shardstream/keys, readOnly: true}
            {{- if .Values.channels.secret }}
            - {name: channels, mountPath: /etc/shardstream/channels, readOnly: true}
            {{- end }}
            {{- if .Values.channels.schemas }}
            - {name: schemas, mountPath: /etc/shardstream/schemas/default, readOnly: true}
            {{- end }}
      volumes:
        - name: certs
          secret: {secretName: {{ .Values.secrets.gateway }}, defaultMode: 0440}
        - name: keys
          secret: {secretName: {{ .Values.secrets.keys }}, defaultMode: 0440}
        {{- with .Values.channels.secret }}
        - name: channels
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.channels.schemas }}
        - name: schemas
          configMap: {name: {{ quote . }}}
        {{- end }}
{{- end }}
