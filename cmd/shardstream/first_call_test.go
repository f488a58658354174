package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"sync"
	"testing"

	"shardstream/gateway/access/credentials"
	"shardstream/test/harness/form"
)

func TestFirstCallNamesTheFix(t *testing.T) {
	form.LongOnly(t) // waits for the SDK's retries
	flags := withKeys(t, "keys: [{access-key: A, secret-key: s}, {access-key: OLD, secret-key: s, expires: 2020-01-01}]")
	n := startNode(t, append(flags, "--tls", "--auth-region", "us-east-1")...)
	address := strings.TrimPrefix(n.endpoint, "https://")
	plain := startNode(t).endpoint
	signWith(t, credentials.Key{AccessKey: "A", SecretKey: "s"})
	t.Setenv("AWS_CA_BUNDLE", n.printed(`trust: +(\S+)`))
	for _, c := range []struct{ name, endpoint, variable, value, want string }{
		{"no scheme", address, "", "", "--endpoint " + n.endpoint},
		{"no TLS", strings.Replace(plain, "http", "https", 1), "", "", "--endpoint " + plain},
		{"no CA", n.endpoint, "AWS_CA_BUNDLE", "", "set AWS_CA_BUNDLE"},
		{"absent CA", n.endpoint, "AWS_CA_BUNDLE", "absent", "PEM format"},
		{"empty CA", n.endpoint, "AWS_CA_BUNDLE", os.DevNull, "PEM format"},
		{"no key", n.endpoint, "AWS_ACCESS_KEY_ID", "", "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"},
		{"no secret", n.endpoint, "AWS_SECRET_ACCESS_KEY", "", "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"},
		{"unknown key", n.endpoint, "AWS_ACCESS_KEY_ID", "B", "must be one of this endpoint"},
		{"expired key", n.endpoint, "AWS_ACCESS_KEY_ID", "OLD", "new access key"},
		{"wrong secret", n.endpoint, "AWS_SECRET_ACCESS_KEY", "x", "check AWS_SECRET_ACCESS_KEY"},
		{"stray token", n.endpoint, "AWS_SESSION_TOKEN", "x", "only a temporary key has an AWS_SESSION_TOKEN"},
		{"wrong region", n.endpoint, "AWS_REGION", "eu-west-1", "--region"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.variable != "" {
				t.Setenv(c.variable, c.value)
			}
			var commands sync.WaitGroup
			for _, command := range []string{
				"stream create s", "stream list", "put s", "tail s", "search s", "queue list", "channel list", "mapping list",
				"mirror list", "consumers list", "access explain A s", "bench put",
			} {
				commands.Go(func() { expectError(t, command+" --endpoint "+c.endpoint, exitFailure, c.want) })
			}
			commands.Wait()
		})
	}
}

func TestBenchSignsIfTheEndpointRequiresIt(t *testing.T) {
	n := startNode(t, append(withKeys(t, "keys: [{access-key: A, secret-key: s}]"), "--transition-delay", "0s")...)
	signWith(t, credentials.Key{AccessKey: "A", SecretKey: "s"})
	bench := "bench get --records 10 --shards 1 --endpoint " + n.endpoint
	expectError(t, bench, exitOK, "")
	expectError(t, bench+" --sign=false", exitFailure, "add --sign")
}

func TestDevCertificateHasFurtherHosts(t *testing.T) {
	t.Parallel()
	dev := "dev --listen 127.0.0.1:0 --grpc-listen 127.0.0.1:0 --data-dir " + t.TempDir()
	expectError(t, dev+" --tls-host kinesis", exitUsage, "give --tls too")
	expectError(t, dev+" --tls --tls-host kinesis:4567", exitUsage, "want a DNS name")

	certificateOf := func(flags string, hosts ...string) string {
		d := startCommand(t, strings.Fields(dev+" --tls "+flags)...)
		certificate, err := os.ReadFile(d.printed(`trust: +(\S+)`))
		must(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(certificate)
		for _, host := range hosts {
			conn, err := tls.Dial("tcp", d.printed(`endpoint: https://(\S+)`), &tls.Config{RootCAs: roots, ServerName: host})
			must(t, err)
			conn.Close()
			if printed := d.printed(`hosts: .*`); !strings.Contains(printed, host) {
				t.Errorf("%q lacks %s", printed, host)
			}
		}
		d.stop()
		<-d.ended
		return string(certificate)
	}
	const more = "--tls-host kinesis --tls-host 192.0.2.7,*.test"
	certificateOf("", "localhost")
	replaced := certificateOf(more, "localhost", "kinesis", "192.0.2.7")
	if certificateOf(more) != replaced {
		t.Error("a restart with the same hosts has replaced the certificate")
	}
}
