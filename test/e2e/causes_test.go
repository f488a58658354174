package e2e

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// expectCause runs commands that must print cause and exit with status 1. Those that map to true wait
// for a cure, and get SIGTERM.
func (j *jobs) expectCause(cause string, lines map[string]bool) {
	t, running := j.t, map[string]*proctest.Process{}
	for line := range lines {
		running[line] = proctest.Start(t, line, filepath.Join(t.TempDir(), "log"), exec.Command(program, strings.Fields(line+" --endpoint "+j.endpoint)...))
	}
	for line, p := range running {
		if j.awaitOutput(p, cause); lines[line] {
			p.Signal(t, syscall.SIGTERM)
		}
		if status := p.Wait(t); status != 1 {
			t.Errorf("%s: status %d: %s", line, status, p.Output())
		}
	}
}

func TestCommandsNameAMissingKey(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 0)
	encrypt(t, client(j.endpoint), "s", "alias/aws/kinesis")
	succeeds(t, "put", "s", "causes_test.go", "--partition-key=k", "--endpoint", j.endpoint)
	j.Stop(t, syscall.SIGTERM)
	other := filepath.Join(t.TempDir(), "keyring.yaml")
	succeeds(t, "keyring", "init", other)
	j.args = append(j.args, "--kms-keyring", other)
	j.restart(t)
	j.expectCause("does not exist", map[string]bool{
		"tail s --from trim-horizon --no-follow": true, "work q --until-empty true": true,
		"put s causes_test.go": false, "search s x --give-up-after 1s": false, "queue receive q": false,
		"bench get --stream s": false, "bench put --stream s --yes -d 1s --rate 20": false,
	})
}

func TestCommandsNameWhyAShardIsOffline(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 0)
	succeeds(t, "put", "s", "causes_test.go", "--partition-key=sound-key", "--batch=10", "--endpoint", j.endpoint)
	j.Stop(t, syscall.SIGTERM)
	err := filepath.WalkDir(j.dir, func(path string, _ fs.DirEntry, err error) error {
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("sound-key")) {
			return os.WriteFile(path, bytes.Replace(data, []byte("sound-key"), []byte("wrong-key"), 1), 0o600)
		}
		return err
	})
	must(t, err)
	j.restart(t)
	j.expectCause("unreadable", map[string]bool{"tail s --from trim-horizon --no-follow": true}) // a read finds the damage
	j.expectCause("unreadable", map[string]bool{
		"put s causes_test.go --partition-key sound-key --give-up-after 1h": true, "search s x --give-up-after 1h": true,
		"work q --until-empty true": true, "queue receive q --wait 1s": false,
	})
}

func TestPutFromAPipeWaitsForItsEndpoint(t *testing.T) {
	t.Parallel()
	j := startJobs(t, 0)
	j.Stop(t, syscall.SIGTERM)
	for _, flags := range []string{"causes_test.go", "--give-up-after 1s"} {
		_, stderr, status := proctest.Command(program, strings.NewReader("lost\n"), strings.Fields("put s --endpoint "+j.endpoint+" "+flags)...)
		if status != 1 || !strings.Contains(stderr, "can't reach") {
			t.Errorf("%s: status %d: %s", flags, status, stderr)
		}
	}
	cmd := exec.Command(program, "put", "s", "--key", "k", "--endpoint", j.endpoint)
	cmd.Stdin = strings.NewReader("a\nb\n")
	put := proctest.Start(t, "put", filepath.Join(t.TempDir(), "log"), cmd)
	j.awaitOutput(put, "; retrying")
	j.restart(t)
	if status := put.Wait(t); status != 0 {
		t.Fatalf("status %d: %s", status, put.Output())
	}
	if stored := succeeds(t, "tail", "s", "--no-follow", "--endpoint", j.endpoint); stored != "a\nb\n" {
		t.Errorf("the stream has %q", stored)
	}
}
