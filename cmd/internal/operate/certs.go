package operate

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/advice"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/deployment"
	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
)

// CertsCmd is `shardstream certs`: a small certificate authority for one cluster.
type CertsCmd struct {
	Dir string `default:"./certs" env:"-" placeholder:"DIR" help:"Directory of the certificate authority (${default} or ./cluster/certs, whichever has a CA)."`
	cli.JSONFlag

	Init   certsInitCmd   `cmd:"" help:"Create the certificate authority (CA) of a manually configured cluster."`
	Issue  certsIssueCmd  `cmd:"" help:"Create certificates for brokers, gateways, operators or backups."`
	Renew  certsRenewCmd  `cmd:"" help:"Extend the validity of certificates."`
	List   certsListCmd   `cmd:"" help:"List the certificates and their expiry."`
	Rotate certsRotateCmd `cmd:"" help:"Replace the CA, all private keys and the gossip key while the cluster runs."`
}

func (CertsCmd) Help() string {
	return `Each broker, gateway, operator and backup job has a certificate directory for mTLS. 'cluster init' creates the CA and the
servers' certificates. For a manually configured cluster, start with 'certs init', and pass each directory to --certs.

Examples:
  shardstream certs list
  shardstream certs renew
  shardstream certs issue operator alice
  shardstream certs issue backup backup --dir prod/certs`
}

// clusterCADir is where 'cluster init' creates the CA by default.
const clusterCADir = "cluster/" + deployment.CertsDir

// AfterApply chooses the default of --dir. If only ./cluster/certs has a CA, all subcommands except init use that directory. If
// ./certs has a CA too, the user must choose. kong calls AfterApply.
func (c *CertsCmd) AfterApply(command *kong.Context) error {
	switch {
	case cli.OriginOf(command, "dir").Rank != cli.ByDefault, !authority.Exists(clusterCADir):
	case authority.Exists(c.Dir):
		return cli.Usagef("there is a CA in %s and another in ./%s: choose one with --dir", c.Dir, clusterCADir)
	case command.Selected().Name != "init":
		c.Dir = clusterCADir
	}
	return nil
}

// announceDir makes suggested commands name the CA's directory.
func (c *CertsCmd) announceDir(e *cli.Env) {
	if filepath.Clean(c.Dir) != "certs" {
		e.SetTarget(func() advice.Target { return advice.Target{CADir: c.Dir} })
	}
}

// change locks and opens the CA, calls f, and lists the certificates with these names, or all certificates if names is empty. It
// then prints advice, and notes on expired certificates and on an unfinished rotation.
func (c *CertsCmd) change(e *cli.Env, names []string, advice string, f func(*authority.Authority) error) error {
	c.announceDir(e)
	defer lockDir(c.Dir)()
	a, err := authority.Open(c.Dir)
	if err != nil {
		return err
	}
	if err := f(a); err != nil {
		return err
	}
	holders, err := a.Holders()
	if err != nil {
		return err
	}
	report := certsReport{Certificates: []certificateRow{}}
	for _, h := range holders {
		if len(names) == 0 || slices.Contains(names, h.Name) {
			report.Certificates = append(report.Certificates, certificateRow{
				h.Name, filepath.Join(c.Dir, h.Name), h.Role, h.Expiry, append([]string{}, h.Hosts...),
			})
		}
	}
	if last := a.LastStep(); last != authority.Retire {
		report.NextStep = last.Next()
	}
	if err := errors.Join(c.Print(e, report, report.show), a.CheckStep(holders)); err != nil {
		return err
	}
	notes := new(strings.Builder)
	for _, h := range holders {
		if time.Now().After(h.Expiry) {
			fmt.Fprintf(notes, "The certificate of %s has expired, so no process loads its directory: run 'shardstream certs renew %[1]s', "+
				"or delete the directory.\n", h.Name)
		}
	}
	fmt.Fprint(notes, advice)
	if report.NextStep != "" {
		fmt.Fprintf(notes, "A rotation is under way. When all machines have their new files, run 'shardstream certs rotate %s'.\n",
			report.NextStep)
	}
	fmt.Fprint(c.Notes(e), e.Advice(notes.String()))
	return nil
}

// certsReport is what --json prints.
type certsReport struct {
	Certificates []certificateRow `json:"certificates"`
	NextStep     authority.Step   `json:"nextStep,omitempty"` // of a rotation that is under way
}

type certificateRow struct {
	Name    string    `json:"name"`
	Folder  string    `json:"folder"`
	Role    mtls.Role `json:"role"`
	Expires time.Time `json:"expires"`
	Hosts   []string  `json:"hosts"`
}

func (r certsReport) show(table io.Writer) {
	fmt.Fprintln(table, "FOLDER\tROLE\tEXPIRES\tHOSTS")
	for _, c := range r.Certificates {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", c.Folder, c.Role, c.Expires.Format(time.DateOnly), cli.Dash(strings.Join(c.Hosts, ",")))
	}
}

