// Package mirror has the commands that create, inspect and promote mirrors.
//
// They check flags and print results. Package api makes their calls to a gateway.
//
// A mirror is a read-only copy of a stream at another site, its source. These terms recur:
//   - A role is an entry of the gateway's --delivery-roles, with a source site's address and credentials. Its coverage says
//     which of that site's streams have no mirror.
//   - A lease table has the checkpoints of an application. A mirror copies it, until a release makes the copy writable.
//   - A standby is a queue, channel or mapping of the mirror that follows its counterpart at the source, and starts at the
//     promotion.
//   - A promotion makes a mirror an ordinary stream. A planned one waits for a fenced source, which rejects puts. A forced one
//     gives up a source that is lost. The drill is a dry run of a forced promotion.
//   - A replacement turns a fenced stream into a mirror, for a failback. It discards the records that the source lacks: the
//     older ones, from before the source's oldest record, and the diverged ones, which the source has never had.
//   - A loss is a harmful side effect, which the user must accept by its name with --accept-loss (package loss).
package mirror

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/loss"
	"shardstream/internal/parallel"
	"shardstream/internal/text"
)

// Cmd is `shardstream mirror`.
type Cmd struct {
	Create  createCmd  `cmd:"" help:"Create a read-only stream that follows a stream on AWS or in another cluster."`
	List    listCmd    `cmd:"" help:"List the mirrors and their lag."`
	Status  statusCmd  `cmd:"" aliases:"describe" help:"Show a mirror's state, lag, last error, gaps and lease tables."`
	Update  updateCmd  `cmd:"" help:"Change a mirror's lease tables, rate or poll interval, or resume it."`
	Release releaseCmd `cmd:"" help:"Copy a lease table one last time, and let clients write to it."`
	Promote promoteCmd `cmd:"" help:"Finish the copy, and make the mirror an ordinary stream."`
}

func (Cmd) Help() string {
	return `A mirror has its source's shard ids, sequence numbers and arrival times, so all checkpoints stay valid. The gateway's
--delivery-roles names the sources. These commands call the cluster of the mirror, never the source.
'shardstream stream delete' deletes a mirror.

Examples:
  shardstream mirror create orders --role aws-prod --leases billing
  shardstream mirror status orders --wait
  shardstream mirror promote orders`
}

// mirrorFlags name one mirror.
type mirrorFlags struct {
	Name string `arg:"" name:"mirror" help:"The mirror's name or ARN."`
	mirrorWaitFlags
}

// mirrorWaitFlags name the cluster of mirrors, and bound the wait for them.
type mirrorWaitFlags struct {
	connect.ClusterFlags
	Timeout time.Duration `default:"20m" env:"-" want:"more than 0" help:"How long the command may wait (${default})."`
	cli.JSONFlag
}

func (f *mirrorWaitFlags) find(e *cli.Env, nameOrARN string) (m api.Mirror, err error) {
	if name, _ := control.ParseStreamARN(nameOrARN); !cli.ValidName(name) {
		return m, cli.Usagef("%q: want a stream's name or ARN", nameOrARN)
	}
	if m.Client, err = f.Gateway(e.Ctx); err == nil {
		m.Name, err = sdk.StreamName(e.Ctx, m.Client, nameOrARN)
	}
	return m, err
}

// await runs a call that waits for a mirror, and shows why it waits. An interrupted wait fails, so that a script does not move
// its clients too early. unfinished completes that error's "mirror NAME ...", as in "has not caught up".
func (f *mirrorWaitFlags) await(e *cli.Env, m api.Mirror, unfinished string, call func(context.Context, api.Mirror) error) error {
	ctx, cancel := context.WithTimeout(e.Ctx, f.Timeout)
	defer cancel()
	var reason atomic.Pointer[string]
	reason.Store(new("the gateway has not responded"))
	m.WaitsFor = func(why string) { reason.Store(new(cli.Cell(why))) }
	m.Warn = func(warning string) { fmt.Fprintln(e.Stderr, "warning:", warning) }
	began := time.Now()
	stop := text.Progress(e.Stderr, func(time.Duration) string {
		return fmt.Sprintf("%v: %.70s", time.Since(began).Round(time.Second), *reason.Load()) // a wrapped line can't be erased
	})
	err := call(ctx, m)
	stop()
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("mirror %s %s after %v: %s. You can retry the command",
			m.Name, unfinished, time.Since(began).Round(time.Second), strings.TrimSuffix(*reason.Load(), "."))
	}
	return err
}

// mirrorOrAllFlags name one mirror, or with --all many.
type mirrorOrAllFlags struct {
	Name string `arg:"" optional:"" name:"mirror" help:"The mirror's name or ARN. Omit it with --all."`
	mirrorWaitFlags
}

func (f *mirrorOrAllFlags) checkName(all bool) error {
	switch {
	case all && f.Name != "":
		return cli.Usagef("--all takes no name, but got %q", f.Name)
	case !all && f.Name == "":
		return cli.Usagef("want a mirror's name, or --all")
	}
	return nil
}

// mirrorFailure is a mirror for which a command with --all has failed.
type mirrorFailure struct {
	Stream string `json:"stream"`
	Error  string `json:"error"`
	cause  error
}

// eachMirror calls f for each name, at most width at a time, and shows the progress. It returns the failures in the order
// of the names. done is the participle for the progress.
func (f *mirrorWaitFlags) eachMirror(
	e *cli.Env, client *kinesis.Client, names []string, width int, done string, call func(context.Context, int, api.Mirror) error,
) []mirrorFailure {
	ctx, cancel := context.WithTimeout(e.Ctx, f.Timeout)
	defer cancel()
	var finished atomic.Int64
	var lastWait atomic.Pointer[string]
	lastWait.Store(new(""))
	stop := text.Progress(e.Stderr, func(time.Duration) string {
		return fmt.Sprintf("%d of %d %s%.60s", finished.Load(), len(names), done, *lastWait.Load())
	})
	errs := make([]error, len(names))
	parallel.Each(names, width, func(i int, name string) {
		reason := "the gateway has not responded"
		note := func(why string) {
			reason = cli.Cell(why)
			lastWait.Store(new("; " + name + ": " + reason))
		}
		errs[i] = call(ctx, i, api.Mirror{Client: client, Name: name, WaitsFor: note, Warn: note})
		if errs[i] != nil && ctx.Err() != nil {
			errs[i] = fmt.Errorf("the command has stopped waiting: %s", reason)
		}
		finished.Add(1)
	})
	stop()
	failures := []mirrorFailure{}
	for i, err := range errs {
		if err != nil {
			failures = append(failures, mirrorFailure{names[i], err.Error(), err})
		}
	}
	return failures
}

// reportFailures prints each failure, and returns the command's error if there is one.
func reportFailures(e *cli.Env, failures []mirrorFailure, total int, participle string) error {
	for _, f := range failures {
		fmt.Fprintf(e.Stderr, "%s: %s\n", f.Stream, cli.Cell(f.Error))
	}
	if len(failures) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d streams are not %s. You can retry the command", len(failures), total, participle)
}

// checkMirrorLosses is loss.Check for causes that can quote a source.
func checkMirrorLosses(losses []loss.Loss, accepted []string) error {
	for i := range losses {
		losses[i].Cause = text.Printable([]byte(losses[i].Cause))
	}
	return loss.Check(losses, accepted)
}

// printLines prints warnings or notes, which can quote a source.
func printLines(e *cli.Env, prefix string, lines ...string) {
	for _, line := range lines {
		fmt.Fprintln(e.Stderr, prefix, text.Printable([]byte(line)))
	}
}
