package operate

import (
	"bytes"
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

The bundles also carry the directories files/broker and files/gateway, which the machines get at /etc/shardstream/files. In each,
a file named environment has the server's environment variables.

With localhost as the only host, it prepares a rehearsal instead of bundles: 'shardstream playground --dir DIR' then runs three
brokers and a gateway on this machine, with the directory's certificates, access keys and settings.

Examples:
  shardstream cluster init 10.0.0.1 10.0.0.2 10.0.0.3
  shardstream cluster init 10.0.0.4
  shardstream cluster init --dir prod --tls-host kinesis.example.org node-1=rack-a node-2=rack-b node-3=rack-c
  shardstream cluster init localhost`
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
	// Plan again under the locks, because another run may have changed the directory meanwhile.
	d, err := c.plan()
	if err != nil {
		return err
	}
	report := initReport{Created: d.IsNew(), Profile: d.Profile(), ProxyFile: d.Path(deployment.ProxyFile)}
	if report.ProfileFile, err = filepath.Abs(d.Path(deployment.ProfileFile)); err != nil {
		return err
	}
	oldProxy, _ := os.ReadFile(report.ProxyFile) // absent in a new directory
	if err := d.Generate(func(text []byte) error { return cli.CheckSyntax(command, text) }); err != nil {
		return err
	}
	if d.IsRehearsal() {
		result := map[string]any{"created": report.Created, "profile": report.Profile, "profileFile": report.ProfileFile}
		return c.Printf(e, result, "The rehearsal in %s is ready. Start its servers:\n  shardstream playground --dir %s", c.Dir, advice.Quote(c.Dir))
	}
	for _, m := range d.Machines {
		report.Machines = append(report.Machines, bundleRow{m.Host, m.NodeID(), m.EffectiveZone(), d.BundlePath(m)})
	}
	for _, m := range d.Removed() {
		report.Removed = append(report.Removed, m.Host)
	}
	interrupted := d.CheckServers(e.Ctx) // print the notes even after Ctrl-C: a second run would not repeat them
	newProxy, _ := os.ReadFile(report.ProxyFile)
	report.ProxyChanged = oldProxy != nil && !bytes.Equal(oldProxy, newProxy)
	report.Warnings = d.Warnings
	if err := c.Print(e, report, func(w io.Writer) { report.show(w, c.Dir) }); err != nil {
		return err
	}
	report.showNotes(e.Stderr)
	return interrupted
}

// initReport is what --json prints.
type initReport struct {
	Created     bool        `json:"created"`
	Machines    []bundleRow `json:"machines"`
	Profile     string      `json:"profile"`
	ProfileFile string      `json:"profileFile"`
	ProxyFile   string      `json:"proxyFile"`

	ProxyChanged bool     `json:"proxyChanged,omitempty"`
	Removed      []string `json:"removed,omitempty"` // hosts
	Warnings     []string `json:"warnings,omitempty"`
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

// showNotes prints the notes and warnings. They belong on stderr, because scripts run the ssh commands that appear on stdout.
func (r initReport) showNotes(w io.Writer) {
	if r.Created {
		fmt.Fprintln(w, "\nThe first installation permanently sets the account ID in ARNs (000000000000) and each machine's data directory\n"+
			"(/var/lib/shardstream/broker). To choose others, set account-id or data-dir in settings.yaml now, and run this command again.")
	} else {
		fmt.Fprintln(w, "\nTo apply changed settings to a running cluster, install with --restart, on one machine after the other.")
	}
	if r.ProxyChanged {
		fmt.Fprintf(w, "\n%s has changed. If you use it, copy it to your load balancers, and reload HAProxy.\n", r.ProxyFile)
	}
	for _, host := range r.Removed {
		fmt.Fprintf(w, removalFormat, host, deployment.ConfigDir)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "warning: %s\n", warning)
	}
}

const removalFormat = `
%[1]s gets no more bundles, so it would accept access keys that you revoke later. Stop its gateway and broker, and delete its secrets:
  ssh %[1]s sudo systemctl disable --now shardstream-gateway shardstream-broker
  ssh %[1]s sudo rm -rf %[2]s
This leaves the broker's data directory. Any copy of the machine's certificates works until it expires, or until you rotate the CA.
`
