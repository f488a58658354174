package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// TestCerts follows docs/tls.md with one broker and one gateway, and makes an operator's mistakes.
func TestCerts(t *testing.T) {
	t.Chdir(t.TempDir())
	expect := func(args string, status int, want string) {
		t.Helper()
		if got, stdout, stderr := runCLI(t, "", strings.Fields(args)...); got != status || !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s: status %d: %s%s", args, got, stdout, stderr)
		}
	}
	expect("certs issue broker b", exitFailure, "certs init")
	expect("certs init", exitOK, "Created")
	expect("certs issue broker b --days 3", exitOK, "certs/b")
	expect("certs init", exitOK, "Nothing has changed")
	expect("certs issue gateway g --days 3 --host 127.0.0.1", exitOK, "127.0.0.1")
	expect("certs issue operator alice", exitOK, "operator")
	expect("certs issue operator b", exitFailure, "already has the role broker")
	expect("certs issue operator ../x", exitFailure, "want up to 64")
	expect("certs issue gateway x --host a:4567", exitFailure, "without a port")
	expect("certs renew --days 0", exitUsage, "--days")
	expect("certs renew nobody", exitFailure, "no certificate named nobody")
	expect("certs rotate use", exitFailure, `next step of the rotation is "add"`)
	expect("certs init --dir other", exitOK, "")
	expect("certs issue operator eve --dir other", exitOK, "")

	b := startCommand(t, strings.Fields("broker --certs certs/b --node-id b --bootstrap-expect 1 --http-listen= "+
		"--grpc-listen 127.0.0.1:0 --raft-listen :0 --gossip-listen :0")...)
	address := b.printed(`(?s)grpc: +(\S+).*ready`)
	g := startCommand(t, strings.Fields("gateway --certs certs/g --tls-cert certs/g/tls.crt --tls-key certs/g/tls.key "+
		"--listen 127.0.0.1:0 --http-listen 127.0.0.1:0 --brokers "+address)...)
	endpoint := g.printed(`(?s)endpoint: https://(\S+).*ready`)
	t.Setenv("SHARDSTREAM_BROKER", address)
	expect("cluster status", exitFailure, "name an operator's certificate with --certs")
	expect("cluster status --certs other/eve", exitFailure, `"b" is not signed by an authority in ca.crt`)
	expect("cluster status --certs certs/alice", exitFailure, "the certificate of broker b expires at")
	expect("cluster undrain b --certs certs/b", exitFailure, "role [operator]")
	expect("cluster undrain b --certs certs/alice", exitOK, "")
	b.printed(`certificate="operator alice".*undrain`)

	expect("certs renew", exitOK, "Copy")
	b.printed(`now in use`)
	g.printed(`(?s)now in use.*now in use`)
	expect("cluster status --certs certs/alice", exitOK, "tls:      require; the certificate of b expires first")
	roots := x509.NewCertPool()
	text, _ := os.ReadFile("certs/ca.crt")
	roots.AppendCertsFromPEM(text)
	conn, err := tls.Dial("tcp", endpoint, &tls.Config{RootCAs: roots, Time: func() time.Time { return time.Now().AddDate(0, 1, 0) }})
	must(t, err)
	defer conn.Close()
	_, metrics := statusOf(t, g.printed(`admin: +(\S+)`))
	for _, use := range []string{"api", "cluster"} {
		if want := fmt.Sprintf("{use=%q} %g", use, float64(conn.ConnectionState().PeerCertificates[0].NotAfter.Unix())); !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack the expiry %s", want)
		}
	}
}
