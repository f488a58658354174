package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
	"shardstream/test/harness/proctest"
)

// inEmptyDir changes to an empty directory. It returns a function that runs a command and checks its result.
func inEmptyDir(t *testing.T) func(args string, status int, want string) {
	t.Chdir(t.TempDir())
	return func(args string, status int, want string) {
		t.Helper()
		expectCLI(t, args, status, regexp.QuoteMeta(want))
	}
}

// A link stands for a file system that ignores case, as macOS has by default.
func TestCertsWithNamesThatDifferInCase(t *testing.T) {
	expect := inEmptyDir(t)
	expect("certs init", exitOK, "")
	expect("certs issue broker b", exitOK, "")
	_ = os.Symlink("b", "certs/B") // fails if the file system ignores case
	expect("certs issue operator B", exitFailure, "has the directory of b")
	expect("certs renew b", exitOK, "broker")
}

func TestCertsFindTheCAOfClusterInit(t *testing.T) {
	expect := inEmptyDir(t)
	expect(initThree, exitOK, "")
	expect("certs issue backup backup", exitOK, "cluster/certs/backup")
	expect("certs renew cluster/certs/backup", exitOK, "cluster init --dir cluster")
	expect("certs rotate add", exitOK, "'shardstream certs rotate use --dir cluster/certs'")
	expect("certs list --dir ./certs", exitFailure, "name the directory of the cluster's CA")

	// With a second CA, a command could renew or revoke the certificates of the wrong cluster.
	expect("certs init", exitOK, "")
	expect("certs renew", exitUsage, "choose one with --dir")
	expect("certs rotate add", exitUsage, "choose one with --dir")
	expect("certs issue broker b --dir certs", exitOK, "\ncerts/b ")
}

// Without --dir, the suggested commands would change the certificates in ./cluster.
func TestCertsAdviceNamesItsCA(t *testing.T) {
	expect := inEmptyDir(t)
	expect("certs init --dir prod/certs", exitOK, "certs issue ROLE NAME --dir prod/certs")
	expect("certs renew nobody --dir prod/certs", exitFailure, "'shardstream certs list --dir prod/certs'")
	ca, err := authority.Open("prod/certs")
	must(t, err)
	must(t, ca.Issue(authority.Holder{Name: "alice", Role: mtls.Operator, Expiry: time.Now().Add(-time.Hour)}))
	expect("certs list --dir prod/certs", exitOK, "'shardstream certs renew alice --dir prod/certs'")
	expect("cluster status --certs prod/certs/alice", exitFailure, "'shardstream certs renew --dir prod/certs'")
}

// TestCerts follows docs/deploy/tls.md with one broker and one gateway, and makes an operator's mistakes.
func TestCerts(t *testing.T) {
	expect := inEmptyDir(t)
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
	startCommand(t, "gateway", "--listen", "127.0.0.1:0", "--http-listen=", "--brokers", address).printed(`this gateway needs --certs`)
	t.Setenv("SHARDSTREAM_BROKER", address)
	expect("cluster status", exitFailure, "name an operator's certificate with --certs")
	expect("cluster status --certs other/eve", exitFailure, `"b" is not signed by a CA in ca.crt`)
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
		if want := fmt.Sprintf("{use=%q} %g",
			use, float64(conn.ConnectionState().PeerCertificates[0].NotAfter.Unix())); !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack the expiry %s", want)
		}
	}
}

func TestUnusableCertificateFilesAreReported(t *testing.T) {
	expect := inEmptyDir(t)
	for _, args := range []string{"init", "issue broker b", "issue gateway g api", "issue operator alice"} {
		expect("certs "+args, exitOK, "")
	}
	b := startCommand(t, strings.Fields("broker --certs certs/b --node-id b --bootstrap-expect 1 --http-listen= "+
		"--journal-budget 8388608 --disk-reserve 1 --grpc-listen 127.0.0.1:0 --raft-listen 127.0.0.1:0 --gossip-listen 127.0.0.1:0")...)
	address := b.printed(`(?s)grpc: +(\S+).*ready`)
	g := startCommand(t, strings.Fields("gateway --certs certs/g --tls-cert certs/api/tls.crt --tls-key certs/api/tls.key "+
		"--listen 127.0.0.1:0 --http-listen 127.0.0.1:0 --brokers "+address)...)
	metricsURL := g.printed(`admin: +(\S+)`)
	await := func(wantStatus int, finding, sample string) {
		t.Helper()
		proctest.Eventually(t, func() error {
			status, stdout, _ := runCLI(t, "", "cluster", "status", "--certs", "certs/alice", "--broker", address)
			_, metrics := statusOf(t, metricsURL)
			if status != wantStatus || !strings.Contains(stdout, finding) || !strings.Contains(metrics, "certificate_files_faulty"+sample) {
				return fmt.Errorf("want %q and %s, got status %d: %s", finding, sample, status, stdout)
			}
			return nil
		})
	}
	for _, c := range []struct{ file, finding, gatewaySample string }{
		{"certs/b/tls.key", "--certs have failed to load at broker b", `{use="cluster"} 0`},
		{"certs/b/" + mtls.GossipFile, "gossip keys have failed to load at broker b", `{use="cluster"} 0`},
		{"certs/g/ca.crt", "--certs have failed to load at gateway", `{use="cluster"} 1`},
		{"certs/api/tls.crt", "--tls-key have failed to load at gateway", `{use="api"} 1`},
	} {
		valid, err := os.ReadFile(c.file)
		must(t, err)
		writeFile(t, c.file, "oops")
		await(exitFailure, c.finding, c.gatewaySample)
		writeFile(t, c.file, string(valid))
		await(exitOK, "", `{use="api"} 0`)
	}
}

