package realclients

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// process is a program that the test has started. Its standard error goes to a
// file in .cache/clients/log.
type process struct {
	*proctest.Process
	stdin io.WriteCloser
}

// launch starts a program, and calls line for each line that it prints, from one
// goroutine. If line is nil, the lines go to the log. The end of the test kills the program.
func launch(t testing.TB, name string, env []string, line func(string), argv ...string) *process {
	t.Helper()
	log := proctest.Repository(".cache", "clients", "log", strings.ReplaceAll(t.Name(), "/", "-")+"-"+name+".log")
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = env
	if line != nil {
		cmd.Stdout = proctest.EachLine(line)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a client may have children
	}
	stdin, err := cmd.StdinPipe()
	must(t, errors.Join(err, os.MkdirAll(filepath.Dir(log), 0o755), os.RemoveAll(log)))
	p := &process{proctest.Start(t, name, log, cmd), stdin}
	t.Cleanup(func() {
		if line != nil && p.Err() == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may just have ended
		}
		if t.Failed() {
			t.Logf("%s ends with:\n%.2400s", log, p.LastLines(8))
		}
	})
	return p
}

// finish closes the standard input of the process, which makes the programs in
// test/clients exit, and checks that the exit status is 0.
func (p *process) finish(t *testing.T) {
	t.Helper()
	_ = p.stdin.Close() // fails only if the process has exited, and await checks the status
	p.await(t)
}

// await waits until the process has exited, and checks that its status is 0.
func (p *process) await(t *testing.T) {
	t.Helper()
	if p.Wait(t) != 0 {
		t.Error(p.Err())
	}
}

// The credentials that the server accepts.
const (
	accessKey = "AKIDREALCLIENTS"
	secretKey = "k7Qw2ZrT9vLx4/MnB8cYd1+HsF6gJp3UeA5oRi0W"
)

// clientEnv returns this process's environment, with the user's AWS settings replaced by
// credentials that the server accepts.
func clientEnv(more ...string) []string {
	return proctest.ClientEnv(accessKey, secretKey, append([]string{"AWS_SECRET_KEY=" + secretKey, "AWS_REGION=us-east-1"}, more...)...)
}
