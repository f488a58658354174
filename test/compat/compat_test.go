// Package compat tests two promises: the data of every release opens whole in the program under test, and
// whatever the previous release offered still works, unless the changelog has an upgrade step for it.
//
// The tests use the command line, HTTP and the files of the repository. They import no package of the
// product and name none, so packages can move. README.md has the steps for a new release.
package compat

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// repository is the root of the tree under test.
const repository = "../.."

// today is the program under test: SHARDSTREAM_PROGRAM, or else a build of the repository.
var today = program(os.Getenv("SHARDSTREAM_PROGRAM"))

func TestMain(m *testing.M) {
	form.SlowSuite()
	form.Parallel(8) // the clusters mostly wait for Raft's snapshots
	if today != "" {
		os.Exit(m.Run())
	}
	os.Exit(proctest.Run((*string)(&today), m.Run))
}

// program is the path of a shardstream binary.
type program string

// command returns a command that has the variables env, and none of the developer's settings.
func (p program) command(ctx context.Context, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, string(p), args...)
	cmd.Env = slices.Concat([]string{
		"PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.TempDir(), "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}, env)
	return cmd
}

// run runs a command, and returns its stdout. If the command fails, the error has both outputs.
func (p program) run(t *testing.T, env []string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), proctest.MaxWait)
	defer cancel()
	cmd := p.command(ctx, env, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("shardstream %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return out, err
}

// version returns the program's version, or "" for the releases before 1.0.0.
func (p program) version(t *testing.T) string {
	t.Helper()
	out, err := p.run(t, nil, "version")
	must(t, err)
	return string(regexp.MustCompile(`\b\d+\.\d+\.\d+`).Find(out))
}

// features names the parts that the first release lacks.
type features struct {
	certs, tenants, queues, leases, channels, archive, backups, undelete, mappings, compression, mirrors bool

	trims, failback          bool // since 1.2.0
	mirrorTrims, undoReplace bool // since 1.3.0
	streamRestores           bool // since 2.1.0, as are retention periods outside AWS's range
}

// acceptLoss returns the flags with which the program accepts a loss: --accept-loss, or the flags of an earlier release.
func (p program) acceptLoss(t *testing.T, name string, earlier ...string) []string {
	t.Helper()
	if version := p.version(t); version == "" || strings.HasPrefix(version, "1.") {
		return earlier
	}
	return []string{"--accept-loss", name, "--yes"}
}

// features finds the program's features in its help. Tenants came with certificates, and trims of mirrors with --undo-replace.
func (p program) features(t *testing.T) features {
	t.Helper()
	help := func(args ...string) string {
		out, err := p.run(t, nil, append(args, "--help")...)
		must(t, err)
		return string(out)
	}
	commands, dev, stream := help(), help("dev"), help("stream")
	failback := strings.Contains(stream, "stream fence")
	undoReplace := failback && strings.Contains(help("stream", "undelete"), "--undo-replace")
	has := func(command string) bool { return strings.Contains(commands, "\n  "+command+" ") }
	return features{
		certs: has("certs"), tenants: has("certs"), queues: has("queue"), leases: has("consumers"), channels: has("channel"), backups: has("backup"),
		archive: strings.Contains(dev, "--archive="), undelete: strings.Contains(dev, "--keep-deleted="), mappings: has("mapping"),
		compression: strings.Contains(dev, "--default-compression="), mirrors: has("mirror"),
		trims: strings.Contains(stream, "stream trim"), failback: failback, mirrorTrims: undoReplace, undoReplace: undoReplace,
		streamRestores: strings.Contains(stream, "stream restore"),
	}
}

var must = testkit.Must
