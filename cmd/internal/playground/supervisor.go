package playground

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"shardstream/gateway/api/operation/faults"
	"shardstream/internal/wait"
)

const restartPause = time.Second

// supervisor owns the playground's processes. Only one goroutine calls its methods.
type supervisor struct {
	ctx        context.Context
	cancel     context.CancelFunc
	out        io.Writer
	log        *slog.Logger
	restart    bool
	stopSignal syscall.Signal
	guard      io.Writer

	processes map[string]*process
	ended     chan *process
	due       chan *process    // processes whose restartPause is over
	requests  chan faults.Spec // from the gateway; a Spec without a Node ends all faults
	tasks     sync.WaitGroup   // goroutines that ctx ends
}

// newSupervisor returns a supervisor that the caller must stop.
func newSupervisor(ctx context.Context, c *Config) *supervisor {
	s := &supervisor{
		out: c.Out, log: c.Logger, restart: c.Restart, guard: c.Guard, processes: make(map[string]*process),
		ended: make(chan *process, c.Nodes+1), // has room for every child, as process.start requires
		due:   make(chan *process), requests: make(chan faults.Spec),
	}
	s.stopSignal = syscall.SIGTERM
	if c.Ephemeral {
		s.stopSignal = syscall.SIGKILL
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// add starts a new process.
func (s *supervisor) add(p *process) error {
	s.processes[p.name] = p
	return s.start(p)
}

func (s *supervisor) start(p *process) error {
	theirs, ours, err := os.Pipe() // a broker reads faults from its pipe, but the gateway writes them
	if err != nil {
		return err
	}
	if p.name == gatewayName {
		theirs, ours = ours, theirs
	}
	defer theirs.Close()
	if err := p.start(theirs, s.guard, s.ended); err != nil {
		ours.Close()
		return err
	}
	p.running, p.killed = true, false
	if p.name == gatewayName {
		// A gateway forgets its faults when it ends, and receive then ends them all.
		s.tasks.Go(func() { receive(s.ctx, ours, func(fault faults.Spec) { deliver(s.ctx, s.requests, fault) }) })
	} else {
		p.pipe = ours
		s.enforce(p)
	}
	return nil
}

func deliver[T any](ctx context.Context, to chan<- T, value T) {
	select {
	case to <- value:
	case <-ctx.Done():
	}
}

// watch applies faults, and reports and restarts processes that end, until s.ctx ends.
func (s *supervisor) watch() {
	for {
		select {
		case <-s.ctx.Done():
			fmt.Fprintln(s.out, "stopping all")
			return
		case p := <-s.ended:
			s.noteEnd(p)
		case p := <-s.due:
			s.startAgain(p)
		case fault := <-s.requests:
			for _, p := range s.processes {
				if p.name == fault.Node || (fault.Node == "" && p.fault.Kind != "") {
					s.setFault(p, fault)
				}
			}
		}
	}
}

func (s *supervisor) setFault(p *process, fault faults.Spec) {
	p.fault = fault
	if fault.Kind == "" {
		fmt.Fprintf(s.out, "the fault of %s has ended\n", p.name)
	} else {
		fmt.Fprintf(s.out, "fault: %s\n", fault)
	}
	if p.running {
		s.enforce(p)
	} else {
		s.startAgain(p)
	}
}

// enforce brings a running broker into the state that its fault describes.
func (s *supervisor) enforce(p *process) {
	switch p.fault.Kind {
	case faults.Kill:
		p.killed = true
		p.signal(syscall.SIGKILL)
	case faults.Pause:
		p.signal(syscall.SIGSTOP)
	default:
		_ = send(p.pipe, p.fault) // fails if the broker has just ended; the next start sends the fault again
		p.signal(syscall.SIGCONT)
	}
}

func (s *supervisor) noteEnd(p *process) {
	p.running = false
	p.pipe.Close()
	switch {
	case p.killed:
		s.startAgain(p) // the fault may have ended before the process did
		return
	case s.restart:
		fmt.Fprintf(s.out, "%s has ended: %s; it starts again in %s\n", p.name, p.cmd.ProcessState, restartPause)
		s.tasks.Go(func() {
			if wait.For(s.ctx, restartPause) == nil {
				deliver(s.ctx, s.due, p)
			}
		})
	default:
		fmt.Fprintf(s.out, "%s has ended: %s (with --restart it would start again)\n", p.name, p.cmd.ProcessState)
	}
	if lines := p.lastLines(); lines != "" && p.cmd.ProcessState.Exited() { // the log does not explain a signal
		fmt.Fprintf(s.out, "its log, %s, ends with:\n%s\n", p.logPath(), lines)
	}
}

// startAgain starts a process, unless it runs or a fault keeps it down.
func (s *supervisor) startAgain(p *process) {
	if p.running || p.fault.Kind == faults.Kill {
		return
	}
	if err := s.start(p); err != nil {
		s.log.Error("can't restart a process", "name", p.name, "error", err)
		return
	}
	fmt.Fprintf(s.out, "%s runs again, pid %d\n", p.name, p.cmd.Process.Pid)
}

// stop stops all processes. The faults end first and the gateway stops next, so that the gateway's
// last requests reach brokers.
func (s *supervisor) stop() {
	s.cancel()
	s.tasks.Wait()
	var gateways, brokers []*process
	for _, p := range s.processes {
		switch {
		case !p.running:
		case p.name == gatewayName:
			gateways = append(gateways, p)
		default:
			p.pipe.Close()
			p.signal(syscall.SIGCONT)
			brokers = append(brokers, p)
		}
	}
	stopAll(gateways, s.stopSignal)
	stopAll(brokers, s.stopSignal)
}
