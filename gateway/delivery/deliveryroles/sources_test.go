package deliveryroles

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const sourceRoles = `roles:
  - {arn: "` + lake + `", region: eu-west-1, access-key: a, secret-key: hush, kinesis: {endpoint: "http://k", streams: [orders, team-*]}}
`

func TestMistakesInSources(t *testing.T) {
	for _, c := range [][3]string{
		{`endpoint: "http://k", `, "", "an endpoint must be"},
		{"http://k", "http://a:hush@k", "an endpoint must be"},
		{"streams", "leases-endpoint: dynamo, streams", "an endpoint must be"},
		{", streams: [orders, team-*]", "", "list the streams"},
		{"team-*", "stream/team", "not a stream's name"},
		{"access-key: a, secret-key: hush, ", "", "give either"},
		{"access-key: a, ", "", "give either"},
		{"access-key", "aws-credentials: true, access-key", "give either"},
		{"streams", "ca-file: /no/such/file, streams", "ca-file: open /no/such/file"},
		{"streams", "ca-file: sources_test.go, streams", "no certificate in PEM"},
	} {
		_, err := Parse(t.Context(), []byte(strings.Replace(sourceRoles, c[0], c[1], 1)), "")
		if err == nil || !strings.Contains(err.Error(), c[2]) || strings.Contains(err.Error(), "hush") {
			t.Errorf("with %q: got %v, want %q", c[1], err, c[2])
		}
	}
}

func TestRequestsOnlyChooseSources_M9(t *testing.T) {
	s, err := Parse(t.Context(), []byte(sourceRoles+strings.Replace(role, lake, billing, 1)), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][3]string{
		{lake, "orders", ""},
		{lake, "arn:aws:kinesis:eu-west-1:111122223333:stream/team-a", ""},
		{lake, "arn:aws:kinesis:us-east-1:111122223333:stream/orders", "region us-east-1, but the role has the region eu-west-1"},
		{lake, "arn:aws:kinesis:eu-west-1:111122223333:stream/secrets", "may not mirror the stream secrets"},
		{lake, "team-*", "must be a stream's name"},
		{lake, "http://elsewhere/orders", "must be a stream's name"},
		{billing, "orders", "has no sources"},
		{lake + "2", "orders", "does not know the role"},
	} {
		if _, err := s.Source(c[0], c[1]); (err == nil) != (c[2] == "") || err != nil && !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%s: got %v, want %q", c[1], err, c[2])
		}
	}
	if _, err := s.roles[lake].Bucket("lake", ""); err == nil {
		t.Error("a role with only sources has a bucket")
	}
}

func TestSourceWithItsOwnAuthority(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"ShardIterator":"reached"}`))
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for member, want := range map[string]string{"": "unknown issuer", "ca-file: " + file + ", ": "not that of DescribeStreamSummary"} {
		s, err := Parse(t.Context(), []byte(strings.NewReplacer("http://k", server.URL, "streams", member+"streams").Replace(sourceRoles)), "")
		if err != nil {
			t.Fatal(err)
		}
		from, _ := s.Source(lake, "orders")
		if _, err := from.Describe(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with %q: got %v, want %q", member, err, want)
		}
	}
}
