package site

import (
	"net/http"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// Call these methods after adding the nodes, and before starting them.

// RequireKeys writes the credentials file keys.yaml, and makes the gateways verify signatures.
func (s *Site) RequireKeys(text string) {
	s.t.Helper()
	testkit.Must(s.t, s.WriteFile("keys.yaml", text))
	s.GatewayFlags = append(s.GatewayFlags, "--auth", "sigv4", "--credentials", s.Path("keys.yaml"))
}

// UseRoles writes the delivery roles file roles.yaml for the gateways.
func (s *Site) UseRoles(text string) {
	s.t.Helper()
	testkit.Must(s.t, s.WriteFile("roles.yaml", text))
	s.GatewayFlags = append(s.GatewayFlags, "--delivery-roles", s.Path("roles.yaml"))
}

// UseKeyring creates keyring.yaml for the gateways. The flags are those of `keyring init`.
func (s *Site) UseKeyring(flags ...string) {
	s.t.Helper()
	s.MustRun(append([]string{"keyring", "init", s.Path("keyring.yaml")}, flags...)...)
	s.GatewayFlags = append(s.GatewayFlags, "--kms-keyring", s.Path("keyring.yaml"))
}

// UseCerts turns on mTLS for brokers, gateways and commands. It creates a CA in the directory certs, and the certificates
// certs/broker, certs/gateway, certs/operator and certs/backup.
func (s *Site) UseCerts() {
	s.t.Helper()
	dir := s.Path("certs")
	s.MustRun("certs", "init", "--dir", dir)
	s.MustRun("certs", "issue", "gateway", "gateway", "--dir", dir, "--host", "127.0.0.1")
	for _, role := range []string{"broker", "operator", "backup"} {
		s.MustRun("certs", "issue", role, role, "--dir", dir)
	}
	for _, n := range s.Nodes() {
		if n.Role == cluster.Broker || n.Role == cluster.Gateway {
			n.Flags = append(n.Flags, "--certs", s.Path("certs", string(n.Role)))
		}
	}
	s.OperatorEnv = append(s.OperatorEnv, "SHARDSTREAM_CERTS="+s.Path("certs", "operator"))
}

// ServeTLS makes the gateways serve HTTPS with their certificate from UseCerts, and makes clients and commands trust it.
func (s *Site) ServeTLS() {
	s.t.Helper()
	s.CAFile = s.Path("certs", "ca.crt")
	s.OperatorEnv = append(s.OperatorEnv, "AWS_CA_BUNDLE="+s.CAFile)
	s.GatewayFlags = append(s.GatewayFlags, "--tls-cert", s.Path("certs/gateway/tls.crt"), "--tls-key", s.Path("certs/gateway/tls.key"))
	for _, n := range s.Nodes() {
		n.ReadyURL = "https://" + n.API + "/_shardstream/readyz"
	}
	s.HTTP.Transport.(*http.Transport).TLSClientConfig = proctest.Trusting(s.ReadFile("certs/ca.crt"))
}
