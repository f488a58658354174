package operate

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"shardstream/admin"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/kubernetes"
	"shardstream/internal/mtls"
	"shardstream/internal/mtls/authority"
)

// KubernetesCmd has the jobs of deploy/helm/shardstream. They are commands, because the image has no shell.
type KubernetesCmd struct {
	Secrets   kubernetesSecretsCmd `cmd:"" help:"Create the Secrets of a cluster, and renew its certificates."`
	ScaleDown scaleDownCmd         `cmd:"" help:"Drain and remove the brokers that a smaller StatefulSet would stop."`
}

// runJob calls job with the pod's client. Other commands exit with status 0 after SIGTERM. A job
// must fail then, or Helm would continue although the job was only evicted.
func runJob(e *cli.Env, job func(*kubernetes.Client) error) error {
	k, err := kubernetes.InPod()
	if err == nil {
		err = job(k)
	}
	if e.Ctx.Err() != nil {
		return errors.New("stopped before the job was done: run it again")
	}
	return err
}

type kubernetesSecretsCmd struct {
	Authority string         `and:"certs" env:"-" placeholder:"SECRET" help:"Keep the certificate authority (CA) in this Secret, and issue or renew the certificates."`
	Broker    string         `and:"certs" env:"-" placeholder:"SECRET" help:"The brokers' certificate."`
	Gateway   string         `and:"certs" env:"-" placeholder:"SECRET" help:"The gateways' certificate."`
	Operator  string         `and:"certs" env:"-" placeholder:"SECRET" help:"The operators' certificate."`
	Backup    string         `and:"certs" env:"-" placeholder:"SECRET" help:"The certificate for backups."`
	Hosts     []string       `env:"-" placeholder:"HOST" help:"DNS names or IP addresses by which clients reach the gateways."`
	Rotate    authority.Step `enum:",add,use,retire" default:"" env:"-" placeholder:"STEP" help:"Take this step of 'shardstream certs rotate' first."`
	validityFlags
	Gossip string `env:"-" placeholder:"SECRET" help:"Create this Secret with a gossip key, unless it exists."`
	Keys   string `and:"keys" env:"-" placeholder:"SECRET" help:"Create this Secret with a keys.yaml, unless it exists."`
	Admin  string `and:"keys" env:"-" placeholder:"SECRET" help:"The first access key, for clients."`
}

func (c *kubernetesSecretsCmd) Run(e *cli.Env) error {
	return runJob(e, func(k *kubernetes.Client) (err error) {
		if c.Authority != "" {
			err = k.Issue(e.Ctx, kubernetes.Certificates{
				Authority: c.Authority, Hosts: c.Hosts, Expiry: c.expiry(), Rotate: c.Rotate,
				Roles: map[mtls.Role]string{mtls.Broker: c.Broker, mtls.Gateway: c.Gateway, mtls.Operator: c.Operator, mtls.Backup: c.Backup},
			})
		}
		if err == nil && c.Gossip != "" {
			err = k.CreateGossipKey(e.Ctx, c.Gossip)
		}
		if err == nil && c.Keys != "" {
			err = k.CreateAdminKey(e.Ctx, c.Keys, c.Admin)
		}
		if err == nil {
			fmt.Fprintln(e.Stdout, "the Secrets are up to date")
		}
		return err
	})
}

// brokerSet is the name of the brokers' StatefulSet and of its Service.
const brokerSet = "shardstream-broker"

// workloadsVariable lists the workloads whose number of replicas Helm is about to set, as RESOURCE/NAME. It is not a flag,
// because the chart and the image can be of different releases.
const workloadsVariable = "CHART_WORKLOADS"

type scaleDownCmd struct {
	Replicas int    `required:"" env:"-" placeholder:"N" want:"at least 1" help:"How many brokers stay."`
	Certs    string `required:"" placeholder:"DIR" help:"An operator's certificate."`
}

func (scaleDownCmd) Help() string {
	return `Drains and removes the brokers with the highest numbers, and deletes their volume claims, because a later pod of the same
name needs an empty disk. It does not resize the StatefulSet. If the command is interrupted, run it again.`
}

func (c *scaleDownCmd) Run(e *cli.Env) error {
	return runJob(e, func(k *kubernetes.Client) error {
		// Helm needs this before it sets the numbers of replicas, even if no broker leaves: see DisownReplicas.
		for workload := range strings.FieldsSeq(os.Getenv(workloadsVariable)) {
			if err := k.DisownReplicas(e.Ctx, workload); err != nil {
				return err
			}
		}
		have, err := k.Replicas(e.Ctx, brokerSet)
		if err != nil {
			return err
		}
		// Call no broker in this case: a cluster that is down must still accept upgrades.
		if have <= c.Replicas {
			fmt.Fprintln(e.Stdout, "no broker has to leave")
			return nil
		}
		flags := changeFlags{BrokerFlags: connect.BrokerFlags{Certs: c.Certs}}
		var surplus []string
		for i := range have {
			if pod := fmt.Sprintf("%s-%d", brokerSet, i); i < c.Replicas {
				flags.Broker = append(flags.Broker, pod+"."+brokerSet+":7070")
			} else {
				surplus = append(surplus, pod)
			}
		}
		if err := drainAll(e, flags, surplus); err != nil {
			return err
		}
		for _, pod := range surplus {
			// The claim is deleted only after raft has confirmed that the cluster does not need the disk.
			if err := (&removeCmd{changeFlags: flags, ConfirmFlag: cli.ConfirmFlag{Yes: true}, Node: pod}).Run(e); err != nil && !errors.As(err, new(admin.NotFound)) {
				return err
			}
			if err := k.DeleteClaim(e.Ctx, "data-"+pod); err != nil {
				return err
			}
		}
		return nil
	})
}

// drainAll drains those of the nodes that are members of the cluster. It starts all drains before
// it waits, so that no replica moves to a broker that leaves too.
func drainAll(e *cli.Env, flags changeFlags, nodes []string) error {
	v, err := flags.FetchView(e.Ctx)
	if err != nil {
		return err
	}
	for _, wait := range []bool{false, true} {
		for _, b := range v.Brokers() {
			if !slices.Contains(nodes, b.NodeId) {
				continue
			}
			if err := (&drainCmd{flags, waitFlags{Wait: wait, Interval: time.Second}, b.NodeId}).Run(e); err != nil {
				return err
			}
		}
	}
	return nil
}
