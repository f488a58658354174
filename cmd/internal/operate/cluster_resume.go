package operate

import (
	"fmt"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/metadata"
)

type resumeDeliveriesCmd struct {
	changeFlags
	cli.ConfirmFlag
}

func (resumeDeliveriesCmd) Help() string {
	return `After 'shardstream restore', all mappings and channels wait, so that a practice restore delivers nothing to production.
Run this command if the restored cluster replaces the one that made the backup. Deliveries continue from their positions in
the backup, so the destinations can get some records again. Paused mappings stay paused.

Examples:
  shardstream cluster resume-deliveries --yes`
}

func (c *resumeDeliveriesCmd) Run(e *cli.Env) error {
	v, err := c.FetchView(e.Ctx)
	if err != nil {
		return err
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
