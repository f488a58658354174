//go:build linux

package kubernetes

import (
	"os"
	"strings"
	"testing"
)

// previousTree has the sources of the previous release. SHARDSTREAM_BEFORE names its program.
var previousTree = os.Getenv("SHARDSTREAM_BEFORE_TREE")

// usePreviousRelease replaces the installation with a new one, from the previous release's chart and image.
func (in *installation) usePreviousRelease(t *testing.T) {
	if previousTree == "" {
		t.Fatal("this scenario needs the commits of the releases: git fetch --unshallow")
	}
	in.uninstall(t)
	run(t, "kubectl delete pvc -l app.kubernetes.io/component=broker")
	in.install(t, previousTree+"/deploy/helm/shardstream")
}

// holdUpdate follows "Try a release first" in docs/operate/upgrades.md, and goes back once before it finishes.
func (in *installation) holdUpdate(t *testing.T) {
	shows := func(command, want string, times int) {
		t.Helper()
		if out := run(t, operator+command); strings.Count(out, want) != times {
			t.Fatalf("%s must show %q %d times:\n%s", command, want, times, out)
		}
	}
	roll := func(helm, tree string) {
		t.Helper()
		in.replaced(t, "broker,gateway", func() {
			run(t, helm)
			run(t, "kubectl rollout status statefulset/shardstream-broker")
			run(t, "kubectl rollout status deployment/shardstream-gateway")
			run(t, "kubectl rollout status deployment/shardstream-operator")
		})
		shows("cluster status", "  "+version(t, tree), 3)
		in.history.AwaitMore(t, 200)
	}
	const update = "helm upgrade shardstream " + chart + " " + small + " --set broker.holdUpgrade=true"
	roll(update, "../../..")
	shows("cluster upgrade status", "update: held", 1)
	roll("helm rollback shardstream", previousTree)
	roll(update, "../../..")
	shows("cluster upgrade finish --yes", "the update is finished", 1)
	in.awaitHealthy(t, 3)
	shows("cluster upgrade status", "update: none", 1)
}
