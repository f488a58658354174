package operate

import (
	"fmt"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

type resumeDeliveriesCmd struct {
	changeFlags
	Stream string `env:"-" placeholder:"NAME" help:"Instead resume the mappings, queues and channels that 'shardstream stream restore' has paused for this stream."`
	cli.ConfirmFlag
}

func (resumeDeliveriesCmd) Help() string {
	return `After 'shardstream restore', all mappings and channels wait, so that a practice restore delivers nothing to production.
Run this command if the restored cluster replaces the one that made the backup. Deliveries continue from their positions in
the backup, so the destinations can get some records again. Paused mappings stay paused.

Examples:
  shardstream cluster resume-deliveries --yes
  shardstream cluster resume-deliveries --stream orders`
}

func (c *resumeDeliveriesCmd) Run(e *cli.Env) error {
	v, err := c.FetchView(e.Ctx)
	if err != nil {
		return err
	}
	if c.Stream != "" {
		return c.resumeStream(e, v.Meta)
	}
	for s := range v.Meta.StreamsAfter("") {
		if metadata.PausedAfterRestore(s.Stream) {
			fmt.Fprintf(e.Stderr, "note: the deliveries of the restored stream %s stay paused until you add --stream %[1]s\n", s.Name)
		}
	}
	if !v.Meta.DeliveriesWait() {
		return cli.JSONFlag{JSON: c.JSON}.PrintDone(e, "no deliveries wait after a restore")
	}
	const action = "This starts the mappings and channels of the restored cluster at %s. " +
		"If the cluster that made the backup still runs, their destinations get the records of both"
	if err := c.Confirm(e, fmt.Sprintf(action, strings.Join(c.Broker, ",")), "yes"); err != nil {
		return err
	}
	return c.Change(e, c.JSON, metadata.ResumeDeliveries(), "mappings and channels are resumed")
}

func (c *resumeDeliveriesCmd) resumeStream(e *cli.Env, m *metadata.View) error {
	s := m.StreamByName(c.Stream)
	switch {
	case s == nil:
		return fmt.Errorf("there is no stream %s (see 'shardstream stream list')", c.Stream)
	case metadata.IsRestoring(s.Stream):
		return fmt.Errorf("the restore of stream %s has not ended yet", c.Stream)
	case !metadata.PausedAfterRestore(s.Stream):
		return cli.JSONFlag{JSON: c.JSON}.PrintDone(e, "no deliveries of stream "+c.Stream+" wait after a restore")
	}
	action := "This starts the mappings, queues and channels of stream " + c.Stream + " at their positions in the backup. " +
		"Their destinations get again what the original stream has delivered since"
	if err := c.Confirm(e, action, "yes"); err != nil {
		return err
	}
	resume := &pb.Command{Op: &pb.Command_ResumeStream{ResumeStream: &pb.ResumeStream{Name: c.Stream}}}
	return c.Change(e, c.JSON, resume, "the mappings, queues and channels of stream "+c.Stream+" are resumed")
}
