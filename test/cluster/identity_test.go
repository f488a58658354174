package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"shardstream/test/harness/idp"
	"shardstream/test/harness/proctest"
)

// identities writes a credentials file with the key of the tests' clients and the role writer, which may
// put to one stream. It replaces the file at once, as Kubernetes does.
func identities(t *testing.T, path string, issuer *idp.Issuer, roles ...string) {
	text := fmt.Sprintf("keys: [{access-key: dev, secret-key: s}, {access-key: writer, secret-key: s, actions: [PutRecord], streams: [%s]}]\n"+
		"issuers: [{url: %q, audience: shardstream}]\nidentities:\n", stream, issuer.URL)
	for _, role := range roles {
		text += fmt.Sprintf("  - {role: %s, issuer: %q, subjects: ['system:serviceaccount:shop:*'], actions: [PutRecord], streams: [%s]}\n", role, issuer.URL, stream)
	}
	must(t, os.WriteFile(path+"~", []byte(text), 0o600))
	must(t, os.Rename(path+"~", path))
}

type webToken string

func (w webToken) GetIdentityToken() ([]byte, error) { return []byte(w), nil }

// assumeWriter returns temporary credentials that are never renewed.
func assumeWriter(t *testing.T, endpoint string, issuer *idp.Issuer) aws.CredentialsProvider {
	t.Helper()
	client := sts.New(sts.Options{Region: "us-east-1", BaseEndpoint: &endpoint})
	token := webToken(issuer.Token("system:serviceaccount:shop:orders"))
	got, err := stscreds.NewWebIdentityRoleProvider(client, "arn:aws:iam::000000000000:role/writer", token).Retrieve(t.Context())
	must(t, err)
	return credentials.StaticCredentialsProvider{Value: got}
}

// TestTemporaryCredentials follows one session through another gateway, a restart of everything while the
// issuer is down, a restore and a rotation of the authority. Then the operator removes its role.
func TestTemporaryCredentials(t *testing.T) {
	t.Parallel()
	issuer, file, a := idp.Start(t), filepath.Join(t.TempDir(), "keys.yaml"), newAuthority(t)
	identities(t, file, issuer, "writer")
	a.run(t, "issue", "broker", "node-1")
	a.run(t, "issue", "gateway", "gateway", "second")
	a.run(t, "issue", "backup", "backup")
	flags := append([]string{"--auth", "sigv4", "--credentials", file}, patientGateway...)
	c := startClusterOf(t, 1, []string{"--certs", a.copy(t, "node-1")}, append(flags, "--certs", a.copy(t, "gateway"))...)
	second, other := c.startGateway(t, "second", program, append(flags, "--certs", a.copy(t, "second"))...)
	node := c.Brokers[0]
	c.createStream(t, stream, 1)

	expect := func(when string, key aws.CredentialsProvider, want string) {
		t.Helper()
		for _, endpoint := range []string{c.endpoint, other} {
			proctest.Eventually(t, func() error {
				_, err := c.client().PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), Data: []byte("x")},
					func(o *kinesis.Options) { o.BaseEndpoint, o.Credentials = &endpoint, key })
				if got := fmt.Sprint(err); want == "<nil>" && strings.Contains(got, "UnrecognizedClient") {
					t.Fatalf("%s: %s", when, got) // no SDK would retry
				} else if !strings.Contains(got, want) {
					return fmt.Errorf("%s: %s, want %s", when, got, want)
				}
				return nil
			})
		}
	}
	first := assumeWriter(t, c.endpoint, issuer)
	expect("at first", first, "<nil>")

	issuer.Down.Store(true)
	for _, p := range []*process{node, c.gateway, second} {
		p.Kill(t)
	}
	c.gateway.Start(t)
	second.Start(t)
	expect("before a broker runs", first, "ServiceUnavailable")
	node.StartAndWait(t)
	expect("after a restart", first, "<nil>")
	issuer.Down.Store(false)

	backup, data := t.TempDir(), node.Dir
	run := func(args ...string) {
		if _, errs, code := proctest.Command(program, nil, args...); code != 0 {
			t.Fatal(errs)
		}
	}
	run("backup", backup, "--broker", node.GRPC, "--certs", a.copy(t, "backup"))
	node.Kill(t)
	must(t, os.RemoveAll(data))
	run("restore", backup, "--nodes", node.Name, "--node-id", node.Name, "--data-dir", data)
	node.StartAndWait(t)
	expect("after a restore", first, "<nil>")

	rotate := func(step string) {
		a.run(t, "rotate", step, "--yes")
		for _, p := range []*process{node, c.gateway, second} {
			a.install(t, p)
		}
	}
	rotate("add")
	rotate("use")
	expect("during a rotation", first, "<nil>")
	next := assumeWriter(t, other, issuer)
	rotate("retire")
	expect("after a rotation", first, "UnrecognizedClient")
	expect("from during a rotation", next, "<nil>")

	identities(t, file, issuer)
	expect("without the role", next, "UnrecognizedClient")
}
