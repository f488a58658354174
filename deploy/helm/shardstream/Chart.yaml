apiVersion: v2
name: shardstream
description: A clustered, durable broker that speaks the API of Amazon Kinesis Data Streams
type: application
version: 2.1.0
appVersion: 2.1.0
# The gateways' preStop hook "sleep" needs Kubernetes 1.30.
kubeVersion: ">=1.30.0-0"
keywords: [kinesis, streaming]
