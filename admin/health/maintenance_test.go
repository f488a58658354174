package health_test

import (
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
)

func TestReturnWaitsForDeduplication(t *testing.T) {
	v := healthtest.ThreeNodes(1)
	for _, restoring := range []bool{true, false} {
		v.Nodes["node-3"].Status.Restoring = restoring
		if left := health.ReturnLeft(v, "node-3"); (left != "") != restoring {
			t.Errorf("restoring is %v, and the return waits for %q", restoring, left)
		}
	}
}
