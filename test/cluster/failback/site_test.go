package failback

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/internal/mtls"
	"shardstream/test/harness/certs"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

const adminKey = "admin"

// site is a cluster with its own CA, access keys, keyring and audit stream.
type site struct {
	*cluster.Cluster
	t             *testing.T
	name          string
	gateway       *cluster.Node
	operatorCerts string
	k             *kinesis.Client
}

// The page asks for a secret of your own in place of its sample.
const sampleSecret, mirrorSecret = "7e2a...", "the-secret-of-the-mirror"

// newSite prepares a site, and does not start it.
func newSite(t *testing.T, name string, brokers int) *site {
	const year = 365 * 24 * time.Hour
	ca := certs.New(t)
	s := &site{Cluster: cluster.New(t, program), t: t, name: name, operatorCerts: ca.Folder("operator", mtls.Operator, year)}
	s.Env = proctest.ClientEnv(adminKey, s.secret())
	s.BrokerFlags = slices.Concat(cluster.SmallDisk, []string{"--certs", ca.Folder("broker", mtls.Broker, year)})
	s.AddFounders(cluster.Names(brokers)...)

	keyring := filepath.Join(s.Dir, "keyring")
	_, err := s.Run(t.Context(), "keyring", "init", keyring, "--alias", "alias/shop")
	must(t, err)
	keys := currentPage.codeBlocks(t, "Connect the sites", "yaml")[0] + fmt.Sprintf("  - {access-key: %s, secret-key: %s}\n", adminKey, s.secret())
	keys = strings.Replace(keys, sampleSecret, mirrorSecret, 1)
	dir := ca.Folder("gateway", mtls.Gateway, year)
	s.gateway = s.Add(cluster.Gateway, name+"-gateway", "--certs", dir, "--tls-cert", dir+"/tls.crt", "--tls-key", dir+"/tls.key",
		"--auth", "sigv4", "--credentials", writeFile(t, keys), "--kms-keyring", keyring, "--audit-log", "stream:audit", "--queues-on-provisioned")
	s.gateway.ReadyURL = s.endpoint() + "/_shardstream/readyz"

	pem, err := os.ReadFile(s.caFile())
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	s.HTTP = &http.Client{Timeout: proctest.MaxWait, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 64}}
	s.k = proctest.Client(s.endpoint(), s.HTTP, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(adminKey, s.secret(), "")
	})
	return s
}

func writeFile(t *testing.T, content string) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (s *site) endpoint() string { return "https://" + s.gateway.API }
func (s *site) caFile() string   { return filepath.Join(s.operatorCerts, "ca.crt") }
func (s *site) secret() string   { return "the-secret-of-" + s.name }

// rolesFile returns the page's delivery roles file, with which the other site reads this one.
func (s *site) rolesFile() string {
	example := currentPage.codeBlocks(s.t, "Connect the sites", "yaml")[1]
	const caFile = "/etc/shardstream/files/gateway/site-a.crt"
	return strings.NewReplacer("https://site-a.example.org:4567", s.endpoint(), caFile, s.caFile(), "site-a", s.name, sampleSecret, mirrorSecret).Replace(example)
}

// profile returns the site's part of the operator's AWS config file.
func (s *site) profile() string {
	return fmt.Sprintf(`[profile %s]
region = us-east-1
aws_access_key_id = %s
aws_secret_access_key = %s
ca_bundle = %s
services = %[1]s

[services %[1]s]
kinesis =
  endpoint_url = %[5]s
shardstream =
  broker = %s
  certs = %s

`, s.name, adminKey, s.secret(), s.caFile(), s.endpoint(), s.Addresses(), s.operatorCerts)
}

// kill ends all processes of the site at once, and returns the nodes that were running.
func (s *site) kill() []*cluster.Node {
	running := slices.DeleteFunc(s.Nodes(), func(n *cluster.Node) bool { return !n.Running() })
	for _, n := range running {
		n.End()
	}
	return running
}

// object is a JSON object.
type object = map[string]any

func (s *site) api() proctest.API {
	return proctest.API{Endpoint: s.endpoint(), AccessKey: adminKey, SecretKey: s.secret(), HTTP: s.HTTP}
}

func (s *site) callKinesis(op string, in object, out any) error {
	return s.api().Kinesis(s.t.Context(), op, in, out)
}

func (s *site) callDynamoDB(op string, in object, out any) error {
	return s.api().DynamoDB(s.t.Context(), op, in, out)
}

func (s *site) getConsole(path string, out any) error {
	return s.api().Console(s.t.Context(), http.MethodGet, path, nil, out)
}
