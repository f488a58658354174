package operate

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/advice"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/deployment"
)

type clusterInitCmd struct {
	Hosts   []string `arg:"" name:"host" optional:"" help:"The machines to add, each as HOST or HOST=ZONE. HOST is the DNS name or IP address at which the others reach it."`
	Dir     string   `default:"./cluster" env:"-" placeholder:"DIR" help:"The cluster's directory, created if absent. The client profile takes its name (${default})."`
	TLSHost []string `name:"tls-host" env:"-" placeholder:"HOST" help:"Add a DNS name or IP address to the certificates of all gateways, such as that of a load balancer. Repeatable."`
	Remove  []string `env:"-" placeholder:"HOST" help:"Drop a machine from the generated files, after 'cluster remove' has removed its broker. Repeatable."`
	cli.JSONFlag
}

func (clusterInitCmd) Help() string {
	return `Run this on your workstation. It creates a certificate authority (CA), an access key, a client profile, a configuration for
HAProxy, and one bundle per machine for 'cluster install'. It opens no connection.

Run it again to add a machine, after you renew the certificates, or after you edit keys.yaml, roles.yaml or settings.yaml
in the directory. It never replaces a secret.

Examples:
  shardstream cluster init 10.0.0.1 10.0.0.2 10.0.0.3
  shardstream cluster init 10.0.0.4
  shardstream cluster init --dir prod --tls-host kinesis.example.org node-1=rack-a node-2=rack-b node-3=rack-c`
}

// plan returns the directory with the changed plan. It writes nothing.
func (c *clusterInitCmd) plan() (*deployment.Directory, error) {
	if c.Dir == "" {
		return nil, cli.Usagef("--dir is empty: name the cluster's directory")
	}
	d, err := deployment.Open(c.Dir)
	if err != nil {
		return nil, err
	}
	if err := d.Change(c.Hosts, c.Remove, c.TLSHost); err != nil {
		return nil, cli.Usagef("%w", err)
	}
	return d, nil
}

func (c *clusterInitCmd) Run(e *cli.Env, command *kong.Context) error {
	if _, err := c.plan(); err != nil { // a bad host list must not even create the directory, which the lock needs
		return err
	}
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	defer lockDir(c.Dir)()
	defer lockDir(filepath.Join(c.Dir, deployment.CertsDir))()
	d, err := c.plan()
	if err != nil {
		return err
	}
	report := initReport{Created: d.IsNew(), Profile: d.Profile(), ProxyFile: d.Path(deployment.ProxyFile)}
	if report.ProfileFile, err = filepath.Abs(d.Path(deployment.ProfileFile)); err != nil {
		return err
	}
	if err := d.Generate(func(text []byte) error { return cli.CheckConfig(command, text) }); err != nil {
		return err
	}
	for _, m := range d.Machines {
		report.Machines = append(report.Machines, bundleRow{m.Host, m.NodeID(), m.EffectiveZone(), d.BundlePath(m)})
	}
	return c.Print(e, report, func(w io.Writer) { report.show(w, c.Dir) })
}

// initReport is what --json prints.
type initReport struct {
	Created     bool        `json:"created"`
	Machines    []bundleRow `json:"machines"`
	Profile     string      `json:"profile"`
	ProfileFile string      `json:"profileFile"`
	ProxyFile   string      `json:"proxyFile"`
}

type bundleRow struct {
	Host   string `json:"host"`
	Node   string `json:"node"`
	Zone   string `json:"zone"`
	Bundle string `json:"bundle"`
}

func (r initReport) show(w io.Writer, dir string) {
	if r.Created {
		fmt.Fprintf(w, "Created the files of a new cluster in %s. Back up that directory and keep it private: it has all secrets.\n", dir)
	} else {
		fmt.Fprintf(w, "The bundles in %s are up to date.\n", dir)
	}
	fmt.Fprintln(w, "\nInstall each bundle on its machine, which needs the deb or rpm package:")
	for _, m := range r.Machines {
		fmt.Fprintf(w, "  ssh %s sudo shardstream cluster install - < %s\n", m.Host, advice.Quote(m.Bundle))
	}
	fmt.Fprintf(w, "\nThen check the cluster:\n  export AWS_CONFIG_FILE=%s\n  shardstream cluster status --profile %s\n",
		advice.Quote(r.ProfileFile), r.Profile)
}
