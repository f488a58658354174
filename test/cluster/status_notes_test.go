package cluster

import (
	"strings"
	"testing"
)

func TestStatusNotesAMissingGatewayAndItsExpiringCertificate(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	a.run(t, "issue", "broker", "node-1")
	a.run(t, "issue", "gateway", "edge", "--days", "59")
	c := startUnchecked(t, "--certs", a.copy(t, "node-1"))
	c.awaitFinding(t, "no gateway is connected", "start a gateway")
	c.awaitHealthy(t)

	gateway := c.addGateway("--certs", a.copy(t, "edge"))
	gateway.StartAndWait(t)
	c.awaitNoFinding(t, "no gateway")
	renew := c.advised(t, "expires within 60 days", "certs renew")
	c.awaitHealthy(t)
	a.run(t, renew[1:]...)
	a.copy(t, "edge")
	c.awaitNoFinding(t, "certificate")

	gateway.Kill(t)
	c.awaitFinding(t, "no gateway is connected", "start a gateway")
}

func TestRemovalAndStatusNameAGatewayThatStillRuns(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	a.run(t, "issue", "broker", "brokers")
	a.run(t, "issue", "gateway", "gateway-node-4")
	a.run(t, "issue", "operator", "alice")
	c := startClusterOf(t, 4, []string{"--certs", a.copy(t, "brokers")}, "--certs", a.copy(t, "gateway-node-4"))
	operator := a.copy(t, "alice")
	c.awaitNoFinding(t, "no gateway")

	const what, do = "still serves clients", "disable --now shardstream-gateway"
	c.operate(t, "drain", "node-4", "--wait", "--certs", operator)
	if out := c.operate(t, "remove", "node-4", "--yes", "--certs", operator); !strings.Contains(out, what) || !strings.Contains(out, do) {
		t.Errorf("cluster remove says: %s", out)
	}
	c.awaitFinding(t, what, do)
	c.gateway.Kill(t)
	c.awaitNoFinding(t, what)
}
