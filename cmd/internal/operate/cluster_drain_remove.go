package operate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/loss"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// changeFlags are the flags of the commands that change a cluster.
type changeFlags struct {
	connect.BrokerFlags
	JSON bool `name:"json" help:"Print JSON: one object per line, and with --wait one line per check."`

	shown string // the last line of progress
}

// waitFlags are the flags of commands that move replicas.
type waitFlags struct {
	Wait     bool          `env:"-" help:"Wait until the move is done, and show progress. Ctrl-C ends the command, not the move."`
	Interval time.Duration `default:"1s" want:"more than 0" help:"How often to check with --wait (${default})."`
}

type drainCmd struct {
	changeFlags
	waitFlags
	Node string `arg:"" help:"The broker, by its node id."`
}

func (drainCmd) Help() string {
	return `A drained broker keeps running, but gets no new replicas and leads no shards. Other brokers copy its replicas before it
drops them, so every shard keeps its full number of copies. If the broker is a Raft voter, another broker takes
over its vote. It stays drained, even after a restart, until you undrain or remove it. The command fails if too few
brokers would remain for the shards' copies.

Examples:
  shardstream cluster drain node-4 --wait && shardstream cluster remove node-4`
}

func (c *drainCmd) Run(e *cli.Env) error {
	w := &moveWatch{
		changeFlags: c.changeFlags, waitFlags: c.waitFlags,
		movement: func(v *health.View) health.Movement { return health.Drain(v, c.Node) },
		started:  fmt.Sprintf("broker %s is being drained", c.Node),
		done:     fmt.Sprintf("broker %s is drained: it holds no replicas; remove it with: shardstream cluster remove %s", c.Node, c.Node),
	}
	return w.run(e, &pb.Command{Op: &pb.Command_DrainBroker{DrainBroker: &pb.DrainBroker{NodeId: c.Node}}})
}

type undrainCmd struct {
	changeFlags
	Node string `arg:"" help:"The broker, by its node id."`
}

func (undrainCmd) Help() string {
	return `Cancels a drain, finished or not. Replicas that have moved stay where they are: see shardstream cluster rebalance.`
}

func (c *undrainCmd) Run(e *cli.Env) error {
	return c.Change(e, c.JSON, &pb.Command{Op: &pb.Command_UndrainBroker{UndrainBroker: &pb.UndrainBroker{NodeId: c.Node}}},
		fmt.Sprintf("broker %s is in use again", c.Node))
}

type removeCmd struct {
	changeFlags
	cli.ConfirmFlag
	cli.LossFlag
	Node string `arg:"" help:"The broker, by its node id."`
}

func (removeCmd) Help() string {
	return `Removes a broker from the cluster permanently. The command fails while the broker holds replicas: drain it first. You can
also drain a dead broker; other brokers then copy its replicas from each other.
While the metadata needs the broker's vote, the command waits for up to 2 minutes and prints the reason. After the
removal the broker's process ends by itself, and you can delete its data directory. With an empty directory, a broker
can join again under the same name.

Examples:
  shardstream cluster remove node-4`
}

func (c *removeCmd) Run(e *cli.Env) error {
	keepDisk, err := c.checkRecovery(e)
	if err != nil {
		return err
	}
	// The question precedes the checks below, so that they do not become stale while the user decides.
	if err := c.Confirm(e, c.action(), "yes"); err != nil {
		return err
	}
	v, err := c.FetchView(e.Ctx)
	if err != nil {
		return err
	}
	v.AskNodes(e.Ctx, &pb.NodeStatusRequest{})
	if health.UpgradeOf(v).RemovalEndsHold(c.Node) {
		return fmt.Errorf("only broker %s holds the upgrade, so removing it would make a rollback impossible: "+
			"restart another broker with --hold-upgrade, or run 'shardstream cluster upgrade finish'", c.Node)
	}
	cmd := &pb.Command{Op: &pb.Command_RemoveBroker{RemoveBroker: &pb.RemoveBroker{NodeId: c.Node}}}
	message := fmt.Sprintf("broker %s is removed: its process ends by itself", c.Node)
	if !keepDisk {
		message += "; delete its data directory"
	}
	if v.HasGateway(c.Node) {
		message += ". The gateway on its machine still serves clients: " + health.RemovedGatewayAdvice
	}
	for until := time.Now().Add(removeTimeout); ; {
		err := c.Change(e, c.JSON, cmd, message)
		later, isEarly := errors.AsType[admin.NotYet](err)
		if !isEarly || time.Now().After(until) {
			return err
		}
		_ = c.printNews(e, later.Error()) // the removal continues without its output
		if wait.For(e.Ctx, removeEvery) != nil {
			return err
		}
	}
}

