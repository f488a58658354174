package proctest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Process is one run of a program.
type Process struct {
	Cmd    *exec.Cmd
	Exited chan struct{} // closed when the process has ended and all its output is written

	name, log string
}

// Start starts cmd and appends its stderr to the file log. Stdout goes there too, unless cmd.Stdout
// is set. The test's cleanup calls Close.
func Start(t testing.TB, name, log string, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Launch(name, log, cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// Launch is like Start, for a process that several tests share. The caller must call Close or End.
func Launch(name, log string, cmd *exec.Cmd) (*Process, error) {
	return LaunchWith((*exec.Cmd).Start, name, log, cmd)
}

// LaunchWith is like Launch, but spawn starts the command.
func LaunchWith(spawn func(*exec.Cmd) error, name, log string, cmd *exec.Cmd) (*Process, error) {
	dependOnSources()
	f, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd.Stderr = f
	if cmd.Stdout == nil {
		cmd.Stdout = f
	}
	if err := spawn(cmd); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	p := &Process{Cmd: cmd, Exited: make(chan struct{}), name: name, log: log}
	go func() {
		defer close(p.Exited)
		_ = cmd.Wait() // ProcessState has the result
	}()
	return p, nil
}

// End kills the process if it still runs, and waits for it. p may be nil.
func (p *Process) End() {
	if p != nil {
		p.Send(syscall.SIGKILL)
		<-p.Exited
	}
}

// Terminate ends the process with SIGTERM, if it runs. It fails unless the exit status is 0. When ctx ends, it kills the process.
func (p *Process) Terminate(ctx context.Context) error {
	if !p.Running() {
		return nil
	}
	p.Send(syscall.SIGTERM)
	defer context.AfterFunc(ctx, p.End)()
	if <-p.Exited; !p.Cmd.ProcessState.Success() {
		return errors.Join(ctx.Err(), fmt.Errorf("after SIGTERM, %w", p.Err()))
	}
	return nil
}

// Send sends a signal, unless the process has ended.
func (p *Process) Send(s syscall.Signal) { _ = p.Cmd.Process.Signal(s) }

// Running reports whether the process is alive, even if it is paused. p may be nil.
func (p *Process) Running() bool { return p != nil && p.Err() == nil }

// Err returns nil while the process runs. Afterwards it describes how the process ended.
func (p *Process) Err() error {
	select {
	case <-p.Exited:
		return fmt.Errorf("%s ended (%s):\n%s", p.name, p.Cmd.ProcessState, p.LastLines(20))
	default:
		return nil
	}
}

// AwaitReady waits until the URL answers 200. It fails the test if the process ends first.
func (p *Process) AwaitReady(t *testing.T, client *http.Client, url string) {
	t.Helper()
	defer client.CloseIdleConnections()
	Eventually(t, func() error {
		if err := p.Err(); err != nil {
			t.Fatal(err)
		}
		resp, err := client.Get(url)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s answers %s", p.name, resp.Status)
		}
		return nil
	})
}

// Signal sends a signal. It fails the test if the process has ended.
func (p *Process) Signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		t.Fatalf("signal %q to %s: %v\n%s", s, p.name, err, p.LastLines(20))
	}
}

// Wait waits for the process to exit and returns its status, or -1 if a signal killed the process.
func (p *Process) Wait(t *testing.T) int {
	t.Helper()
	select {
	case <-p.Exited:
	case <-time.After(MaxWait):
		t.Fatalf("%s has not ended:\n%s", p.name, p.LastLines(20))
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill(t *testing.T) {
	t.Helper()
	p.Signal(t, syscall.SIGKILL)
	<-p.Exited
}

// Stop ends the process with a signal, and checks that its exit status is 0.
func (p *Process) Stop(t *testing.T, s syscall.Signal) {
	t.Helper()
	p.Signal(t, s)
	if p.Wait(t) != 0 {
		t.Errorf("after signal %q, %v", s, p.Err())
	}
}

// Output returns the log. p may be nil, because a test can fail before it starts all processes.
func (p *Process) Output() string {
	if p == nil {
		return ""
	}
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// LastLines returns the last n lines of the log.
func (p *Process) LastLines(n int) string {
	lines := strings.Split(strings.TrimSpace(p.Output()), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Dump ends a process that hangs, and returns its log with the stacks of all goroutines.
func (p *Process) Dump() string {
	p.Send(syscall.SIGQUIT)
	select {
	case <-p.Exited:
	case <-time.After(MaxWait):
	}
	return p.Output()
}

// Serves waits until `shardstream dev` has printed its banner or has ended, and reports whether it
// printed the banner. The log must not contain an earlier run.
func (p *Process) Serves(t testing.TB) bool {
	t.Helper()
	for deadline := time.Now().Add(MaxWait); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		ended := p.Err() != nil
		if printed := strings.Contains(p.Output(), "Ctrl-C stops it"); printed || ended {
			return printed
		}
	}
	t.Fatalf("%s neither serves nor ends:\n%s", p.name, p.Dump())
	return false
}

// Banner returns a value from the banner of `shardstream dev`, such as "endpoint", or "" if the
// banner has no such line. It fails the test if the process ends before it serves.
func (p *Process) Banner(t testing.TB, name string) string {
	t.Helper()
	if !p.Serves(t) {
		t.Fatal(p.Err())
	}
	if _, rest, ok := strings.Cut("\n"+p.Output(), "\n"+name+": "); ok {
		return strings.Fields(rest)[0]
	}
	return ""
}

// Usage returns the processor time that a process has used, and its resident memory in bytes. It needs Linux.
func Usage(pid int) (processor time.Duration, memory int, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	processor, memory = ParseUsage(stat)
	return processor, memory, nil
}

// ParseUsage returns the CPU time and the resident memory in the stat file of a process or a thread.
func ParseUsage(stat []byte) (cpu time.Duration, memory int) {
	afterName := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	field := func(number int) int { // as numbered in proc_pid_stat(5)
		n, _ := strconv.Atoi(afterName[number-3])
		return n
	}
	const tick = 10 * time.Millisecond // on all platforms of Go on Linux
	return time.Duration(field(14)+field(15)) * tick, field(24) * os.Getpagesize()
}

// PeakMemory returns the highest resident memory of a running process, in bytes. It needs Linux.
func PeakMemory(pid int) (int, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kiB int
	_, err = fmt.Sscan(peak, &kiB)
	return kiB << 10, err
}