// copyAdvice returns how changed certificates reach their machines.
func (c *CertsCmd) copyAdvice() string {
	step := "Copy each directory to its machine again"
	parent := filepath.Join(c.Dir, "..")
	if _, err := os.Stat(filepath.Join(parent, deployment.PlanFile)); err == nil {
		step = fmt.Sprintf("Update the bundles with\n  shardstream cluster init --dir %s\nand install them again", advice.Quote(parent))
	}
	return "\n" + step + ". Brokers and gateways use new files within a second, without a restart.\n"
}

type certsInitCmd struct{}

func (certsInitCmd) Run(e *cli.Env, c *CertsCmd) error {
	c.announceDir(e)
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	defer lockDir(c.Dir)()
	secrets := filepath.Join(c.Dir, authority.SecretsFile)
	switch _, err := authority.Init(c.Dir); {
	case err == fs.ErrExist:
		return c.Printf(e, authorityReport{secrets, false}, "The authority %s exists already. Nothing has changed.", secrets)
	case err != nil:
		return err
	}
	return c.Printf(e, authorityReport{secrets, true}, "Created %s. Whoever has this file can join the cluster: keep it safe, "+
		"and away from the nodes.\n"+
		"Next, for each broker, gateway and operator: shardstream certs issue ROLE NAME", secrets)
}

type authorityReport struct {
	File    string `json:"file"`
	Created bool   `json:"created"`
}

type validityFlags struct {
	Days int `default:"365" env:"-" placeholder:"N" want:"1 to 3649" help:"How many days the certificates are valid from now (${default})."`
}

func (f validityFlags) expiry() time.Time { return time.Now().AddDate(0, 0, f.Days) }

type certsIssueCmd struct {
	Role  mtls.Role `arg:"" enum:"broker,gateway,operator,backup" help:"broker (replicates and votes), gateway (serves the Kinesis API), operator (runs 'shardstream cluster') or backup (reads all records)."`
	Names []string  `arg:"" name:"name" help:"A name for each certificate and its directory. Logs show this name."`
	Host  []string  `env:"-" placeholder:"HOST" help:"DNS names or IP addresses by which clients reach the Kinesis API. Only a certificate for --tls-cert needs them."`
	validityFlags
}

func (i *certsIssueCmd) Run(e *cli.Env, c *CertsCmd) error {
	return c.change(e, i.Names, "\nCopy each directory to its machine, and name it with --certs.\n", func(a *authority.Authority) error {
		for _, name := range i.Names {
			if err := a.Issue(authority.Holder{Name: name, Role: i.Role, Hosts: i.Host, Expiry: i.expiry()}); err != nil {
				return err
			}
		}
		return nil
	})
}

type certsRenewCmd struct {
	Names []string `arg:"" name:"name" optional:"" help:"The certificates to renew, by name or directory (default: all)."`
	validityFlags
}

func (r *certsRenewCmd) Run(e *cli.Env, c *CertsCmd) error {
	for i, name := range r.Names {
		if base := filepath.Base(name); filepath.Clean(name) == filepath.Join(c.Dir, base) { // as 'certs list' prints it
			r.Names[i] = base
		}
	}
	return c.change(e, r.Names, c.copyAdvice(), func(a *authority.Authority) error {
		holders, err := a.Holders()
		if err != nil {
			return err
		}
		for _, name := range r.Names {
			if !slices.ContainsFunc(holders, func(h authority.Holder) bool { return h.Name == name }) {
				return fmt.Errorf("%s has no certificate named %s: see 'shardstream certs list'", c.Dir, name)
			}
		}
		for _, h := range holders {
			h.Expiry = r.expiry()
			if len(r.Names) == 0 || slices.Contains(r.Names, h.Name) {
				if err := a.Issue(h); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

type certsListCmd struct{}

func (certsListCmd) Run(e *cli.Env, c *CertsCmd) error {
	return c.change(e, nil, "", func(*authority.Authority) error { return nil })
}

type certsRotateCmd struct {
	Step authority.Step `arg:"" enum:"add,use,retire" help:"The step to take: add, use or retire. Only retire asks for confirmation."`
	cli.ConfirmFlag
}

func (certsRotateCmd) Help() string {
	return `Rotate if a key was stolen, if an operator leaves, or before the CA expires. First delete the directories of those who
must lose their access. After each step, copy all directories to their machines before you take the next step.

Examples:
  shardstream certs rotate add      # everyone also trusts a new CA and gossip key
  shardstream certs rotate use      # everyone uses new keys and certificates
  shardstream certs rotate retire   # old certificates and the old gossip key stop working

The last step also revokes older temporary credentials of roles. If you use roles, and the key of a gateway or a
broker was stolen, rotate twice.`
}

func (r *certsRotateCmd) Run(e *cli.Env, c *CertsCmd) error {
	action := fmt.Sprintf("This permanently deletes the previous CA and gossip key from %s. "+
		"Nodes with the new files reject any machine that lacks the files of the step 'use'", c.Dir)
	return c.change(e, nil, c.copyAdvice(), func(a *authority.Authority) error {
		if r.Step == authority.Retire && a.LastStep() == authority.Use {
			if err := r.Confirm(e, action, "yes"); err != nil {
				return err
			}
		}
		return a.Rotate(r.Step)
	})
}
