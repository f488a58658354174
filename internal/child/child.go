// Package child runs child processes, each with a log and a file with its process id. On Linux, the
// children die with this process, even if it is killed.
package child

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// killAfter is the time from SIGTERM to SIGKILL.
const killAfter = 10 * time.Second

// InheritedFD is the file descriptor of Process.Inherited in the child.
const InheritedFD = 3

// Process is a child process. Start can run it again after it has ended.
type Process struct {
	// The caller sets these fields before the first Start.
	Name    string
	Dir     string // contains the files "log" and "pid"
	Program string
	Args    []string
	Ready   string // URL that answers 200 when the process serves

	// Inherited is an open file for the next Start to pass on, or nil. The caller closes it.
	Inherited *os.File

	mu      sync.Mutex
	process *os.Process
	done    chan struct{} // closed when the current process has ended; nil before the first start
	state   *os.ProcessState
	stops   bool // Stop was called, so the end is not reported
}

// LogPath returns the file with the output of the process.
func (n *Process) LogPath() string { return filepath.Join(n.Dir, "log") }

// Start starts the process. If the process ends before Stop, n is sent to ended. The channel must
// have room for all processes that share it.
func (n *Process) Start(s *Spawner, ended chan<- *Process) error {
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return err
	}
	log, err := os.OpenFile(n.LogPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, err := s.start(n.Program, n.Args, log, n.Inherited)
	if err != nil {
		return fmt.Errorf("can't start %s: %w", n.Name, err)
	}
	pid := []byte(strconv.Itoa(cmd.Process.Pid) + "\n")
	if err := os.WriteFile(filepath.Join(n.Dir, "pid"), pid, 0o644); err != nil {
		return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	done := make(chan struct{})
	n.mu.Lock()
	n.process, n.done, n.state = cmd.Process, done, nil
	n.mu.Unlock()
	go func() { // ends with the process
		_ = cmd.Wait() // ProcessState has the outcome
		n.mu.Lock()
		n.state = cmd.ProcessState
		asked := n.stops
		n.mu.Unlock()
		os.Remove(filepath.Join(n.Dir, "pid"))
		close(done)
		if !asked {
			ended <- n
		}
	}()
	return nil
}

// PID returns the id of the last process that was started.
func (n *Process) PID() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process.Pid
}

// Signal sends a signal to the last process that was started, unless that process has ended.
func (n *Process) Signal(s syscall.Signal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	signalUnlessDone(n.process, s)
}

// Outcome describes how the process ended, such as "exit status 1".
func (n *Process) Outcome() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.String()
}

// Killed reports whether a signal ended the process. If so, the log does not say why.
func (n *Process) Killed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	status, ok := n.state.Sys().(syscall.WaitStatus)
	return ok && status.Signaled()
}

// AwaitReady waits until Ready answers 200. It fails if the process ends first.
func (n *Process) AwaitReady(ctx context.Context) error {
	client := &http.Client{Timeout: time.Second}
	defer client.CloseIdleConnections()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.Ready, nil)
		if err != nil {
			return err
		}
		if resp, err := client.Do(req); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.done:
			return fmt.Errorf("%s ended before it served (%s); its log, %s, ends with:\n%s", n.Name, n.Outcome(), n.LogPath(), n.LastLines())
		case <-ticker.C:
		}
	}
}

// LastLines returns the end of the log.
func (n *Process) LastLines() string {
	const lines, most = 5, 4 << 10
	f, err := os.Open(n.LogPath())
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > most {
		if _, err := f.Seek(-most, io.SeekEnd); err != nil {
			return ""
		}
	}
	text, err := io.ReadAll(io.LimitReader(f, most))
	if err != nil {
		return ""
	}
	all := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	return "  " + strings.Join(all[max(0, len(all)-lines):], "\n  ")
}

// Stop asks all processes to end at the same time, and kills those that have not ended
// after 10 seconds.
func Stop(children []*Process) {
	var stopping sync.WaitGroup
	for _, n := range children {
		n.mu.Lock()
		n.stops = true
		process, done := n.process, n.done
		n.mu.Unlock()
		if done == nil {
			continue
		}
		stopping.Go(func() {
			signalUnlessDone(process, syscall.SIGTERM)
			// A paused process handles SIGTERM only after SIGCONT.
			signalUnlessDone(process, syscall.SIGCONT)
			select {
			case <-done:
			case <-time.After(killAfter):
				signalUnlessDone(process, syscall.SIGKILL)
				<-done
			}
		})
	}
	stopping.Wait()
}

// signalUnlessDone sends a signal. It does no harm if the process has ended.
func signalUnlessDone(p *os.Process, s syscall.Signal) {
	if err := p.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		slog.Warn("can't signal a child process", "pid", p.Pid, "error", err)
	}
}

// Spawner starts child processes that die with this process. Linux kills a child with Pdeathsig when
// the thread that started it ends, so one goroutine with a locked thread starts all children.
type Spawner struct {
	requests chan func()
	done     sync.WaitGroup
}

// NewSpawner returns a spawner that the caller must close.
func NewSpawner() *Spawner {
	s := &Spawner{requests: make(chan func())}
	s.done.Go(func() {
		runtime.LockOSThread()
		for f := range s.requests {
			f()
		}
	})
	return s
}

// Close ends the spawner. The kernel then kills children that still run.
func (s *Spawner) Close() {
	close(s.requests)
	s.done.Wait()
}

func (s *Spawner) start(program string, args []string, log, inherited *os.File) (*exec.Cmd, error) {
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	if inherited != nil {
		cmd.ExtraFiles = []*os.File{inherited}
	}
	// Children must not inherit the settings of this command.
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "SHARDSTREAM_") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	return cmd, s.Spawn(cmd)
}

// Spawn starts a command.
func (s *Spawner) Spawn(cmd *exec.Cmd) error {
	// In its own process group a child gets no signal from Ctrl-C: this process stops
	// the children in order.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	dieWithParent(cmd.SysProcAttr)
	started := make(chan error)
	s.requests <- func() { started <- cmd.Start() }
	return <-started
}
