#!/bin/bash
# Starts the control plane in the test's namespaces, with its files in the current directory.
# Machines have addresses in 10.90.0.0/24, pods in 10.91.NODE.0/24, and Services in 10.96.0.0/16.
set -eu
mount -t proc proc /proc
ip link set lo up
ip link add br0 address 02:00:00:00:00:09 type bridge
ip address add 10.90.0.1/24 dev br0
ip link set br0 up
ip route add 10.96.0.0/16 dev br0
for n in 1 2 3; do ip route add 10.91.$n.0/24 via 10.90.0.1$n; done
printf 'nameserver 10.90.0.1\nsearch cluster.local\noptions ndots:5\n' >resolv.conf
mount --bind resolv.conf /etc/resolv.conf
# Running nodes see the file systems that the test mounts below this directory.
mkdir mounts
mount --bind --make-shared mounts mounts

openssl genrsa -out accounts.key 2048
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt \
	-subj /CN=kubernetes -addext subjectAltName=IP:10.90.0.1,IP:10.96.0.1,DNS:kubernetes.default.svc
echo admin,admin,admin,system:masters >tokens
install -m 600 /dev/stdin kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://10.90.0.1:6443", certificate-authority: $PWD/api.crt}}]
users: [{name: admin, user: {token: admin}}]
contexts: [{name: test, context: {cluster: test, user: admin, namespace: shardstream}}]
current-context: test
END
cat >Corefile <<END
cluster.local {
  bind 10.90.0.1
  kubernetes {
    kubeconfig $PWD/kubeconfig test
    ttl 30
  }
  cache 30
}
END
# The zeros keep the proxy from changing the kernel's settings.
cat >proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clusterCIDR: 10.91.0.0/16
clientConnection: {kubeconfig: $PWD/kubeconfig}
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END

start() { "$@" >"$1.log" 2>&1 & }
# Newer versions of Kubernetes turn these on by default.
gates=--feature-gates=MaxUnavailableStatefulSet=true,PodTopologyLabelsAdmission=true
start etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379
start kube-apiserver $gates --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.90.0.1 --service-cluster-ip-range=10.96.0.0/16 \
	--tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens --authorization-mode=RBAC \
	--service-account-issuer=https://kubernetes.default.svc.cluster.local \
	--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
	--kubelet-preferred-address-types=InternalIP
until kubectl get --raw /readyz; do
	kill -0 $! # the API server must still run
	sleep 1
done
start kube-controller-manager $gates --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --flex-volume-plugin-dir=plugins \
	--service-account-private-key-file=accounts.key --root-ca-file=api.crt --node-monitor-grace-period=25s
start kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
start coredns -conf Corefile
# With its own proxy, the test reaches Services whichever node is down. The proxy needs the name of any node.
start kube-proxy --config=proxy.yaml --hostname-override=node1

kubectl create namespace shardstream
kubectl label namespace shardstream pod-security.kubernetes.io/enforce=restricted
{
	echo '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer,
  metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'
	for disk in node{1,2,3}-{a..p}; do
		mkdir -p disks/$disk
		cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $disk}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {path: $PWD/disks/$disk}
  nodeAffinity: {required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [${disk%-*}]}]]}}
END
	done
} | sed '1i ---' | kubectl create -f -
