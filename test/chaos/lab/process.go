//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/chaos/network"
)

// Process is a broker or gateway on a host. It can be started again after it has ended.
type Process struct {
	Name string
	Host *network.Host
	Log  string // file with the output of all runs

	program string
	args    []string
	env     []string
	ready   string // URL that answers 200 when the process serves
	client  *http.Client

	mu      sync.Mutex
	cmd     *exec.Cmd
	exited  chan struct{} // closed when the current run has ended
	running bool          // Kill and Stop clear this first, so that the exit does not count as a crash
	paused  bool
	crashes []string // unexpected exits
}

// Start starts the process, which must not be running.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running {
		return fmt.Errorf("%s is running", p.Name)
	}
	log, err := os.OpenFile(p.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	fmt.Fprintf(log, "--- started %s\n", time.Now().UTC().Format(time.RFC3339Nano))
	cmd := exec.Command(p.program, p.args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), p.env...)
	if err := p.Host.Start(cmd); err != nil {
		return fmt.Errorf("%s: %w", p.Name, err)
	}
	exited := make(chan struct{})
	p.cmd, p.exited, p.running, p.paused = cmd, exited, true, false
	go func() { // ends with the process
		defer close(exited)
		err := cmd.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.running && p.cmd == cmd {
			p.running = false
			p.crashes = append(p.crashes, fmt.Sprintf("%s ended by itself: %v", p.Name, err))
		}
	}()
	return nil
}

// Use sets the binary for the next start.
func (p *Process) Use(program string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.program = program
}

// Setenv sets an environment variable for the next start.
func (p *Process) Setenv(name, value string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.env = append(p.env, name+"="+value) // the last value counts
}

// Getenv returns the value that Setenv or Config.Env gave to a variable.
func (p *Process) Getenv(name string) (value string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, v := range p.env {
		if rest, ok := strings.CutPrefix(v, name+"="); ok {
			value = rest
		}
	}
	return value
}

// Kill ends the process with SIGKILL, and waits for its end. It does nothing if the process
// is not running.
func (p *Process) Kill() {
	p.mu.Lock()
	cmd, exited, was := p.cmd, p.exited, p.running
	p.running = false
	p.mu.Unlock()
	if was {
		_ = cmd.Process.Kill()
	}
	if exited != nil {
		<-exited
	}
}

// Stop ends the process with SIGTERM. It returns an error if the exit status is not 0. If ctx
// ends first, Stop kills the process and returns an error too.
func (p *Process) Stop(ctx context.Context) error {
	p.mu.Lock()
	cmd, exited, was := p.cmd, p.exited, p.running
	p.running = false
	p.mu.Unlock()
	if !was {
		return nil
	}
	_ = cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-exited:
		if code := cmd.ProcessState.ExitCode(); code != 0 {
			return fmt.Errorf("%s ended with status %d after SIGTERM", p.Name, code)
		}
		return nil
	case <-ctx.Done():
		_ = cmd.Process.Kill()
		<-exited
		return fmt.Errorf("%s did not end after SIGTERM", p.Name)
	}
}

// Pause freezes the process until Resume.
func (p *Process) Pause() { p.pause(true, syscall.SIGSTOP) }

func (p *Process) Resume() { p.pause(false, syscall.SIGCONT) }

func (p *Process) pause(on bool, s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running {
		p.paused = on
		_ = p.cmd.Process.Signal(s)
	}
}

// Running reports whether the process is alive, even if it is paused.
func (p *Process) Running() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running
}

// Active reports whether the process runs and is not paused.
func (p *Process) Active() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running && !p.paused
}

// Crashes returns the unexpected exits since the previous call.
func (p *Process) Crashes() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.crashes
	p.crashes = nil
	return c
}

func (p *Process) LastLines(n int) string {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Ready waits until the process serves.
func (p *Process) Ready(ctx context.Context) error {
	return poll(ctx, func(ctx context.Context) error {
		if !p.Running() {
			return fatal{fmt.Errorf("%s is not running", p.Name)}
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.ready, nil)
		if err != nil {
			return fatal{err}
		}
		resp, err := p.client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s answers %s", p.Name, resp.Status)
		}
		return nil
	})
}

// fatal is an error after which poll gives up.
type fatal struct{ error }

// poll calls check until check returns nil or a fatal error, or ctx ends.
func poll(ctx context.Context, check func(context.Context) error) error {
	for {
		one, cancel := context.WithTimeout(ctx, 15*time.Second)
		err := check(one)
		cancel()
		var end fatal
		switch {
		case err == nil:
			return nil
		case errors.As(err, &end):
			return end.error
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		_ = wait.For(ctx, 20*time.Millisecond) // the next check fails if ctx has ended
	}
}
