package operate

import (
	"fmt"
	"io"
	"os"
	"strings"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/upgradesteps"
	"shardstream/gateway/delivery/deliveryroles"
	pb "shardstream/proto/shardstream/v1"
)

type upgradeCmd struct {
	Status upgradeStatusCmd `cmd:"" help:"Show whether an upgrade is held, and which features wait for it to finish."`
	Finish upgradeFinishCmd `cmd:"" help:"Finalize a held upgrade. You can't roll back afterwards."`
}

func (upgradeCmd) Help() string {
	return `Brokers with --hold-upgrade store everything as the previous release does. You can try the new release for days,
and still roll back. Its new features wait until you finish the upgrade.

Examples:
  shardstream cluster upgrade status
  shardstream cluster upgrade finish`
}

type upgradeFlags struct {
	connect.BrokerFlags
	cli.JSONFlag
}

type upgradeStatusCmd struct {
	upgradeFlags
	RolesFile string `env:"-" placeholder:"FILE" help:"A copy of the gateways' --delivery-roles, to check the roles of mappings against policies."`
}

// upgradeStatus is what `cluster upgrade status --json` prints.
type upgradeStatus struct {
	health.Upgrade
	Steps []upgradesteps.Step `json:"steps"`
}

func (upgradeStatusCmd) Help() string {
	return `Until the upgrade is finished, it also names the streams, mirrors, channels and mappings for which you must act, and the
gateways and backup jobs of older releases. Run it before you upgrade the first server.
With --json, the state is pending, rolling, held or finished.

Examples:
  shardstream cluster upgrade status --roles-file cluster/roles.yaml
  shardstream cluster upgrade status --json | jq -r .state`
}

func (c *upgradeStatusCmd) Run(e *cli.Env) error {
	roles, err := c.functionRoles()
	if err != nil {
		return cli.Usagef("--roles-file %s: %w", c.RolesFile, err)
	}
	v, err := c.FetchViewAndStatus(e.Ctx, false)
	if err != nil {
		return err
	}
	u := health.UpgradeOf(v)
	steps := []upgradesteps.Step{}
	if u.State != health.UpgradeFinished {
		steps = upgradesteps.Find(v, roles)
	}
	return c.Print(e, upgradeStatus{u, steps}, func(w io.Writer) {
		list := func(title string, lines []string) {
			if len(lines) > 0 {
				fmt.Fprintf(w, "\n%s:\n  %s\n", title, e.Advice(strings.Join(lines, "\n  ")))
			}
		}
		fmt.Fprintf(w, "update: %s\n", u.Summary())
		printRollback(w, u)
		fmt.Fprint(w, "\nNODE\tVERSION\tHOLDS\n")
		for _, b := range u.Brokers {
			holds := "no"
			if b.Holds {
				holds = "yes"
			} else if b.Knows == 0 {
				holds = "no answer"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\n", b.Node, cli.Dash(b.Version), holds)
		}
		list(fmt.Sprint("These wait for level ", u.TargetLevel), u.Waiting)
		list("Before the upgrade can be finished", u.Blockers)
		list(fmt.Sprint("These have not shown that they support level ", u.TargetLevel), u.OlderPrograms())
		if u.State != health.UpgradeFinished {
			printUpgradeSteps(w, steps)
		}
		if u.State == health.UpgradeHeld && len(u.Blockers) == 0 {
			fmt.Fprintln(w, e.Advice("\nTo finalize the upgrade, after which you can't roll back: shardstream cluster upgrade finish"))
		}
	})
}

// functionRoles returns nil without --roles-file.
func (c *upgradeStatusCmd) functionRoles() (map[string]string, error) {
	if c.RolesFile == "" {
		return nil, nil
	}
	text, err := os.ReadFile(c.RolesFile)
	if err != nil {
		return nil, err
	}
	return deliveryroles.FunctionRoles(text)
}

func printUpgradeSteps(w io.Writer, steps []upgradesteps.Step) {
	if len(steps) == 0 {
		fmt.Fprintln(w, "\nNo stream, mirror, channel or mapping needs an upgrade step.")
		return
	}
	fmt.Fprintln(w, "\nThese need an upgrade step:")
	for _, s := range steps {
		fmt.Fprintf(w, "  %s\n    do: %s\n", s.What, cli.Advice(w, s.Do))
	}
}

func printRollback(w io.Writer, u health.Upgrade) {
	if len(u.RollbackTo) > 0 {
		fmt.Fprintf(w, "rollback: possible to release %s\n", strings.Join(u.RollbackTo, " or "))
	}
}

type upgradeFinishCmd struct {
	upgradeFlags
	cli.ConfirmFlag
}

func (upgradeFinishCmd) Help() string {
	return `You can't undo this: the previous release no longer starts on the cluster's data. Make a backup first, which that
release can restore. The command fails unless all brokers respond, and they and all connected gateways run the new release.
It warns about older backup jobs, which fail afterwards.
No broker restarts. You can leave --hold-upgrade set: it has no effect until the next upgrade.

Examples:
  shardstream backup s3://backups/shardstream && shardstream cluster upgrade finish --yes`
}

func (c *upgradeFinishCmd) Run(e *cli.Env) error {
	u, err := c.check(e)
	if err == nil && len(u.Blockers) == 0 {
		u, err = c.confirm(e, u)
	}
	switch {
	case err != nil:
		return err
	case len(u.Blockers) > 0:
		return fmt.Errorf("can't finish the upgrade, and nothing was changed: %s", strings.Join(u.Blockers, "; "))
	case u.State == health.UpgradeFinished:
		return c.PrintDone(e, fmt.Sprintf("no update is held: the cluster has metadata level %d", u.Level))
	}
	finish := &pb.Command{Op: &pb.Command_FinishUpgrade{FinishUpgrade: &pb.FinishUpgrade{Level: u.TargetLevel}}}
	return c.Change(e, c.JSON, finish, fmt.Sprintf("the update is finished: the cluster has metadata level %d", u.TargetLevel))
}

// confirm warns about older backup jobs, and asks the user. It then checks the brokers again,
// because one may be rolled back while the user decides.
func (c *upgradeFinishCmd) confirm(e *cli.Env, u health.Upgrade) (health.Upgrade, error) {
	for _, line := range u.OlderPrograms() {
		fmt.Fprintf(e.Stderr, "warning: not known to support level %d: %s\n", u.TargetLevel, line)
	}
	if u.State == health.UpgradeFinished || c.Yes {
		return u, nil
	}
	const action = "This permanently raises the cluster at %s to metadata level %d. You can then no longer roll back to the previous release"
	if err := c.Confirm(e, fmt.Sprintf(action, strings.Join(c.Broker, ","), u.TargetLevel), "yes"); err != nil {
		return u, err
	}
	return c.check(e)
}

// check asks all brokers. It counts older gateways among the blockers, because brokers would refuse them afterwards.
func (c *upgradeFinishCmd) check(e *cli.Env) (health.Upgrade, error) {
	v, err := c.FetchViewAndStatus(e.Ctx, false)
	if err != nil {
		return health.Upgrade{}, err
	}
	u := health.UpgradeOf(v)
	for _, g := range u.OlderGateways {
		u.Blockers = append(u.Blockers, "first upgrade the gateway "+g.String())
	}
	return u, nil
}
