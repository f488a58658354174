package cluster

import "testing"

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
