//go:build linux

package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// Process is a broker or gateway on a host. Unlike a plain node, it remembers its crashes, and any goroutine may
// call the methods that this file declares.
type Process struct {
	*cluster.Node
	Host *network.Host

	logPipe *os.File // nil without Config.LogPipes

	mu      sync.Mutex
	running bool // Kill and Stop clear this first, so that the exit does not count as a crash
	paused  bool
	crashes []string // unexpected exits
}

// onHost moves a node to a host. The ports are the same on each host.
func (l *Lab) onHost(n *cluster.Node, host *network.Host) *Process {
	n.Listen(host.Address, 7070)
	if n.Role == cluster.Broker {
		n.Flags = []string{"--advertise", host.Address}
	}
	p := &Process{Node: n, Host: host}
	n.Spawn = func(cmd *exec.Cmd) error {
		fmt.Fprintf(cmd.Stderr, "--- started %s\n", time.Now().UTC().Format(time.RFC3339Nano))
		if p.logPipe != nil {
			cmd.Stdout, cmd.Stderr = p.logPipe, p.logPipe
		}
		return l.spawn(host, cmd)
	}
	return p
}

// lock also notes a crash since the previous call.
func (p *Process) lock() {
	p.mu.Lock()
	if p.running && !p.Node.Running() {
		p.running = false
		p.crashes = append(p.crashes, fmt.Sprintf("%s ended by itself: %s", p.Name, p.Cmd.ProcessState))
	}
}

// Start starts the process, which must not be running.
func (p *Process) Start() error {
	p.lock()
	defer p.mu.Unlock()
	err := p.Launch()
	if err == nil {
		p.running, p.paused = true, false
	}
	return err
}

// Use sets the binary for the next start.
func (p *Process) Use(program string) {
	p.lock()
	defer p.mu.Unlock()
	p.Program = program
}

// Setenv sets an environment variable for the next start.
func (p *Process) Setenv(name, value string) {
	p.lock()
	defer p.mu.Unlock()
	p.Env = append(p.Env, name+"="+value) // the last value counts
}

// Getenv returns the value that Setenv or Config.Env gave to a variable.
func (p *Process) Getenv(name string) (value string) {
	p.lock()
	defer p.mu.Unlock()
	for _, v := range p.Env {
		if rest, ok := strings.CutPrefix(v, name+"="); ok {
			value = rest
		}
	}
	return value
}

// expectEnd returns the current run, whose end is no crash.
func (p *Process) expectEnd() *proctest.Process {
	p.lock()
	defer p.mu.Unlock()
	p.running = false
	return p.Process
}

// Kill ends the process with SIGKILL, and waits for its end. It does nothing if the process
// is not running.
func (p *Process) Kill() { p.expectEnd().End() }

// Stop ends the process with SIGTERM. It returns an error if the exit status is not 0. If ctx
// ends first, Stop kills the process and returns an error too.
func (p *Process) Stop(ctx context.Context) error { return p.expectEnd().Terminate(ctx) }

// Pause freezes the process until Resume.
func (p *Process) Pause() { p.pause(true, syscall.SIGSTOP) }

func (p *Process) Resume() { p.pause(false, syscall.SIGCONT) }

func (p *Process) pause(on bool, s syscall.Signal) {
	p.lock()
	defer p.mu.Unlock()
	if p.running {
		p.paused = on
		p.Send(s)
	}
}

// Running reports whether the process is alive, even if it is paused.
func (p *Process) Running() bool {
	p.lock()
	defer p.mu.Unlock()
	return p.running
}

// Active reports whether the process runs and is not paused.
func (p *Process) Active() bool {
	p.lock()
	defer p.mu.Unlock()
	return p.running && !p.paused
}

// Crashes returns the unexpected exits since the previous call.
func (p *Process) Crashes() []string {
	p.lock()
	defer p.mu.Unlock()
	c := p.crashes
	p.crashes = nil
	return c
}
