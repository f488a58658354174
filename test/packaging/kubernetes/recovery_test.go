//go:build linux

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// loseTwoVolumes follows "Two lost volumes" in docs/runbooks/recovery.md.
func (in *installation) loseTwoVolumes(t *testing.T) {
	run(t, "kubectl delete pvc data-shardstream-broker-0 data-shardstream-broker-1 --wait=false")
	killBroker(t, "shardstream-broker-0")
	killBroker(t, "shardstream-broker-1")
	run(t, "kubectl delete pod shardstream-broker-0 shardstream-broker-1 --grace-period=1")
	await(t, func() error {
		status, err := try(strings.Fields(operator + "cluster status")...)
		if strings.Count(status, "has an empty disk") < 2 || !strings.Contains(status, "cluster recover") {
			return fmt.Errorf("cluster status does not name two empty disks and the command: %v\n%s", err, status)
		}
		t.Log(status)
		return nil
	})
	t.Log(run(t, "kubectl exec deploy/shardstream-operator -- /shardstream cluster recover --accept-loss quorum,0"))
	in.awaitHealthy(t, 3)
}

// restore follows "Back up and restore on Kubernetes" in docs/operate/backup.md. The first backup runs under load. The writers
// pause from the second backup to the end of the restore, so the cluster must get every record back.
func (in *installation) restore(t *testing.T) {
	createSharedClaim(t, "backups")
	upgrade(t, "--set backup.enabled=true,backup.claim=backups,backup.schedule=@yearly")
	backUp(t, "backup-under-load")
	in.history.AwaitMore(t, 100)
	in.pause.Lock()
	defer in.pause.Unlock()
	name := backUp(t, "backup-now")

	run(t, "kubectl delete statefulset shardstream-broker --cascade=orphan")
	run(t, "kubectl delete pod -l app.kubernetes.io/component=broker --grace-period=1")
	run(t, "kubectl delete pvc -l app.kubernetes.io/component=broker")
	restoreWith := func(flag string) string {
		upgrade(t, "--set restore.enabled=true,restore.extraArgs={"+flag+"}")
		run(t, "kubectl rollout status statefulset/shardstream-broker --timeout=2m")
		out := run(t, "kubectl logs shardstream-broker-0 -c restore")
		t.Log(out)
		run(t, "kubectl delete statefulset shardstream-broker --cascade=foreground")
		return out
	}
	if names := strings.Fields(restoreWith("--list")); len(names) != 2 || names[1] != name {
		t.Fatalf("want two backups, the last of them %s: %v", name, names)
	}
	restoreWith("--backup=" + name)
	upgrade(t, "--set restore.enabled=false --wait")
	in.awaitHealthy(t, 3)
	backUp(t, "backup-of-restored-cluster")
}

// backUp runs the chart's CronJob once, and returns the name of the backup.
func backUp(t *testing.T, job string) string {
	t.Helper()
	run(t, "kubectl create job --from cronjob/shardstream-backup", job)
	_, err := try("kubectl", "wait", "--timeout=2m", "--for=condition=Complete", "job/"+job)
	out := run(t, "kubectl logs job/"+job)
	t.Log(out)
	must(t, err)
	name := regexp.MustCompile(`backup (\S+):`).FindStringSubmatch(out)
	if name == nil {
		t.Fatal("the job has not named its backup")
	}
	return name[1]
}

// createSharedClaim creates a claim for a directory that all nodes can mount, like a network file system.
func createSharedClaim(t *testing.T, name string) {
	t.Helper()
	path, file := filepath.Join(dir, "disks", name), filepath.Join(dir, name+".yaml")
	must(t, os.Mkdir(path, 0o755))
	must(t, os.WriteFile(file, fmt.Appendf(nil, `
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteMany]
  local: {path: %[2]q}
  nodeAffinity: {required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s}
spec: {accessModes: [ReadWriteMany], storageClassName: "", volumeName: %[1]s, resources: {requests: {storage: 1Gi}}}
`, name, path), 0o600))
	run(t, "kubectl create -f", file)
}
