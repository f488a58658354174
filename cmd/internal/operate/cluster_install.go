package operate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/deployment"
	"shardstream/internal/text"
)

type clusterInstallCmd struct {
	Bundle           string `arg:"" help:"This machine's bundle from 'cluster init', or - for stdin."`
	Overwrite        bool   `env:"-" help:"Replace files that were edited on this machine, and accept an outdated bundle. Either can bring back a revoked key."`
	TakeOver         bool   `env:"-" help:"Like --overwrite, but also replace the configuration of another cluster. The services must be stopped. The broker keeps its data."`
	SkipAddressCheck bool   `env:"-" help:"Accept a bundle for an address that no interface of this machine has, as behind NAT."`
	cli.JSONFlag
}

func (clusterInstallCmd) Help() string {
	return `Run this as root on a machine that has the deb or rpm package. It writes the bundle's files to /etc/shardstream. With the
machine's first bundle, it also enables and starts the broker and the gateway.

Later bundles restart nothing. Certificates, access keys and delivery roles take effect within seconds, and settings at
the next restart.

Examples:
  shardstream cluster install 10.0.0.1.tar.gz`
}

func (c *clusterInstallCmd) Run(e *cli.Env, command *kong.Context) error {
	bundle, err := c.read(e)
	if err != nil {
		return err
	}
	for _, name := range []string{deployment.BrokerConfig, deployment.GatewayConfig} {
		if err := cli.CheckConfig(command, bundle.Files[name]); err != nil {
			return fmt.Errorf("this machine's release, %s, can't use the bundle's %s: %w", e.Build.Version, name, err)
		}
	}
	if os.Geteuid() != 0 {
		return errors.New("only root can install a bundle: run this command with sudo")
	}
	syscall.Umask(0o022) // a stricter umask would lock the services out of new directories
	defer lockDir(deployment.ConfigDir)()
	installer := deployment.Installer{
		System: deployment.Systemd{}, Root: "/", Overwrite: c.Overwrite, TakeOver: c.TakeOver, SkipAddressCheck: c.SkipAddressCheck,
	}
	result, err := installer.Install(e.Ctx, bundle)
	if err != nil {
		return err
	}
	if err := c.Print(e, result, func(w io.Writer) { showInstallation(w, bundle.Host, result) }); err != nil {
		return err
	}
	for _, path := range result.Kept {
		fmt.Fprintf(e.Stderr, "warning: kept %s, which was edited on this machine: make the same change in the cluster's directory\n", path)
	}
	for _, unit := range result.NeedsRestart {
		fmt.Fprintf(e.Stderr, "warning: %s uses its previous settings until it restarts: see docs/operate/operations.md#do-a-rolling-restart-with-maintenance-mode\n", unit)
	}
	for _, unit := range result.Stopped {
		fmt.Fprintf(e.Stderr, "warning: %s is stopped; to start it, run: systemctl enable --now %[1]s\n", unit)
	}
	return nil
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
	if len(r.Written)+len(r.Started) == 0 {
		fmt.Fprintf(w, "%s: no file has changed. If you expected a change, run 'cluster init' on your workstation first.\n", host)
	}
	list := func(verb string, names []string) {
		for _, name := range names {
			fmt.Fprintf(w, "%s: %s %s\n", host, verb, name)
		}
	}
	list("saved the previous file as", r.Backups)
	list("wrote", r.Written)
	list("started", r.Started)
}
