package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/cmd/internal/deployment"
	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
)

const initThree = "cluster init 10.0.0.1 10.0.0.2 10.0.0.3"

// generatedFiles returns the files in ./cluster by path, and checks that they are private.
func generatedFiles(t *testing.T) map[string]string {
	t.Helper()
	files := make(map[string]string)
	must(t, filepath.Walk("cluster", func(path string, info fs.FileInfo, err error) error {
		must(t, err)
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		content, _ := os.ReadFile(path)
		files[strings.TrimPrefix(path, "cluster/")] = string(content)
		return nil
	}))
	return files
}

func bundledFiles(t *testing.T, node string) map[string][]byte {
	t.Helper()
	b, err := deployment.ReadBundle(strings.NewReader(generatedFiles(t)["bundles/"+node+".tar.gz"]))
	must(t, err)
	return b.Files
}

func expectInFile[T string | []byte](t *testing.T, content T, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(string(content), want) {
			t.Errorf("want %q in:\n%s", want, content)
		}
	}
}

func TestInitWritesNothingForBadHosts(t *testing.T) {
	t.Chdir(t.TempDir())
	for last, want := range map[string]string{
		"":                 "at least three hosts",
		"A.":               "listed twice",
		"c:7070":           "without a user or a port",
		"root@c":           "without a user or a port",
		"10.0.0.256":       "want a DNS name",
		"10.0.0.1-3":       "want a DNS name",
		"10.0.0.0/24":      "want a DNS name",
		"10.0.0.l":         "mistyped IPv4",
		"10.O.0.1":         "mistyped IPv4",
		"c,d":              "separate argument",
		"localhost":        "can't reach",
		"localhost=rack":   "no zones",
		"127.0.0.1":        "cluster init localhost",
		"0.0.0.0":          "can't reach",
		"fe80::1%eth0":     "can't reach",
		"c=":               "want a zone",
		"c=rack":           "host a has no zone",
		"c --tls-host h:1": "--tls-host",
		"c --remove d":     "no such machine",
	} {
		expectError(t, "cluster init a b "+last, exitUsage, want)
		if entries, _ := os.ReadDir("."); len(entries) > 0 {
			t.Fatalf("%s: wrote %v", last, entries)
		}
	}
}

func TestInitAddsAndRemovesMachines(t *testing.T) {
	t.Chdir(t.TempDir())
	expectJSON(t, initThree, `"created":true`)
	first := bundledFiles(t, "10.0.0.1")
	expectInFile(t, first["broker.yaml"], "bootstrap-expect: 3", "zone: 10.0.0.1")
	expectInFile(t, first["gateway.yaml"], "audit-log:", "zone: 10.0.0.1", "delivery-roles:")

	long := strings.Repeat("x", 60) + ".example.org"
	expectJSON(t, initThree+" fd00::4 "+long, `"created":false`)
	if !reflect.DeepEqual(first, bundledFiles(t, "10.0.0.1")) {
		t.Error("adding a machine has changed another machine's files")
	}
	if config := string(bundledFiles(t, "fd00--4")["broker.yaml"]); strings.Contains(config, "bootstrap") {
		t.Errorf("an added machine could form a cluster:\n%s", config)
	}

	expectCLI(t, "cluster init --remove 10.0.0.1 --tls-host kinesis.example.org", exitOK,
		"ssh 10.0.0.1 sudo systemctl disable --now shardstream-gateway", "ssh 10.0.0.1 sudo rm -rf /etc/shardstream", "haproxy.cfg has changed")
	expectCLI(t, "certs list --dir cluster/certs", exitOK, `gateway-10.0.0.2 .*kinesis.example.org`)
	files := generatedFiles(t)
	for path, content := range files {
		if strings.Contains(path+content, "10.0.0.1") {
			t.Errorf("%s names the removed machine", path)
		}
	}
	expectInFile(t, files["haproxy.cfg"], "verifyhost gateway.shardstream.internal\n", "server fd00--4 [fd00::4]:4567 tcp-ut 10s\n")
	expectInFile(t, bundledFiles(t, "10.0.0.2")["broker.yaml"], "[fd00::4]:7072")
	expectError(t, "cluster init --remove 10.0.0.2,10.0.0.3", exitUsage, "add the replacement first")
}

