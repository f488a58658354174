package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/loss"
	"shardstream/internal/mtls"
	"shardstream/internal/text"
	"shardstream/internal/wait"
	pb "shardstream/proto/shardstream/v1"
)

// successorTimeout limits the wait for brokers that start again in a recovered cluster.
const successorTimeout = 5 * time.Minute

// successorProgress is the time between two progress messages during that wait.
const successorProgress = 10 * time.Second

// lostQuorum is the value of --accept-loss that accepts the loss of what only the lost disks had.
const lostQuorum = "quorum"

// forceMajority is the first step of `cluster recover` if the metadata has lost its quorum. The surviving brokers restart as a
// new cluster with a new id, the successor. It begins with the metadata of the founder, which is the surviving broker with the
// newest metadata. The operator must first declare each unresponsive broker lost with --gone, because its disk may be newer.
//
// forceMajority returns when the surviving brokers serve in the successor, and leaves their addresses in c.Broker. The second
// step, recoverCluster, then chooses a copy for each shard.
func (c *recoverCmd) forceMajority(e *cli.Env, id *mtls.Identity, m *health.QuorumLoss) error {
	if len(m.Obstacles) > 0 {
		return fmt.Errorf("nothing was changed: %s; then run this command again", strings.Join(m.Obstacles, "; "))
	}
	silent := m.Unresponsive()
	for _, node := range c.Gone {
		if i := slices.IndexFunc(m.Disks, func(d *health.Disk) bool { return d.Node == node }); i < 0 {
			return cli.Usagef("--gone %s: there is no such broker", node)
		} else if s := m.Disks[i].State; s != health.DiskSilent && s != health.DiskEmpty {
			return cli.Usagef("--gone %s: this broker responds; stop it if its disk must not be used", node)
		}
	}
	if !c.JSON {
		if err := printDisks(e.Stdout, m); err != nil {
			return err
		}
	} else if !slices.Contains(c.AcceptLoss, lostQuorum) {
		return errors.Join(cli.PrintJSON(e.Stdout, m), cli.ErrReported)
	}
	if slices.ContainsFunc(silent, func(node string) bool { return !slices.Contains(c.Gone, node) }) {
		return fmt.Errorf("nothing was changed: start %s; only if the disks are permanently lost, run: %s",
			strings.Join(silent, " and "), health.RecoverCommand(silent))
	}
	newer := loss.Named(lostQuorum, "This permanently gives up all that is newer than the metadata of %s", m.Founder)
	if err := c.accept(e, newer, m.Founder); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(e.Ctx, successorTimeout)
	defer cancel()
	if err := m.MoveToSuccessor(ctx, id); err != nil {
		return fmt.Errorf("%w; run this command again", err)
	}
	c.Broker = nil
	for _, d := range m.Disks {
		if d.Address != "" {
			c.Broker = append(c.Broker, d.Address)
		}
	}
	if !c.JSON {
		fmt.Fprintf(e.Stdout, "The brokers start again as cluster %s.\n\n", m.Successor)
	}
	return c.awaitSuccessor(ctx, e.Stderr, id, m)
}

// awaitSuccessor waits until all surviving brokers respond in the recovered cluster.
func (c *recoverCmd) awaitSuccessor(ctx context.Context, progress io.Writer, id *mtls.Identity, m *health.QuorumLoss) error {
	reported := time.Now()
	for {
		awaited := "the brokers to start"
		v, err := health.FetchView(ctx, id, c.Broker)
		if err == nil && v.Meta.Cluster.GetId() == m.Successor {
			v.AskNodes(ctx, &pb.NodeStatusRequest{})
			brokers := m.AwaitedBrokers(v, c.Gone)
			if len(brokers) == 0 && health.AllCopiesKnown(v, c.Gone) {
				// The next step asks this broker first, because the others may still have older metadata.
				c.Broker = slices.Insert(c.Broker, 0, v.AskedAt)
				return nil
			}
			awaited = cmp.Or(strings.Join(brokers, ", "), "the brokers to create their replicas")
		}
		if wait.For(ctx, 250*time.Millisecond) != nil {
			return errors.New("not all brokers respond in the recovered cluster yet: see their logs, and run this command again")
		}
		if time.Since(reported) >= successorProgress {
			fmt.Fprintln(progress, "waiting for", awaited)
			reported = time.Now()
		}
	}
}

func printDisks(w io.Writer, m *health.QuorumLoss) error {
	fmt.Fprint(w, "The metadata has lost its quorum.\n\n")
	table := cli.NewTable(w)
	fmt.Fprintln(table, "  NODE\tDISK\tMETADATA AS OF")
	for _, d := range m.Disks {
		fmt.Fprintf(table, "  %s\t%s\t%s\n", d.Node, d.State, cli.Dash(text.Time(d.MetadataMs)))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, `
If newer disks exist, put them back and start their brokers: then nothing is lost.
Otherwise the cluster can continue with the metadata of %s, and with the records on these disks:
  - Streams, reshards and settings that are newer than that metadata are lost.
  - Each open shard is closed, and a new shard takes its hash keys.
  - The other disks must never run again, because they could form a second cluster. Stop their brokers first.
`, m.Founder)
	return err
}
