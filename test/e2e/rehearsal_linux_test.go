package e2e

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

func startRehearsal(t *testing.T, flags ...string) *proctest.Process {
	cmd := exec.Command(program, append([]string{"playground", "--dir", "cluster"}, flags...)...)
	p := proctest.Start(t, "playground", filepath.Join(t.TempDir(), "log"), cmd)
	proctest.Eventually(t, func() error {
		if p.Running() && !strings.Contains(p.Output(), "Ctrl-C") {
			return errors.New("the playground is starting")
		}
		return nil
	})
	if !p.Running() {
		t.Fatal(p.Output())
	}
	return p
}

// pasteUntilItWorks is for a command that must wait for a failover, or for a server to read a changed file.
func pasteUntilItWorks(t *testing.T, line string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if stdout, stderr, status := proctest.Command(program, nil, strings.Fields(line)...); status != 0 {
			return errors.New(line + ": " + stdout + stderr)
		}
		return nil
	})
}

// TestRehearsalOfASecuredCluster needs its own network, because the generated profile has the default ports.
func TestRehearsalOfASecuredCluster(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	t.Chdir(t.TempDir())
	paste(t, "shardstream cluster init localhost", 0, "shardstream playground --dir ./cluster\n")
	paste(t, `sed -i 's/# account-id/account-id/; s/^broker:$/&\n  acknowledge: two/' cluster/settings.yaml`, 0, "")
	p := startRehearsal(t)
	profile, err := filepath.Abs("cluster/aws-config")
	must(t, err)
	must(t, lacks(p.Output(), "export AWS_CONFIG_FILE="+profile, "cluster status --watch --profile cluster\n"))
	t.Setenv("AWS_CONFIG_FILE", profile)

	paste(t, "echo hello | shardstream put greetings --create 4 --profile cluster", 0, "")
	pasteUntilItWorks(t, "cluster status --profile cluster")
	paste(t, "shardstream cluster status --json --profile cluster || true", 0, `"acknowledge": ?"two"`)
	paste(t, "shardstream cluster members --profile cluster", 0, "(?s)node-1.*node-2.*node-3")
	paste(t, "shardstream stream create orders --json --profile cluster", 0, ":123456789012:stream/orders")

	const withoutProfile = "AWS_CA_BUNDLE=cluster/certs/ca.crt shardstream stream list --endpoint https://localhost:4567"
	paste(t, withoutProfile, 1, "UnrecognizedClient")
	paste(t, "shardstream stream list --endpoint http://localhost:4567", 1, "(?i)https")
	paste(t, "shardstream cluster members --broker 127.0.0.1:7110", 1, "--certs")

	created := paste(t, "shardstream access create-key alice --preset admin --credentials cluster/keys.yaml", 0, "AWS_SECRET_ACCESS_KEY=")
	_, secret, _ := strings.Cut(created, "AWS_SECRET_ACCESS_KEY=")
	t.Setenv("AWS_ACCESS_KEY_ID", "alice")
	t.Setenv("AWS_SECRET_ACCESS_KEY", strings.Fields(secret)[0])
	t.Setenv("AWS_CA_BUNDLE", "cluster/certs/ca.crt")
	pasteUntilItWorks(t, "stream list --endpoint https://127.0.0.1:4567")

	paste(t, "kill -9 $(cat cluster/node-1/pid)", 0, "")
	pasteUntilItWorks(t, "stream describe greetings --profile cluster")
	p.Stop(t, syscall.SIGTERM)
	paste(t, "cat cluster/gateway/log", 0, `"event":"write".*"key":"admin"`)

	p = startRehearsal(t, "--acknowledge", "all")
	paste(t, "shardstream cluster status --json --profile cluster || true", 0, `"acknowledge": ?"all"`)
	paste(t, "shardstream tail greetings --no-follow --profile cluster", 0, "hello\n")
	p.Stop(t, syscall.SIGTERM)
}
