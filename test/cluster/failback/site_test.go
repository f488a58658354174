package failback

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/site"
)

const adminKey = "admin"

// securedSite is a cluster with its own CA, access keys, keyring and audit stream.
type securedSite struct {
	*site.Site
	t    *testing.T
	name string
}

// The page asks for a secret of your own in place of its sample.
const sampleSecret, mirrorSecret = "7e2a...", "the-secret-of-the-mirror"

// newSite prepares a site, and does not start it.
func newSite(t *testing.T, name string, brokers int) *securedSite {
	s := &securedSite{t: t, name: name}
	s.Site = site.New(t, program, site.Key{ID: adminKey, Secret: s.secret()})
	s.AddFounders(cluster.Names(brokers)...)
	s.Gateway = s.Add(cluster.Gateway, name+"-gateway")
	s.GatewayFlags = []string{"--audit-log", "stream:audit", "--queues-on-provisioned"} // with the default delays, as on the page
	s.UseCerts()
	s.ServeTLS()
	s.UseKeyring("--alias", "alias/shop")
	keys := strings.Replace(currentPage.codeBlocks(t, "Connect the sites", "yaml")[0], sampleSecret, mirrorSecret, 1)
	s.RequireKeys(keys + fmt.Sprintf("  - {access-key: %s, secret-key: %s}\n", adminKey, s.secret()))
	return s
}

func (s *securedSite) secret() string { return "the-secret-of-" + s.name }

// rolesFile returns the page's delivery roles file, with which the other site reads this one.
func (s *securedSite) rolesFile() string {
	example := currentPage.codeBlocks(s.t, "Connect the sites", "yaml")[1]
	const caFile = "/etc/shardstream/files/gateway/site-a.crt"
	return strings.NewReplacer("https://site-a.example.org:4567", s.Endpoint(), caFile, s.CAFile, "site-a", s.name, sampleSecret, mirrorSecret).Replace(example)
}

// kill ends all processes of the site at once, and returns the nodes that were running.
func (s *securedSite) kill() []*cluster.Node {
	running := slices.DeleteFunc(s.Nodes(), func(n *cluster.Node) bool { return !n.Running() })
	s.KillNodes(running...)
	return running
}

// object is a JSON object.
type object = map[string]any

func (s *securedSite) callKinesis(op string, in object, out any) error {
	return s.API().Kinesis(s.t.Context(), op, in, out)
}

func (s *securedSite) callDynamoDB(op string, in object, out any) error {
	return s.API().DynamoDB(s.t.Context(), op, in, out)
}

func (s *securedSite) getConsole(path string, out any) error {
	return s.API().Console(s.t.Context(), http.MethodGet, path, nil, out)
}