func TestInitDoesNotMergeTwoClusters(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, initThree, exitOK)
	before := generatedFiles(t)
	const others = "cluster init 10.1.0.1 10.1.0.2 10.1.0.3.example.org"
	expectError(t, others, exitUsage, "name another directory with --dir")
	if !maps.Equal(before, generatedFiles(t)) {
		t.Error("the refused command has changed a file")
	}
	expectCLI(t, others+" 10.0.0.1", exitOK, "bundles/10.1.0.2.tar.gz")
}

func TestRehearsalAndProductionStayApart(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, initThree, exitOK)
	before := generatedFiles(t)
	expectError(t, "cluster init localhost", exitUsage, "its own --dir")
	expectError(t, "cluster init localhost --remove 10.0.0.1,10.0.0.2,10.0.0.3", exitUsage, "its own --dir")
	expectError(t, "playground --dir cluster", exitUsage, "is not a rehearsal")
	if !maps.Equal(before, generatedFiles(t)) {
		t.Error("a refused command has changed the production directory")
	}

	expectJSON(t, "cluster init localhost --dir trial", `"profile":"trial"`)
	expectError(t, initThree+" --dir trial", exitUsage, "its own --dir")
	expectError(t, initThree+" --dir trial --remove localhost", exitUsage, "its own --dir")
	expectCLI(t, "cluster init --dir trial", exitOK, "playground --dir trial")
	if _, err := os.Stat("trial/bundles"); err == nil {
		t.Error("the rehearsal has bundles")
	}
}

func TestRehearsalHasTheDirectoriesThatTheManualUses(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, "cluster init localhost", exitOK)
	expectCLI(t, "keyring init cluster/files/gateway/keyring.yaml", exitOK)
}

func TestInitReplacesNoSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, initThree, exitOK)
	before := generatedFiles(t)
	for _, name := range []string{"cluster.json", "keys.yaml", "roles.yaml", "settings.yaml", "certs", "certs/broker-10.0.0.1/tls.key"} {
		must(t, os.Rename("cluster/"+name, "lost"))
		expectError(t, initThree, exitFailure, name)
		must(t, os.Rename("lost", "cluster/"+name))
	}
	for _, name := range []string{"bundles", "aws-config", "haproxy.cfg"} {
		must(t, os.RemoveAll("cluster/"+name))
	}
	expectCLI(t, initThree, exitOK)
	if !maps.Equal(before, generatedFiles(t)) {
		t.Error("a second run has changed a file")
	}

	writeFile(t, "cluster/keys.yaml", "keys: []\n")
	expectCLI(t, "cluster init", exitOK)
	if strings.Contains(string(bundledFiles(t, "10.0.0.1")["keys/keys.yaml"])+generatedFiles(t)["aws-config"], "secret") {
		t.Error("the revoked key is back")
	}

	ca, err := authority.Open("cluster/certs")
	must(t, err)
	must(t, ca.Issue(authority.Holder{Name: "broker-10.0.0.1", Role: mtls.Broker, Expiry: time.Now().Add(-time.Hour)}))
	expectCLI(t, "cluster init", exitFailure, "certs renew.*--dir cluster/certs")
	for _, step := range []string{"renew", "rotate add", "rotate use", "rotate retire --yes"} {
		expectCLI(t, "certs --dir cluster/certs "+step, exitOK, "shardstream cluster init --dir cluster")
		expectCLI(t, "cluster init", exitOK)
		expectInFile(t, bundledFiles(t, "10.0.0.1")["broker/tls.crt"], generatedFiles(t)["certs/broker-10.0.0.1/tls.crt"])
	}
}

func TestInitChecksTheOperatorsFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, initThree, exitOK)
	before := generatedFiles(t)
	for _, c := range []struct{ name, text, want string }{
		{"settings.yaml", "gateway:\n  failed-batch-status: 200", "line 2: remove gateway.failed-batch-status: "},
		{"settings.yaml", "broker:\n  colour: blue", "line 2: unknown key broker.colour"},
		{"settings.yaml", "gateway: {request-timeout: soon}", "gateway.request-timeout"},
		{"settings.yaml", "broker: {bootstrap-expect: 1}", "remove bootstrap-expect"},
		{"settings.yaml", "acknowledge: two", "unknown section"},
		{"settings.yaml", "", "empty"},
		{"keys.yaml", "keys: [{access-key: a}]", "keys.yaml"},
		{"roles.yaml", "roles: [", "roles.yaml"},
	} {
		writeFile(t, "cluster/"+c.name, c.text)
		expectError(t, "cluster init 10.0.0.4", exitFailure, c.want)
		writeFile(t, "cluster/"+c.name, before[c.name])
	}
	if !maps.Equal(before, generatedFiles(t)) {
		t.Error("a failed run has changed a file")
	}
	writeFile(t, "cluster/settings.yaml", "\ufeffbroker:\r\n  account-id: 012345670123\r\n  log-format: json\r\n")
	expectCLI(t, "cluster init", exitOK)
	expectInFile(t, bundledFiles(t, "10.0.0.3")["broker.yaml"], "account-id: 012345670123\n", "log-format: json")
}

func TestConcurrentInitsLoseNoMachine(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, initThree, exitOK)
	var runs sync.WaitGroup
	for i := range 3 {
		runs.Go(func() {
			line := "cluster init 10.0.0.1"
			for j := range 9 {
				line += fmt.Sprintf(" 10.1.%d.%d", i, j+1)
			}
			expectCLI(t, line, exitOK)
		})
	}
	runs.Wait()
	if n := strings.Count(generatedFiles(t)["haproxy.cfg"], ":4567"); n != 30 {
		t.Errorf("%d machines, want 30", n)
	}
}

func TestInitRefusesKeysThatHaveLostARestriction(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCLI(t, initThree, exitOK)
	writeFile(t, "cluster/keys.yaml", writerKey+"    streams: [orders]\n")
	expectCLI(t, "cluster init", exitOK)
	writeFile(t, "cluster/keys.yaml", writerKey)
	expectCLI(t, "cluster init", exitFailure, "has lost a restriction .streams of W")
	writeFile(t, "cluster/keys.yaml", writerKey+"...\n")
	expectCLI(t, "cluster init", exitOK)
}

func TestInitRunsTheStartupChecks(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SHARDSTREAM_DISK_HIGH_WATER", "1") // the operator's variables do not reach the servers
	expectCLI(t, initThree, exitOK, "account-id or data-dir")
	expectCLI(t, "keyring init cluster/files/gateway/keyring.yaml", exitOK)
	audit := filepath.Join(t.TempDir(), "audit.log")
	before := generatedFiles(t)
	for _, c := range []struct{ name, text, warning string }{
		{"settings.yaml", "gateway: {kms-keyring: /etc/shardstream/files/gateway/keyring.yaml, audit-log: " + audit + "}", ""},
		{"settings.yaml", "gateway: {tls-cert: /etc/shardstream/by-hand.crt}", "/etc/shardstream/by-hand.crt"},
		{"settings.yaml", "gateway: {delivery-endpoint: 'http://127.0.0.1:1'}", "--delivery-roles can't be used"},
		{"settings.yaml", "gateway: {max-in-flight: 1KiB}", "cannot hold a body"},
		{"settings.yaml", "broker: {data-dir: data, shutdown-timeout: 1m}", "want an absolute path"},
		{"roles.yaml", "roles: [{arm: x}]", "arm"},
		{"files/broker/environment", "export SHARDSTREAM_DISK_HIGH_WATER='120'\r\n", "--disk-high-water 120"},
	} {
		writeFile(t, "cluster/"+c.name, c.text)
		status, _, stderr := runCLI(t, "", "cluster", "init")
		if _, warning, warns := strings.Cut(stderr, "warning: "); status != exitOK || warns != (c.warning != "") || !strings.Contains(warning, c.warning) {
			t.Errorf("%s: status %d, want the warning %q in: %s", c.text, status, c.warning, stderr)
		}
		writeFile(t, "cluster/"+c.name, before[c.name])
	}
	if _, err := os.Stat(audit); err == nil {
		t.Error("the check has created the audit log")
	}
}
