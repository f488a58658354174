package function

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"syscall"
	"time"

	"shardstream/internal/child"
	"shardstream/internal/wait"
)

const (
	killAfter = 2 * time.Second // from SIGTERM or an init error to SIGKILL

	// A process that ends before its first call is replaced after a pause, which doubles.
	firstPause, maxPause = 100 * time.Millisecond, 5 * time.Second
)

var errTimeout = errors.New("timeout")

// process is one run of the command. The handlers of its runtime API use only the channels.
type process struct {
	asks       chan *ask
	answers    chan answer
	initErrors chan error
	ended      chan struct{} // closed when the process group is gone
	outcome    error         // set before ended is closed

	initError error
	current   *call
	isReady   bool // it has asked for an event
	hasRun    bool // it has received a call
}

// keepRunning runs one process after the other until ctx ends. It sends the result of the first start to started.
func (r *Runner) keepRunning(ctx context.Context, started chan<- error) {
	backoff := wait.Backoff{First: firstPause, Max: maxPause}
	for pause := backoff.First; ; {
		p := &process{asks: make(chan *ask), answers: make(chan answer), initErrors: make(chan error), ended: make(chan struct{})}
		err := r.run(ctx, p, func() {
			r.startFails.Store(false)
			if started != nil {
				started <- nil
				started = nil
			}
		})
		switch {
		case started != nil:
			started <- fmt.Errorf("the handler did not start: %w", err)
			return
		case ctx.Err() != nil:
			return
		case p.isReady:
			r.Log.Warn("replacing a process of the handler", "reason", err)
		default:
			r.startFails.Store(true)
			r.Log.Error("the handler did not start; trying again", "reason", err)
		}
		if p.hasRun {
			pause = backoff.First
		} else if wait.For(ctx, pause) == nil {
			pause = backoff.Next(pause)
		}
	}
}

// run starts a process, gives it calls, and returns why that ended. The process and its children
// are killed before an unfinished call fails, so that they do not run beside the retry.
func (r *Runner) run(ctx context.Context, p *process, ready func()) error {
	l, err := net.Listen("tcp", runtimeHost+":0")
	if err != nil {
		return err
	}
	// The server needs no timeouts, because it ends with the process.
	server := &http.Server{Handler: withoutBrowsers(p.runtimeAPI())}
	defer server.Close()
	go func() { _ = server.Serve(l) }() // if it fails, the process gets no events and is replaced

	life, end := context.WithCancel(context.Background())
	cmd := exec.CommandContext(life, r.Args[0], r.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = r.environment(l.Addr().String()), r.Stdout, r.Stderr
	signal := syscall.SIGKILL
	cmd.Cancel, cmd.WaitDelay = func() error { return syscall.Kill(-cmd.Process.Pid, signal) }, killAfter
	go func() {
		defer close(p.ended)
		release, err := child.StartGroup(cmd, r.Guard)
		if err != nil {
			p.outcome = err
			return
		}
		defer release()
		_ = cmd.Wait()                                      // ProcessState has the outcome
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if the group is empty
		p.outcome = fmt.Errorf("the process ended (%s)", cmd.ProcessState)
	}()

	err = r.feed(ctx, p, ready)
	if errors.Is(err, context.Canceled) {
		signal = syscall.SIGTERM
	}
	end()
	<-p.ended
	switch timedOut := errors.Is(err, errTimeout); {
	case p.current != nil && timedOut:
		err = fmt.Errorf("a call took longer than --timeout %s", r.Timeout)
		p.current.done <- failure("Sandbox.Timedout", fmt.Sprintf("Task timed out after %.2f seconds", r.Timeout.Seconds()))
	case p.current != nil:
		p.current.done <- failure("Runtime.ExitError", err.Error())
	case p.initError != nil && !p.isReady:
		err = p.initError
	case timedOut && p.isReady:
		err = fmt.Errorf("the process asked for no further event within %s", r.Timeout)
	case timedOut:
		err = fmt.Errorf("the process asked for no event within %s; %s", r.StartTimeout, needsClient)
	case !p.isReady && err == p.outcome && cmd.Process != nil:
		err = fmt.Errorf("%w before it asked for an event; %s", err, needsClient)
	}
	return err
}

const needsClient = "the command must run a runtime client of Lambda, as in 'python3 -m awslambdaric app.handler'"

// feed passes calls to a process until the process fails, or until ctx has ended and no call runs.
//
// The process is in one of three states. It waits for an event (asking is set), and only then takes a call. It runs a call
// (p.current is set), and only then ignores ctx. Otherwise it is starting or between two calls, and must ask before the limit
// expires. A nil channel disables the cases that do not apply in a state.
func (r *Runner) feed(ctx context.Context, p *process, ready func()) error {
	limit := time.NewTimer(r.StartTimeout) // runs unless the process waits for an event
	defer limit.Stop()
	var asking *ask
	for {
		var calls <-chan *call
		var gone, stop <-chan struct{}
		if asking != nil {
			calls, gone = r.calls, asking.gone
		}
		if p.current == nil {
			stop = ctx.Done()
		}
		select {
		case asking = <-p.asks:
			if p.current != nil {
				return errors.New("the process asked for the next event without a response to the previous event")
			}
			limit.Stop()
			if !p.isReady {
				p.isReady = true
				ready()
			}
		case <-gone:
			asking = nil
			limit.Reset(r.Timeout)
		case c := <-calls:
			c.deadline = time.Now().Add(r.Timeout)
			limit.Reset(r.Timeout)
			asking.call <- c
			asking, p.current, p.hasRun = nil, c, true
		case a := <-p.answers:
			known := p.current != nil && p.current.id == a.id
			a.known <- known
			if known {
				p.current.done <- a.result
				p.current = nil
				limit.Reset(r.Timeout)
			}
		case p.initError = <-p.initErrors:
			if !p.isReady {
				limit.Reset(killAfter) // the process may still print the error
			}
		case <-limit.C:
			return errTimeout
		case <-p.ended:
			return p.outcome
		case <-stop:
			return context.Canceled
		}
	}
}
