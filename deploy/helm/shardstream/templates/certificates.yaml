{{- include "shardstream.patched" (list . "shardstream.certificates") }}
{{- define "shardstream.certificates" }}
{{- if eq .Values.tls.issuer "cert-manager" }}
# With these objects, cert-manager creates and renews the certificates that the pods mount.
# docs/deploy/kubernetes.md#other-ways-to-install has the steps.
#
# Each cluster needs its own CA. Do not use a shared ClusterIssuer: anyone who can get a
# certificate from the issuer can join the cluster.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: shardstream-self-signed
spec:
  selfSigned: {}
---
# No pod mounts this Secret.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-authority
spec:
  secretName: {{ .Values.secrets.authority }}
  issuerRef: {name: shardstream-self-signed}
  commonName: Shardstream authority
  isCA: true
  duration: 87600h # 10 years
  # Keep the key at a renewal. With a new key, renewed and other pods would refuse each other.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: shardstream
spec:
  ca: {secretName: {{ .Values.secrets.authority }}}
---
# By default, a certificate lasts 90 days, and cert-manager renews it 30 days before its end.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-broker
spec:
  secretName: {{ .Values.secrets.broker }}
  issuerRef: {name: shardstream}
  commonName: broker
  subject: {organizationalUnits: [shardstream-broker]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-gateway
spec:
  secretName: {{ .Values.secrets.gateway }}
  issuerRef: {name: shardstream}
  commonName: gateway
  subject: {organizationalUnits: [shardstream-gateway]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth, server auth]
  # The names by which clients reach the gateways. The second name is SERVICE.NAMESPACE.svc, and
  # localhost is for "kubectl port-forward".
  {{- $names := list }}
  {{- $addresses := list }}
  {{- range include "shardstream.hosts" . | splitList "," }}
  {{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
  {{- end }}
  dnsNames:
    {{- toYaml $names | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-operator
spec:
  secretName: {{ .Values.secrets.operator }}
  issuerRef: {name: shardstream}
  commonName: operator
  subject: {organizationalUnits: [shardstream-operator]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth]
{{- if .Values.backup.enabled }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-backup
spec:
  secretName: {{ .Values.secrets.backup }}
  issuerRef: {name: shardstream}
  commonName: backup
  subject: {organizationalUnits: [shardstream-backup]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth]
{{- end }}
{{- end }}
{{- end }}
