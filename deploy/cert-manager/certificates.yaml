# `make generate ONLY=manifests` renders this file from deploy/helm/shardstream. Do not edit it.
# No pod mounts this Secret.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-authority
spec:
  secretName: shardstream-authority
  issuerRef: {name: shardstream-self-signed}
  commonName: Shardstream authority
  isCA: true
  duration: 87600h # 10 years
  # Keep the key at a renewal. With a new key, renewed and other pods would refuse each other.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
---
# By default, a certificate lasts 90 days, and cert-manager renews it 30 days before its end.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-broker
spec:
  secretName: shardstream-broker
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
  secretName: shardstream-gateway
  issuerRef: {name: shardstream}
  commonName: gateway
  subject: {organizationalUnits: [shardstream-gateway]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth, server auth]
  # The names by which clients reach the gateways. The second name is SERVICE.NAMESPACE.svc, and
  # localhost is for "kubectl port-forward".
  dnsNames:
    - shardstream
    - shardstream.shardstream.svc
    - shardstream.shardstream.svc.cluster.local
    - localhost
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shardstream-operator
spec:
  secretName: shardstream-operator
  issuerRef: {name: shardstream}
  commonName: operator
  subject: {organizationalUnits: [shardstream-operator]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth]
---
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
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: shardstream
spec:
  ca: {secretName: shardstream-authority}
