//go:build linux

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"shardstream/test/faults/chaos/powerfs"
)

// slowBroker is in the middle of a rollout, so another broker needs it both before and after its own restart.
const slowBroker = "shardstream-broker-1"

// useFaultyDisk moves slowBroker to a new volume on in.faultyDisk. The mount ends with the test's namespaces.
func (in *installation) useFaultyDisk(t *testing.T) {
	mountPoint, backing := filepath.Join(dir, "mounts", "faulty"), filepath.Join(dir, "disks", "faulty")
	must(t, os.Mkdir(mountPoint, 0o755))
	must(t, os.Mkdir(backing, 0o755))
	var err error
	in.faultyDisk, err = powerfs.New(mountPoint, backing)
	must(t, err)

	// claimRef reserves the volume for the broker's next claim.
	manifest := filepath.Join(t.TempDir(), "volume.yaml")
	must(t, os.WriteFile(manifest, fmt.Appendf(nil, `
apiVersion: v1
kind: PersistentVolume
metadata: {name: faulty}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  claimRef: {namespace: shardstream, name: data-%s}
  local: {path: %q}
  nodeAffinity: {required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]]}}
`, slowBroker, mountPoint, pods(t, "broker")[1].Spec.NodeName), 0o600))
	run(t, "kubectl create -f", manifest)
	in.loseVolume(t)
	run(t, "kubectl wait --for=jsonpath={.status.phase}=Bound pv/faulty")
}

// updateWithSlowBroker replaces all broker pods while one broker's disk stays slow.
func (in *installation) updateWithSlowBroker(t *testing.T) {
	in.replaced(t, "broker", func() {
		in.faultyDisk.Slow(300 * time.Millisecond)
		defer in.faultyDisk.Heal()
		awaitAvoided(t, slowBroker)

		started := time.Now()
		run(t, "kubectl rollout restart statefulset/shardstream-broker")
		// A preStop hook gives up after 5 minutes at the earliest, so each restart check must pass.
		run(t, "kubectl rollout status --timeout=5m statefulset/shardstream-broker")
		t.Log("the rollout took", time.Since(started).Round(time.Second))
		awaitAvoided(t, slowBroker)
	})
}

// awaitAvoided waits until the cluster avoids a broker because it is slow.
func awaitAvoided(t *testing.T, broker string) {
	t.Helper()
	await(t, func() error {
		out, err := try(strings.Fields(operator + "cluster status")...) // a warning makes the command fail
		// A disk that is slow, but not avoided, has a similar note.
		if !strings.Contains(out, "broker "+broker+" is slow: it") {
			return fmt.Errorf("the cluster does not avoid %s (%v):\n%s", broker, err, out)
		}
		return nil
	})
}
