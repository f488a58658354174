//go:build linux

package rehearsal

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

const (
	secret = "8fKq2mZx7TnB4vWc9LrYd3Hs"

	keysFile = `tenants:
  - name: shop
    streams: [shop-*, failures]
    quotas: {write-bytes-per-second: 1MiB}
  - name: ads
    streams: [ads-*]
    quotas: {write-bytes-per-second: 768KiB}
keys:
  - {access-key: ADMIN, secret-key: ` + secret + `}
  - {access-key: MIRROR, secret-key: ` + secret + `, tenant: shop}
  - {access-key: ADS, secret-key: ` + secret + `, tenant: ads}
`
	shopKey = `  - {access-key: %s, secret-key: ` + secret + `, tenant: shop, leases: ["*"], roles: [shop]}` + "\n"

	rolesFile = `roles:
  - arn: arn:aws:iam::000000000000:role/shop
    endpoint: %[1]s
    region: us-east-1
    access-key: ` + lake.AccessKey + `
    secret-key: ` + lake.SecretKey + `
    buckets: [lake]
    functions: [{name: plain, url: "http://%[2]s"}, {name: windows, url: "http://%[2]s"}]
  - arn: arn:aws:iam::000000000000:role/first-site
    region: us-east-1
    access-key: MIRROR
    secret-key: ` + secret + `
    kinesis: {endpoint: %[3]q, ca-file: %[4]q, streams: [shop-*]}
`
)

// createSecrets gives the proxy a CA of its own, as a public one would be.
func (s *deployment) createSecrets() {
	s.UseCerts()
	s.CAFile = s.Path("public/ca.crt")
	s.MustRun("keyring", "init", s.Path("keyring.yaml"))
	s.MustRun("certs", "init", "--dir", s.Path("public"))
	s.MustRun("certs", "issue", "gateway", "gateway", "--dir", s.Path("public"), "--host", s.links.Hosts[s.Gateway].Address)
	testkit.Must(s.t, s.WriteFile("proxy.pem", s.ReadFile("public/gateway/tls.crt")+s.ReadFile("public/gateway/tls.key")))
	testkit.Must(s.t, s.writeKeys("SHOP1"))
	roles := fmt.Sprintf(rolesFile, s.store.Endpoint(), s.functionAddress(), s.Endpoint(), s.CAFile)
	testkit.Must(s.t, s.WriteFile("roles.yaml", roles))
}

func (s *deployment) writeKeys(ofShop ...string) error {
	text := keysFile
	for _, id := range ofShop {
		text += fmt.Sprintf(shopKey, id)
	}
	return s.WriteFile("keys.yaml", text)
}

// distribute changes files, and waits until each running server that uses them has logged the reload.
func (s *deployment) distribute(ctx context.Context, file string, change func() error) error {
	reloads := func(p *proctest.Process) (n int) {
		for line := range strings.Lines(p.Output()) {
			if strings.Contains(line, "a changed file is now in use") && strings.Contains(line, s.Path(file)) {
				n++
			}
		}
		return n
	}
	before := make(map[*proctest.Process]int)
	for n, p := range s.running() {
		if strings.Contains(strings.Join(n.Flags, " "), s.Path(file)) {
			before[p] = reloads(p)
		}
	}
	if err := change(); err != nil {
		return err
	}
	return cluster.Poll(ctx, cluster.CommandPause, func(context.Context) error {
		for p, n := range before {
			if p.Running() && reloads(p) == n {
				return fmt.Errorf("%s has not reloaded %s", p.Cmd, file)
			}
		}
		return nil
	})
}

// accessKey is a credentials provider whose key ID can change while clients use it.
type accessKey struct{ id atomic.Pointer[string] }

func keyOf(id string) *accessKey {
	k := new(accessKey)
	k.id.Store(&id)
	return k
}

func (k *accessKey) Retrieve(context.Context) (aws.Credentials, error) {
	return aws.Credentials{AccessKeyID: *k.id.Load(), SecretAccessKey: secret}, nil
}

// https returns a client on a host that trusts the proxy. Like the SDK's own client, it prefers HTTP/2 and has no timeout.
func (s *deployment) https(from *network.Host) *http.Client {
	trust := proctest.Trusting(s.ReadFile("public/ca.crt"))
	return &http.Client{Transport: &http.Transport{DialContext: from.Dial, TLSClientConfig: trust, ForceAttemptHTTP2: true}}
}

// client returns an SDK client with the default retries.
func (s *deployment) client(endpoint string, from *network.Host, key *accessKey) *kinesis.Client {
	return kinesis.New(kinesis.Options{Region: "us-east-1", BaseEndpoint: &endpoint, Credentials: key, HTTPClient: s.https(from)})
}