// checkRecovery protects a broker during an unfinished recovery from quorum loss. The metadata then does not list the broker's
// copies, so the usual check for replicas would not stop the removal. A running broker is never removed in that state. For an
// unresponsive broker the operator can accept the risk, because its disk may be one of the lost ones.
//
// keepDisk reports that such a recovery is under way, so the command must not advise to delete the data directory.
func (c *removeCmd) checkRecovery(e *cli.Env) (keepDisk bool, _ error) {
	v, err := c.FetchView(e.Ctx)
	if err != nil || !v.AwaitsCopies() {
		return false, err
	}
	b := v.Meta.Broker(c.Node)
	if b == nil || b.State == pb.BrokerState_BROKER_STATE_GONE {
		return true, nil
	}
	risk := fmt.Sprintf("the recovery from quorum loss is unfinished, and the disk of broker %s may have the only copy of some records", c.Node)
	if v.IsRunning(e.Ctx, b) {
		return true, fmt.Errorf("%s: run '%s' first", risk, health.RecoverCommand(nil))
	}
	hidden := loss.Named(loss.Unchecked, "%s. The broker does not respond, and the recovery ignores a removed broker", risk)
	return true, loss.Check([]loss.Loss{hidden}, c.AcceptLoss)
}

func (c *removeCmd) action() string {
	return fmt.Sprintf("This permanently removes broker %s from the cluster at %s, if it holds no replicas. "+
		"The broker stops, and can rejoin only with an empty data directory", c.Node, strings.Join(c.Broker, ","))
}

// removeTimeout is how long remove waits for another broker to take over the removed broker's vote.
// A new broker usually gets a vote within half a minute.
const removeTimeout = 2 * time.Minute

const removeEvery = 500 * time.Millisecond

// follow fetches a view and passes it to show: once, or with --wait until show reports that it is done. index is the Raft index
// of the command that was just proposed. follow skips views below that index, because they lack the command's effect. replicas
// says whether the nodes also report their replicas.
func (f *changeFlags) follow(e *cli.Env, w waitFlags, index uint64, replicas bool, show func(*health.View) (done bool, _ error)) error {
	for {
		switch v, err := f.FetchViewAndStatus(e.Ctx, replicas); {
		case e.Ctx.Err() != nil, err != nil && !w.Wait:
			return cmp.Or(e.Ctx.Err(), err)
		case err != nil:
			fmt.Fprintf(e.Stderr, "%v; trying again\n", err)
		case v.Meta.Index < index: // this broker lags behind or is cut off: ask the next one
			f.Broker = append(slices.Clone(f.Broker[1:]), f.Broker[0])
		default:
			if done, err := show(v); err != nil || done || !w.Wait {
				return err
			}
		}
		if err := wait.For(e.Ctx, w.Interval); err != nil {
			return err
		}
	}
}

// printNews prints a line of progress unless it is the same as the last one, because a log needs no repeated lines.
func (f *changeFlags) printNews(e *cli.Env, line string) (err error) {
	if line != f.shown {
		_, err = fmt.Fprintln(cli.JSONFlag{JSON: f.JSON}.Notes(e), e.Advice(line))
	}
	f.shown = line
	return err
}

// moveWatch shows the progress of a command that moves replicas.
type moveWatch struct {
	changeFlags
	waitFlags
	movement      func(*health.View) health.Movement
	started, done string

	rate health.MoveRate
}

// run proposes cmd, and checks until the movement is done, or once without --wait.
func (w *moveWatch) run(e *cli.Env, cmd *pb.Command) error {
	result, err := w.Propose(e.Ctx, cmd)
	if err != nil {
		return err
	}
	err = w.follow(e, w.waitFlags, result.GetIndex(), true, func(v *health.View) (bool, error) {
		m := w.movement(v)
		m.Seconds = w.rate.SecondsLeft(time.Now(), m.Bytes)
		return m.Done, w.show(e, m)
	})
	if err != nil && e.Ctx.Err() != nil {
		_ = w.printNews(e, w.started+", and this continues") // Ctrl-C may have ended the output's reader too
		return nil
	}
	return err
}

func (w *moveWatch) show(e *cli.Env, m health.Movement) error {
	switch {
	case w.JSON:
		return cli.PrintLine(e.Stdout, m)
	case m.Done:
		return w.printNews(e, w.done)
	}
	return w.printNews(e, w.started+": "+m.String())
}
