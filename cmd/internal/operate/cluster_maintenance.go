package operate

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

type maintenanceCmd struct {
	Enter enterCmd `cmd:"" help:"Prepare a broker to be stopped."`
	Leave leaveCmd `cmd:"" help:"Put a broker back into service."`
}

func (maintenanceCmd) Help() string {
	return `A broker in maintenance hands over shard leadership but keeps its replicas, even if it is down for longer than
--replace-after. Only one broker can be in maintenance, and only if the others can do without it. It stays in
maintenance across restarts, until you run leave.

Examples:
  shardstream cluster maintenance enter node-2 --wait
  ssh node-2 sudo reboot
  shardstream cluster maintenance leave node-2 --wait`
}

type maintenanceFlags struct {
	changeFlags
	Wait     bool          `env:"-" help:"Wait until the change is complete, and show what blocks it. After Ctrl-C, the exit status is 1."`
	Interval time.Duration `default:"1s" want:"more than 0" help:"How often to check with --wait (${default})."`
	Node     string        `arg:"" help:"The broker, by its node id."`
}

type enterCmd struct{ maintenanceFlags }

func (enterCmd) Help() string {
	return `Fails if another broker is in maintenance, or if stopping this broker would block puts, make a shard unavailable
or break the metadata quorum. With --wait, it waits for its turn instead, and then until other brokers lead this
broker's shards. A cluster of one or two brokers can't avoid these risks, so the command ignores them there.

Examples:
  shardstream cluster maintenance enter node-2 --wait && ssh node-2 sudo systemctl restart shardstream-broker`
}

func (c *enterCmd) Run(e *cli.Env) error {
	cmd := &pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: c.Node}}}
	return c.run(e, cmd, "is in maintenance", "you can stop it", health.HandOverLeft)
}

type leaveCmd struct{ maintenanceFlags }

func (leaveCmd) Help() string {
	return `Ends the maintenance at once. With --wait, the command then waits until the broker runs and its replicas have caught up.
Shard leaders move back automatically. If the broker stays down, other brokers replace it after --replace-after.

Examples:
  shardstream cluster maintenance leave node-2 --wait`
}

func (c *leaveCmd) Run(e *cli.Env) error {
	cmd := &pb.Command{Op: &pb.Command_LeaveMaintenance{LeaveMaintenance: &pb.LeaveMaintenance{NodeId: c.Node}}}
	return c.run(e, cmd, "has left maintenance", "it is in sync", health.ReturnLeft)
}

// run proposes cmd, and then reports the broker's progress: once, or with --wait until the change is complete. left describes
// what the broker still has to do, and returns "" at the end. Each line reads "broker NAME STATE: TEXT", where TEXT is the
// result of left, or done.
func (f *maintenanceFlags) run(e *cli.Env, cmd *pb.Command, state, done string, left func(*health.View, string) string) error {
	index, err := f.propose(e, cmd)
	if err != nil {
		return err
	}
	prefix := fmt.Sprintf("broker %s %s: ", f.Node, state)
	leaves := cmd.GetLeaveMaintenance() != nil
	return f.follow(e, waitFlags{f.Wait, f.Interval}, index, leaves, func(v *health.View) (bool, error) {
		// The view includes cmd, so the opposite state can only come from a later command.
		if v.Meta.Broker(f.Node).GetMaintenance() == leaves {
			return false, fmt.Errorf("somebody else has changed the maintenance of broker %s: see 'shardstream cluster status'", f.Node)
		}
		rest := left(v, f.Node)
		if rest == "" && leaves && health.IsAvoided(v, f.Node) {
			done = "it has caught up, but puts avoid it because it is slow"
		}
		return rest == "", f.show(e, rest == "", prefix+cmp.Or(rest, done))
	})
}

// propose sends cmd. With --wait, it repeats cmd while the cluster refuses it for now.
func (f *maintenanceFlags) propose(e *cli.Env, cmd *pb.Command) (index uint64, err error) {
	for {
		result, err := f.Propose(e.Ctx, cmd)
		if _, later := errors.AsType[admin.NotYet](err); !later || !f.Wait {
			return result.GetIndex(), err
		}
		if err := cmp.Or(f.show(e, false, err.Error()), wait.For(e.Ctx, f.Interval)); err != nil {
			return 0, err
		}
	}
}

func (f *maintenanceFlags) show(e *cli.Env, done bool, line string) error {
	if f.JSON {
		return cli.PrintLine(e.Stdout, map[string]any{"done": done, "message": line})
	}
	return f.printNews(e, line)
}
