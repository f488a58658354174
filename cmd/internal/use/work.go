package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/cmd/internal/work"
	"shardstream/internal/child"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

// WorkCmd is `shardstream work`.
type WorkCmd struct {
	queueFlags
	Command     []string      `arg:"" help:"The program and its arguments, after '--'. For pipes and environment variables, use sh -c '...'."`
	Concurrency int           `short:"j" default:"1" placeholder:"N" want:"1 to 1000" help:"Commands that run at the same time (${default})."`
	RetryAfter  time.Duration `default:"30s" want:"whole seconds from 0s to 1h" help:"Time from a failure to the record's next delivery."`
	Timeout     time.Duration `placeholder:"DURATION" want:"at least 0" help:"Stop a command after this time, and count it as failed (default: no limit)."`
	Visibility  time.Duration `default:"30s" want:"whole seconds from 1s to 1h" help:"How long records stay hidden if this worker dies. It replaces the queue's timeout. Commands may run longer."`
	MaxPause    time.Duration `default:"1m" want:"at least 0" help:"Longest pause between records while every command fails. 0 never slows down."`
	UntilEmpty  bool          `help:"Stop when no record is visible or in flight. After a failed delivery, wait for no retry. The exit status is 1 after a failed delivery or a signal, or if records of the queue have expired."`
	JSON        bool          `name:"json" env:"-" help:"At the end, print the numbers of acknowledged and failed deliveries as JSON. The commands' output goes to stderr."`
	cli.MissingFlag
}

func (WorkCmd) Help() string {
	return `The command gets the record's data on stdin, and RECORD_ID, RECORD_KEY and RECORD_RECEIVE_COUNT in its environment. Exit
status 0 acknowledges the record. Otherwise the record is redelivered, until the queue makes it a dead letter.

Start any number of workers, on any machines. A record stays hidden from the others while its command runs. Records have
no order, and a record can be delivered twice, so make the command idempotent. RECORD_ID is the same each time.

If 5 new records fail in a row, the worker pauses before each record until a command succeeds. If it can't start the
command, it exits. If the endpoint becomes unreachable, it retries.

Ctrl-C or SIGTERM lets the running commands finish. A second signal kills them, and their records are redelivered.

Examples:
  shardstream queue create resize photos --create-stream
  ls *.jpg | shardstream put photos
  shardstream work resize -j 4 -- sh -c 'f=$(cat); convert "./$f" -resize 200 "small/$f"'
  shardstream work hooks --timeout 1m -- curl -fsS --data-binary @- https://example.com/hook
  shardstream work resize --endpoint aws --region eu-central-1 -- ./resize.py`
}

// workReport is what --json prints.
type workReport struct {
	Acknowledged int `json:"acknowledged"`
	Failed       int `json:"failed"`
}

var errInterrupted = errors.New("interrupted; the queue may still have records")

func (c *WorkCmd) Run(e *cli.Env) error {
	if _, err := exec.LookPath(c.Command[0]); err != nil {
		return cli.Usagef("%w; for a line of shell, use sh -c '...'", err)
	}
	q, err := c.open(e)
	if c.UntilEmpty && e.Ctx.Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return err
	}
	guard, stopGuard, err := child.StartGuard("work-guard")
	if err != nil {
		return err
	}
	defer stopGuard()
	output := cli.JSONFlag{JSON: c.JSON}
	command := &work.Command{Args: c.Command, Stdout: e.Stdout, Stderr: e.RawStderr(), Guard: guard}
	if output.JSON {
		command.Stdout = command.Stderr
	}
	w := &work.Worker{
		Queue: q, Handle: command.Handle, Concurrency: c.Concurrency, Visibility: c.Visibility, RetryAfter: c.RetryAfter,
		MaxReceives: q.MaxReceives(), Timeout: c.Timeout, MaxPause: c.MaxPause, UntilEmpty: c.UntilEmpty, Log: e.Stderr,
	}
	if !c.UntilEmpty {
		fmt.Fprintf(e.Stderr, "waiting for records of %s; Ctrl-C lets running commands finish, a second Ctrl-C kills them\n", *q.QueueName)
	}
	// The worker stops at a signal, or when its output closes. The commands share that output, and would fail for each record
	// without it. Ctrl-C also ends the reader of a pipe, so the process first makes itself survive a closed output. Only then
	// does it stop the worker, which must still acknowledge its last records.
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	wanted := e.UntilOutputCloses()
	defer context.AfterFunc(wanted, func() {
		cli.SurviveClosedOutput()
		stop()
	})()
	n, err := w.Run(ctx)
	fmt.Fprintf(e.Stderr, "%s acknowledged, %s\n", text.Plural(n.Acknowledged, "record"), text.Plural(n.Failed, "failure"))
	err = cmp.Or(err, output.Print(e, workReport(n), func(io.Writer) {}))
	switch {
	case err != nil || !c.UntilEmpty:
		return err
	case wanted.Err() != nil:
		return errInterrupted
	case n.Failed > 0:
		return cli.ErrReported
	}
	backlog, err := q.Backlog(e.Ctx)
	if err != nil {
		return c.CheckMissing(loss.Named(loss.Unchecked, "queue %s is empty, but the check for expired records failed: %v", *q.QueueName, sdk.PlainError(err)))
	}
	if expired := backlog.GetLosses().GetExpired(); expired > 0 {
		return c.CheckMissing(loss.Records(expired, "queue %s is empty, but %s expired without an acknowledgement",
			*q.QueueName, text.Plural(expired, "record")))
	}
	return nil
}

// WorkGuardCmd is the process that cleans up after a killed command, such as WorkCmd or serve.PlaygroundCmd.
type WorkGuardCmd struct{}

func (WorkGuardCmd) Run(e *cli.Env) error {
	child.Guard(e.Stdin)
	return nil
}
