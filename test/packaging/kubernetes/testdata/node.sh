#!/bin/bash
# Runs node number $1 as the first process of its own namespaces: containerd, the kubelet and the
# proxy. The current directory is that of control.sh. $CGROUPS lists the test's cgroups.
set -eu
n=$1 node=$PWD/node$1
if [ $# = 1 ]; then
	mount -t proc proc /proc
	for parent in $CGROUPS; do
		for dir in "$parent" "$parent/node$n"; do
			mkdir -p "$dir"
			if [ -e "$dir/cpuset.cpus" ]; then cp "$dir"/../cpuset.{cpus,mems} "$dir"; fi
		done
		# A real reboot removes the cgroups of the pods. The kubelet would wait for each of them, and register too late.
		find "$parent/node$n" -mindepth 1 -type d -delete
		echo $$ >"$parent/node$n/cgroup.procs"
	done
	exec unshare --cgroup "$0" "$n" inside
fi

hostname "node$n"
mount --make-rshared /
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for controllers in $(cut -d: -f2 /proc/self/cgroup); do
	dir=/sys/fs/cgroup/${controllers#name=}
	mkdir "$dir"
	mount -t cgroup -o "${controllers/#name=/none,name=}" cgroup "$dir"
done
mount -t tmpfs tmpfs /run
mkdir -p "$node"/{lib,log,cni}
mount --bind "$node/lib" /var/lib
mount --bind "$node/log" /var/log
# The kubelet would change these settings of the whole machine. It sees files instead.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
	cat /proc/sys/$setting >"/run/${setting##*/}"
	mount --bind "/run/${setting##*/}" /proc/sys/$setting
done

read -r # the test sends a line when it has added eth0
ip link set lo up
ip address add "10.90.0.1$n/24" dev eth0
ip link set eth0 up
ip route add default via 10.90.0.1
for other in 1 2 3; do
	[ $other = "$n" ] || ip route add 10.91.$other.0/24 via 10.90.0.1$other
done
echo 1 >/proc/sys/net/ipv4/ip_forward # of this network namespace

cat >"$node/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.91.$n.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
cat >"$node/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "docker.io/library/pause:dev"
  restrict_oom_score_adj = true
  cni = {bin_dir = "/usr/lib/cni", conf_dir = "$node/cni"}
END
cat >"$node/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
failCgroupV1: false
failSwapOn: false
makeIPTablesUtilChains: false
volumePluginDir: /var/lib/plugins
clusterDNS: [10.90.0.1]
clusterDomain: cluster.local
resolvConf: ""
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
# Changed Secrets reach the pods in this time. The default is a minute.
syncFrequency: 10s
END

containerd --config "$node/containerd.toml" >>"$node/containerd.log" 2>&1 &
until ctr version >/dev/null; do kill -0 $!; done # ctr waits for the socket
for image in *.tar; do ctr --namespace k8s.io images import "$image"; done
kube-proxy --config=proxy.yaml >>"$node/kube-proxy.log" 2>&1 &
kubelet --config="$node/kubelet.yaml" --kubeconfig=kubeconfig --node-ip="10.90.0.1$n" \
	--node-labels="topology.kubernetes.io/zone=zone$n" >>"$node/kubelet.log" 2>&1 &
wait
