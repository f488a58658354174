package use

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// MirrorCmd is `shardstream mirror`.
type MirrorCmd struct {
	Create  mirrorCreateCmd  `cmd:"" help:"Create a read-only stream that follows a stream on AWS or in another cluster."`
	List    mirrorListCmd    `cmd:"" help:"List the mirrors and their lag."`
	Status  mirrorStatusCmd  `cmd:"" aliases:"describe" help:"Show a mirror's state, lag, last error, gaps and lease tables."`
	Release mirrorReleaseCmd `cmd:"" help:"Copy a lease table a last time, and let clients write to it."`
	Promote mirrorPromoteCmd `cmd:"" help:"Finish the copy, and make the mirror an ordinary stream."`
}

func (MirrorCmd) Help() string {
	return `A mirror has its source's shard ids, sequence numbers and arrival times, so all checkpoints stay valid. The gateway's
--delivery-roles names the sources. These commands call the cluster of the mirror, never the source.
'shardstream stream delete' deletes a mirror.

Examples:
  shardstream mirror create orders --role aws-prod --leases billing
  shardstream mirror status orders --wait
  shardstream mirror promote orders`
}

// mirrorFlags name a mirror and its cluster, and bound the wait for it.
type mirrorFlags struct {
	Name string `arg:"" name:"mirror" help:"The mirror's name or ARN."`
	connect.ClusterFlags
	Timeout time.Duration `default:"20m" env:"-" want:"more than 0" help:"How long the command may wait (${default})."`
	cli.JSONFlag
}

func (f *mirrorFlags) find(e *cli.Env) (m sdk.Mirror, err error) {
	if name, _ := parseStreamARN(f.Name); !cli.ValidName(name) {
		return m, cli.Usagef("%q: want a stream's name or ARN", f.Name)
	}
	if m.Client, err = f.Gateway(e, cli.ByDefault); err == nil {
		m.Name, err = sdk.StreamName(e.Ctx, m.Client, f.Name)
	}
	return m, err
}

// await runs a call that waits for a mirror, and shows why it waits. An interrupted wait fails, so that a script does not
// move its clients too early. unfinished is the predicate for that error.
func (f *mirrorFlags) await(e *cli.Env, m sdk.Mirror, unfinished string, call func(context.Context, sdk.Mirror) error) error {
	ctx, cancel := context.WithTimeout(e.Ctx, f.Timeout)
	defer cancel()
	var reason atomic.Pointer[string]
	reason.Store(new("the gateway has not answered"))
	m.WaitsFor = func(why string) { reason.Store(new(cell(why))) }
	m.Warn = func(warning string) { fmt.Fprintln(e.Stderr, "warning:", warning) }
	began := time.Now()
	stop := text.Progress(e.Stderr, func(time.Duration) string {
		return fmt.Sprintf("%v: %.70s", time.Since(began).Round(time.Second), *reason.Load()) // a wrapped line can't be erased
	})
	err := call(ctx, m)
	if stop(); err != nil && ctx.Err() != nil {
		return fmt.Errorf("mirror %s %s after %v: %s. You can repeat the command",
			m.Name, unfinished, time.Since(began).Round(time.Second), strings.TrimSuffix(*reason.Load(), "."))
	}
	return err
}
