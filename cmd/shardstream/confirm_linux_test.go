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

// runOnTerminal runs a command line in a new session, whose stdin and stderr are a pseudo-terminal. The user types one line.
func runOnTerminal(t *testing.T, line, typed string) (status int, stdout, stderr string) {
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
	cmd := exec.CommandContext(t.Context(), program, strings.Fields(line)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &out, stdin
	cmd.Env = append(os.Environ(), asProgram+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must(t, cmd.Start())
	stdin.Close()
	screen, _ := io.ReadAll(keyboard) // ends with EIO when the session is over
	_ = cmd.Wait()
	return cmd.ProcessState.ExitCode(), out.String(), strings.ReplaceAll(string(screen), "\r", "")
}

// expectQuestion is expectQuestionWith for the answer "yes".
func expectQuestion(t *testing.T, line, loss string) {
	t.Helper()
	expectQuestionWith(t, line, loss, "yes", "--yes")
}

// expectQuestionWith checks that a command describes a loss. Without a terminal, the command must ignore the answer and advise the
// flag. At a terminal, it must fail after "no", and then succeed after the answer.
func expectQuestionWith(t *testing.T, line, loss, answer, flag string) {
	t.Helper()
	refusal := regexp.MustCompile("(?s)" + loss + ".*add " + flag)
	if status, out, errs := runCLI(t, answer+"\n", strings.Fields(line)...); status != exitFailure || !refusal.MatchString(errs) {
		t.Errorf("%s, without a terminal: status %d, want %q in:\n%s%s", line, status, refusal, out, errs)
	}
	question := regexp.MustCompile("(?s)" + loss + ".*Type " + answer)
	if status, out, errs := runOnTerminal(t, line, "no"); status != exitFailure || !question.MatchString(errs) {
		t.Errorf("%s, declined: status %d, want %q in:\n%s%s", line, status, question, out, errs)
	}
	if status, out, errs := runOnTerminal(t, line, answer); status != exitOK || !question.MatchString(errs) {
		t.Errorf("%s, confirmed: status %d, want %q in:\n%s%s", line, status, question, out, errs)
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
	expectQuestion(t, "queue delete j --json"+gateway, "queue j")
	cli("queue create r orders --from trim-horizon", exitOK)
	cli("channel create c orders --bucket lake --from trim-horizon --freshness 24h", exitOK)
	cli("mapping create charge orders --paused", exitOK)
	n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	n.until("queue describe r", "1 visible")
	expectQuestion(t, "queue delete r"+gateway, "queue r .* 1 unacknowledged record and 0 dead letters")
	expectQuestion(t, "channel delete c"+gateway, "channel c .* 1 record will not reach s3://lake")
	expectQuestion(t, "mapping delete charge"+gateway, "function charge .* checkpoints")
	cli("stream retention orders 48h", exitOK)
	expectQuestion(t, "stream retention orders 24h"+gateway, "deletes those older than")
	expectQuestion(t, "stream retention orders --max-size 1GiB"+gateway, "deletes its oldest records")
	expectQuestionWith(t, "stream trim orders --before 1h"+gateway, "deletes the records of stream orders", "orders", "--yes")
	expectQuestionWith(t, "stream delete orders"+gateway, "deletes stream orders", "orders", "--yes")
	cli("stream delete other --yes", exitOK)
	expectQuestion(t, "stream purge --all --broker "+n.broker, `2 deleted streams:\n  orders .*\n  other `)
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

func TestRecoveryAsksForTheNumberOfRecords(t *testing.T) {
	at := serveView(t, healthtest.LostShard())["node-1"]
	line := "cluster recover --broker " + at.address
	for _, flag := range []string{" --yes", " --accept-loss 9"} {
		if status, _, errs := runOnTerminal(t, line+flag, "10"); status != exitFailure || !strings.Contains(errs, "add --accept-loss 10") {
			t.Errorf("with%s: status %d:\n%s", flag, status, errs)
		}
	}
	expectQuestionWith(t, line, "gives up 10 records", "10", "--accept-loss 10")
	if len(at.proposed) != 1 {
		t.Errorf("after 1 confirmation, the broker got %v", at.proposed)
	}
}

func TestRetiringACAAsksOnATerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, line := range []string{"certs init", "certs rotate add", "certs rotate use"} {
		expectNoQuestion(t, line)
	}
	expectQuestion(t, "certs rotate retire", "deletes the previous CA")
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
