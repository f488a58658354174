package operate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/deployment"
	"shardstream/internal/text"
)

type clusterInstallCmd struct {
	Bundle           string        `arg:"" help:"This machine's bundle from 'cluster init', or - for stdin."`
	Restart          bool          `env:"-" help:"Restart the servers whose settings or binary have changed. Wait until that is safe, and then until they are ready."`
	Timeout          time.Duration `default:"15m" env:"-" want:"more than 0" help:"How long each wait of --restart may take (${default})."`
	Overwrite        bool          `env:"-" help:"Replace files that were edited on this machine, and accept an outdated bundle. Either can bring back a revoked key. The replaced files are saved as FILE.replaced."`
	TakeOver         bool          `env:"-" help:"Like --overwrite, but also replace the configuration of another cluster. The services must be stopped. The broker keeps its data."`
	SkipAddressCheck bool          `env:"-" help:"Accept a bundle for an address that no interface of this machine has, as behind NAT."`
	SkipStartupCheck bool          `env:"-" help:"Accept a bundle even if a server fails its startup checks with it."`
	cli.LossFlag
	cli.JSONFlag
}

func (clusterInstallCmd) Help() string {
	return `Run this as root on a machine that has the deb or rpm package. It writes the bundle's files to /etc/shardstream. With the
machine's first bundle, it also enables and starts the broker and the gateway. It changes nothing if a server fails its startup
checks with the bundle, if a gateway would lose encryption keys, if the broker would start without its data, or if the bundle
skips a step of a CA rotation.

Certificates, access keys, delivery roles and keyrings take effect within seconds. Settings, environment variables and an upgraded
package need a restart: add --restart, on one machine after the other.

Examples:
  shardstream cluster install 10.0.0.1.tar.gz
  shardstream cluster install --restart 10.0.0.1.tar.gz`
}

func (c *clusterInstallCmd) Run(e *cli.Env) error {
	bundle, err := c.read(e)
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return errors.New("only root can install a bundle: run this command with sudo")
	}
	syscall.Umask(0o022) // a stricter umask would lock the services out of new directories
	defer lockDir(deployment.ConfigDir)()
	installer := deployment.Installer{
		System: deployment.Systemd{}, Root: "/", Overwrite: c.Overwrite, TakeOver: c.TakeOver, AcceptLoss: c.AcceptLoss,
		SkipAddressCheck: c.SkipAddressCheck, SkipStartupCheck: c.SkipStartupCheck, Restart: c.Restart, Timeout: c.Timeout,
		Progress: func(line string) { fmt.Fprintf(e.Stderr, "%s: %s\n", bundle.Host, line) },
	}
	result, err := installer.Install(e.Ctx, bundle)
	defer warnOfInstallation(e, result)
	if err != nil {
		showChanges(e.Stderr, bundle.Host, result)
		return err
	}
	return c.Print(e, result, func(w io.Writer) { showInstallation(w, bundle.Host, result) })
}

func warnOfInstallation(e *cli.Env, result deployment.Result) {
	for _, warning := range result.Warnings {
		fmt.Fprintf(e.Stderr, "warning: %s\n", warning)
	}
	for _, path := range result.Kept {
		fmt.Fprintf(e.Stderr, "warning: kept %s, which was edited on this machine: make the same change in the cluster's directory\n", path)
	}
	for _, unit := range result.NeedsRestart {
		fmt.Fprintf(e.Stderr, "warning: %s uses its previous settings or release until it restarts: run this command with --restart, on one machine after the other\n", unit)
	}
	for _, unit := range result.Stopped {
		fmt.Fprintf(e.Stderr, "warning: %s is stopped; to start it, run: systemctl enable --now %[1]s\n", unit)
	}
}

func (c *clusterInstallCmd) read(e *cli.Env) (deployment.Bundle, error) {
	if c.Bundle == "-" && text.IsTerminal(e.Stdin) {
		return deployment.Bundle{}, cli.Usagef("stdin is a terminal: copy the bundle to this machine, and name its file")
	}
	if c.Bundle == "-" {
		return deployment.ReadBundle(e.Stdin)
	}
	file, err := os.Open(c.Bundle)
	if err != nil {
		return deployment.Bundle{}, err
	}
	defer file.Close()
	return deployment.ReadBundle(file)
}

func showInstallation(w io.Writer, host string, r deployment.Result) {
	if len(r.Written)+len(r.Removed)+len(r.Started)+len(r.Restarted) == 0 {
		fmt.Fprintf(w, "%s: no file has changed. If you expected a change, run 'cluster init' on your workstation first.\n", host)
	}
	showChanges(w, host, r)
}

func showChanges(w io.Writer, host string, r deployment.Result) {
	list := func(verb string, names []string) {
		for _, name := range names {
			fmt.Fprintf(w, "%s: %s %s\n", host, verb, name)
		}
	}
	list("saved the previous file as", r.Backups)
	list("wrote", r.Written)
	list("removed", r.Removed)
	list("started", r.Started)
	list("restarted", r.Restarted)
}