// TestInterruptedRotation puts a folder back to its state before each step. The next step would lock
// its holder out.
func TestInterruptedRotation(t *testing.T) {
	expect := inEmptyDir(t)
	expect("certs init", exitOK, "")
	expect("certs issue broker a b", exitOK, "")
	for _, steps := range [][2]string{{"add", "use"}, {"use", "retire"}, {"retire", "add"}} {
		must(t, os.CopyFS("before", os.DirFS("certs/b")))
		expect("certs rotate --yes "+steps[0], exitOK, "")
		must(t, errors.Join(os.RemoveAll("certs/b"), os.Rename("before", "certs/b")))
		expect("certs list", exitFailure, "rotate "+steps[0]+"' again")
		expect("certs rotate --yes "+steps[1], exitFailure, "rotate "+steps[0]+"' again")
		expect("certs rotate --yes "+steps[0], exitOK, "")
	}
}

func TestConcurrentCertsCommands(t *testing.T) {
	expect := inEmptyDir(t)
	var running sync.WaitGroup
	for range 8 {
		running.Go(func() {
			expect("certs init", exitOK, "")
			expect("certs issue operator a b c", exitOK, "")
			expect("certs rotate add", exitOK, "")
		})
	}
	running.Wait()
	expect("certs rotate use", exitOK, "")
}

// TestRenewalInPlace renews a folder that belongs to another user. That user must keep access, and
// must not get another role by replacing the certificate.
func TestRenewalInPlace(t *testing.T) {
	expect := inEmptyDir(t)
	expect("certs init", exitOK, "")
	expect("certs issue gateway g", exitOK, "")
	const path = "certs/g/tls.crt"
	owner := cmp.Or(os.Getuid(), 65534) // only root can give a file away
	must(t, errors.Join(os.Chown(path, owner, -1), os.Chmod(path, 0o640)))
	expect("certs renew", exitOK, "")
	info, err := os.Stat(path)
	must(t, err)
	if got := int(info.Sys().(*syscall.Stat_t).Uid); got != owner || info.Mode() != 0o640 {
		t.Errorf("the new certificate has owner %d and mode %v", got, info.Mode())
	}
	expect("certs init --dir other", exitOK, "")
	expect("certs issue broker g --dir other", exitOK, "")
	must(t, os.Rename("other/g/tls.crt", path))
	expect("certs renew", exitFailure, "not from this CA")
	expect("certs issue gateway g", exitOK, "")
	expect("certs issue broker b", exitOK, "")
	must(t, os.Rename("certs/b/tls.crt", path))
	expect("certs renew", exitFailure, "belongs to b")
	expect("certs issue gateway g", exitOK, "")
}

func TestRotationAfterTheAuthorityHasExpired(t *testing.T) {
	expect := inEmptyDir(t)
	synctest.Test(t, func(*testing.T) { // in the year 2000
		a, err := authority.Init("certs")
		must(t, err)
		must(t, a.Issue(authority.Holder{Name: "b", Role: mtls.Broker, Expiry: time.Now()}))
	})
	expect("certs renew", exitFailure, "certs rotate")
	expect("certs rotate add", exitOK, "")
	expect("certs rotate use", exitOK, "certs renew b")
	expect("certs renew b", exitOK, "")
	expect("certs rotate retire --yes", exitOK, "")
	_, err := mtls.Open(mtls.Config{Dir: "certs/b", Roles: mtls.Roles})
	must(t, err)
}
