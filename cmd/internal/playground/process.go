package playground

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"shardstream/gateway/api/operation/faults"
	"shardstream/internal/child"
)

// killAfter is the time from SIGTERM to SIGKILL.
const killAfter = 10 * time.Second

// A process is a broker or the gateway. It can start again after it has ended. Only the supervisor's goroutine uses it.
type process struct {
	name    string
	dir     string // contains the files "log" and "pid"
	program string
	args    []string
	ready   string // URL that responds with 200 when the process serves

	cmd  *exec.Cmd     // of the last start
	done chan struct{} // closed when cmd has ended

	running bool // the supervisor has not seen the process end
	killed  bool // a fault has killed the process, so it starts again when the fault ends
	fault   faults.Spec
	pipe    *os.File // to a running broker
}

func (p *process) logPath() string { return filepath.Join(p.dir, "log") }

// start starts the process with an inherited file, and sends p to ended when it has ended. That channel must have room for p.
func (p *process) start(inherited *os.File, guard io.Writer, ended chan<- *process) error {
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	log, err := os.OpenFile(p.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(p.program, p.args...)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = log, log, []*os.File{inherited}
	// Children must not inherit the settings of this command.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SHARDSTREAM_") })

	started, done := make(chan error, 1), make(chan struct{})
	go func() { // ends with the process
		if err := runGroup(cmd, guard, filepath.Join(p.dir, "pid"), func() { started <- nil }); err != nil {
			started <- err
			return
		}
		close(done)
		ended <- p
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("can't start %s: %w", p.name, err)
	}
	p.cmd, p.done = cmd, done
	return nil
}

// runGroup runs a command to its end, and keeps its process id in a file meanwhile. It either calls started, or fails.
func runGroup(cmd *exec.Cmd, guard io.Writer, pidFile string, started func()) error {
	release, err := child.StartGroup(cmd, guard)
	if err != nil {
		return err
	}
	defer release()
	if err := os.WriteFile(pidFile, fmt.Appendln(nil, cmd.Process.Pid), 0o644); err != nil {
		return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	defer os.Remove(pidFile)
	started()
	_ = cmd.Wait() // ProcessState has the outcome
	return nil
}

func (p *process) signal(s syscall.Signal) {
	_ = p.cmd.Process.Signal(s) // fails if the process has ended
}

// awaitReady waits until the process serves. It fails if the process ends first.
func (p *process) awaitReady(ctx context.Context) error {
	client := &http.Client{Timeout: time.Second}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.ready, nil)
	if err != nil {
		return err
	}
	for {
		if response, err := client.Do(request); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.done:
			return fmt.Errorf("%s ended before it served (%s); its log, %s, ends with:\n%s", p.name, p.cmd.ProcessState, p.logPath(), p.lastLines())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// lastLines returns the end of the log, or "" if it is unreadable.
func (p *process) lastLines() string {
	const lines, most = 5, 4 << 10
	f, err := os.Open(p.logPath())
	if err != nil {
		return ""
	}
	defer f.Close()
	_, _ = f.Seek(-most, io.SeekEnd) // fails for a shorter log, which is then read from its start
	text, err := io.ReadAll(io.LimitReader(f, most))
	if err != nil {
		return ""
	}
	all := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	return "  " + strings.Join(all[max(0, len(all)-lines):], "\n  ")
}

// stopAll sends processes a signal at the same time, and kills those that have not ended after killAfter.
func stopAll(processes []*process, first syscall.Signal) {
	for _, p := range processes {
		p.signal(first)
		p.signal(syscall.SIGCONT) // a paused process handles SIGTERM only afterwards
		defer time.AfterFunc(killAfter, func() { p.signal(syscall.SIGKILL) }).Stop()
	}
	for _, p := range processes {
		<-p.done
	}
}
