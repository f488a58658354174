# The pods need Secrets with certificates and access keys. docs/deploy/kubernetes.md has the steps. If your
# cluster runs without TLS, follow "Move a running cluster to TLS" in docs/deploy/tls.md instead.
#
# Set the name and tag of your image below. The other files come from the Helm chart: change them
# with kustomize's patches, or use the chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - broker.yaml
  - gateway.yaml
  - operator.yaml
  - networkpolicy.yaml
images:
  - name: shardstream
    newName: shardstream
    newTag: 2.1.0
