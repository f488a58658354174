# `make generate ONLY=manifests` renders this file from deploy/helm/shardstream. Do not edit it.
# This policy allows brokers to reach each other on all ports, gateways, operators and the chart's
# jobs to reach the gRPC port, and everyone to reach the admin port, for Prometheus. It needs a
# network plugin that enforces it. Brokers require certificates with or without this policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shardstream-broker
  labels: &labels
    app.kubernetes.io/name: shardstream
    app.kubernetes.io/component: broker
spec:
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: *labels
      ports:
        - {port: grpc}
        - {port: raft}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: shardstream
              app.kubernetes.io/component: gateway
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: shardstream
              app.kubernetes.io/component: job
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: shardstream
              app.kubernetes.io/component: operator
      ports:
        - {port: grpc}
    - ports:
        - {port: admin}
