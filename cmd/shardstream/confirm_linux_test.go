package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"shardstream/admin/health/healthtest"
	"shardstream/metadata"
)

// asProgram is the environment variable that makes the test binary run main.
const asProgram = "TEST_AS_SHARDSTREAM"

func init() {
	if os.Getenv(asProgram) != "" {
		main()
	}
}

// runOnTerminal runs a command line as an interactive shell does. The user types one line.
func runOnTerminal(t *testing.T, line, typed string) (status int, stdout, stderr string) {
	t.Helper()
	return runInSession(t, `set -m; "$@"; exit`, line, typed) // the exit keeps sh from replacing itself
}

// runInSession runs a shell script in a new session, whose stdin and stderr are a pseudo-terminal. "$@" is the command line.
func runInSession(t *testing.T, script, line, typed string) (status int, stdout, stderr string) {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	defer keyboard.Close()
	must(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	must(t, err)
	stdin, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	defer stdin.Close()
	_, err = fmt.Fprintln(keyboard, typed)
	must(t, err)
	program, err := os.Executable()
	must(t, err)
	var out output
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", script, "sh", program}, strings.Fields(line)...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &out, stdin
	cmd.Env = append(os.Environ(), asProgram+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must(t, cmd.Start())
	stdin.Close()
	screen, _ := io.ReadAll(keyboard) // ends with EIO when the session is over
	_ = cmd.Wait()
	return cmd.ProcessState.ExitCode(), out.String(), strings.ReplaceAll(string(screen), "\r", "")
}

// expectQuestion checks that a command describes a loss, fails after "no", and then succeeds after "yes".
func expectQuestion(t *testing.T, line, loss string) {
	t.Helper()
	question := regexp.MustCompile("(?s)" + loss + ".*Type yes")
	if status, out, errs := runOnTerminal(t, line, "no"); status != exitFailure || out != "" || !question.MatchString(errs) {
		t.Errorf("%s, declined: status %d, want %q in:\n%s%s", line, status, loss, out, errs)
	}
	if status, out, errs := runOnTerminal(t, line, "yes"); status != exitOK || !question.MatchString(errs) {
		t.Errorf("%s, confirmed: status %d, want %q in:\n%s%s", line, status, loss, out, errs)
	}
}

func expectNoQuestion(t *testing.T, line string) {
	t.Helper()
	if status, out, errs := runOnTerminal(t, line, "no"); status != exitOK || strings.Contains(errs, "Type yes") {
		t.Errorf("%s: status %d:\n%s%s", line, status, out, errs)
	}
}

func TestDeletionsAskOnATerminal(t *testing.T) {
	t.Parallel()
	n := startNode(t, append(startFunction(t), "--keep-deleted=1h", "--queues-on-provisioned")...)
	cli, gateway := n.at(t), " --endpoint "+n.endpoint
	cli("queue create q orders", exitOK)
	expectNoQuestion(t, "queue delete q --yes"+gateway)
	cli("queue create j orders", exitOK)
	expectNoQuestion(t, "queue delete j --json"+gateway)
	cli("queue create r orders --from trim-horizon", exitOK)
	cli("channel create c orders --bucket lake --from trim-horizon --freshness 24h", exitOK)
	cli("mapping create charge orders --paused", exitOK)
	n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	n.until("queue describe r", "1 visible")
	expectQuestion(t, "queue delete r"+gateway, "queue r .* 1 unacknowledged record and 0 dead letters")
	expectQuestion(t, "channel delete c"+gateway, "channel c .* 1 record will not reach s3://lake")
	expectQuestion(t, "mapping delete charge"+gateway, "function charge .* checkpoints")
	cli("stream delete orders --yes", exitOK)
	cli("stream delete other --yes", exitOK)
	expectQuestion(t, "stream purge --all --broker "+n.broker, `2 deleted streams:\n  orders .*\n  other `)
}

func TestDoubtfulReplacementAsksOnlyAtAnInteractiveShell(t *testing.T) {
	t.Parallel()
	replace := func(relation string) string {
		g := startScript(t, copyingMirror+`"relation":"`+relation+`"}`) // serves as the comparison and as the new mirror
		return "mirror create orders --role other --replace --endpoint " + g.URL
	}
	expectNoQuestion(t, replace("sourcePromotedLast"))
	expectQuestion(t, replace(""), "gateway is of an earlier release")
	line := replace("localPromotedLast")
	expectQuestion(t, line, "was promoted later")
	expectNoQuestion(t, line+" --yes")
	if status, _, errs := runInSession(t, `"$@"; exit`, line, "no"); status != exitOK || !strings.Contains(errs, "was promoted later") {
		t.Errorf("in a script: status %d:\n%s", status, errs)
	}
}

func TestClusterChangesAskOnATerminal(t *testing.T) {
	v := healthtest.ThreeNodes(6)
	for _, b := range v.Meta.Brokers {
		b.FeatureLevel = metadata.FeatureLevel - 1
		status := v.Nodes[b.NodeId].Status
		status.FeatureLevel, status.Incarnation = metadata.FeatureLevel, b.Incarnation
	}
	at := serveView(t, v)["node-1"]
	expectQuestion(t, "cluster remove node-3 --broker "+at.address, "removes broker node-3")
	expectQuestion(t, "cluster upgrade finish --broker "+at.address, "no longer roll back")
	if len(at.proposed) != 2 {
		t.Errorf("after 2 confirmations, the broker got %v", at.proposed)
	}
}

func TestRetiringACAAsksOnATerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, line := range []string{"certs init", "certs rotate add", "certs rotate use"} {
		expectNoQuestion(t, line)
	}
	expectQuestion(t, "certs rotate retire", "deletes the previous CA")
}

func TestUnattendedCommandOnATerminalDoesNotAsk(t *testing.T) {
	for name, script := range map[string]string{
		"script":                          `"$@"; exit`,
		"session leader, as under ssh -t": `exec "$@"`,
		"redirected stderr":               `set -m; "$@" 2>log; exit`,
		"background job":                  `set -m; "$@" & wait $!`,
		"no controlling terminal":         `setsid -w "$@"; exit`,
		"foreground child of a wrapper":   `cp /bin/sh sudo; ./sudo -c 'set -m; "$@"; exit' sudo "$@"`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for _, line := range []string{"certs init", "certs rotate add", "certs rotate use"} {
				expectCLI(t, line, exitOK)
			}
			if status, out, errs := runInSession(t, script, "certs rotate retire", "no"); status != exitOK {
				t.Errorf("status %d:\n%s%s", status, out, errs)
			}
		})
	}
}

func TestGivingUpAsksOnATerminalButPruningDoesNot(t *testing.T) {
	t.Parallel()
	data, location := t.TempDir(), t.TempDir()
	node := startCommand(t, "dev", "--data-dir", data, "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0")
	backup := "backup " + location + " --keep 1h --broker " + node.printed(`--broker (127[\d.:]+)`)
	expectNoQuestion(t, backup)
	manifests, err := filepath.Glob(location + "/backups/*")
	must(t, err)
	old := location + "/backups/20200101T000000.000Z"
	must(t, os.Link(manifests[0], old))
	expectNoQuestion(t, backup)
	if _, err := os.Stat(old); err == nil {
		t.Error("the expired backup remains")
	}
	expectNoQuestion(t, backup+" --yes")
	node.stop()
	<-node.ended
	expectQuestion(t, "log give-up "+data, "unreadable or missing")
}
