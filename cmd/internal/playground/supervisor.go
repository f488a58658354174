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

	"shardstream/cmd/internal/work"
	"shardstream/gateway/api/operation/faults"
	"shardstream/internal/child"
	"shardstream/internal/wait"
)

const restartPause = time.Second

// supervisor owns the playground's processes. Only one goroutine calls its methods.
type supervisor struct {
	ctx     context.Context
	cancel  context.CancelFunc
	out     io.Writer
	log     *slog.Logger
	restart bool
	guard   io.Writer

	spawner   *child.Spawner
	processes map[string]*process
	ended     chan *child.Process
	due       chan *process    // processes whose restartPause is over
	requests  chan faults.Spec // from the gateway; a Spec without a Node ends all faults
	tasks     sync.WaitGroup   // goroutines that ctx ends
}

type process struct {
	*child.Process
	running bool // the supervisor has not seen the process end
	killed  bool // a fault has killed the process, so it starts again when the fault ends
	fault   faults.Spec
	pipe    *os.File // to a running broker
}

// newSupervisor returns a supervisor that the caller must stop.
func newSupervisor(ctx context.Context, c *Config) *supervisor {
	s := &supervisor{
		out: c.Out, log: c.Logger, restart: c.Restart, guard: c.Guard, spawner: child.NewSpawner(), processes: make(map[string]*process),
		ended: make(chan *child.Process, c.Nodes+1), // has room for every child, as child.Process requires
		due:   make(chan *process), requests: make(chan faults.Spec),
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// add starts a new process.
func (s *supervisor) add(n *child.Process) error {
	s.processes[n.Name] = &process{Process: n}
	return s.start(s.processes[n.Name])
}

func (s *supervisor) start(p *process) error {
	theirs, ours, err := os.Pipe()
	if err != nil {
		return err
	}
	if p.Name == gatewayName {
		theirs, ours = ours, theirs
	}
	defer theirs.Close()
	p.Inherited = theirs
	if err := p.Start(s.spawner, s.ended); err != nil {
		ours.Close()
		return err
	}
	p.running, p.killed = true, false
	work.TellGuard(s.guard, p.PID(), true) // each child leads a process group
	if p.Name == gatewayName {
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
		case n := <-s.ended:
			s.noteEnd(s.processes[n.Name])
		case p := <-s.due:
			s.startAgain(p)
		case fault := <-s.requests:
			for _, p := range s.processes {
				if p.Name == fault.Node || fault.Node == "" && p.fault.Kind != "" {
					s.setFault(p, fault)
				}
			}
		}
	}
}

func (s *supervisor) setFault(p *process, fault faults.Spec) {
	if p.fault = fault; fault.Kind == "" {
		fmt.Fprintf(s.out, "the fault of %s has ended\n", p.Name)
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
		p.Signal(syscall.SIGKILL)
	case faults.Pause:
		p.Signal(syscall.SIGSTOP)
	default:
		_ = send(p.pipe, p.fault) // fails if the broker has just ended; the next start sends the fault again
		p.Signal(syscall.SIGCONT)
	}
}

func (s *supervisor) noteEnd(p *process) {
	p.running = false
	work.TellGuard(s.guard, p.PID(), false)
	p.pipe.Close()
	switch {
	case p.killed:
		s.startAgain(p) // the fault may have ended before the process did
		return
	case s.restart:
		fmt.Fprintf(s.out, "%s has ended: %s; it starts again in %s\n", p.Name, p.Outcome(), restartPause)
		s.tasks.Go(func() {
			if wait.For(s.ctx, restartPause) == nil {
				deliver(s.ctx, s.due, p)
			}
		})
	default:
		fmt.Fprintf(s.out, "%s has ended: %s (with --restart it would start again)\n", p.Name, p.Outcome())
	}
	if lines := p.LastLines(); lines != "" && !p.Killed() {
		fmt.Fprintf(s.out, "its log, %s, ends with:\n%s\n", p.LogPath(), lines)
	}
}

// startAgain starts a process, unless it runs or a fault keeps it down.
func (s *supervisor) startAgain(p *process) {
	if p.running || p.fault.Kind == faults.Kill {
		return
	}
	if err := s.start(p); err != nil {
		s.log.Error("can't restart a process", "name", p.Name, "error", err)
		return
	}
	fmt.Fprintf(s.out, "%s runs again, pid %d\n", p.Name, p.PID())
}

// stop stops all processes. The faults end first and the gateway stops next, so that the gateway's
// last requests reach brokers.
func (s *supervisor) stop() {
	s.cancel()
	s.tasks.Wait()
	var gateways, brokers []*child.Process
	for _, p := range s.processes {
		if p.Name == gatewayName {
			gateways = append(gateways, p.Process)
		} else if p.running {
			p.pipe.Close()
			p.Signal(syscall.SIGCONT)
			brokers = append(brokers, p.Process)
		}
	}
	child.Stop(gateways)
	child.Stop(brokers)
	for _, p := range s.processes {
		if p.running {
			work.TellGuard(s.guard, p.PID(), false)
		}
	}
	s.spawner.Close()
}
