package operate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"shardstream/admin"
	"shardstream/admin/health"
	"shardstream/admin/support"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
	"shardstream/internal/text"
	pb "shardstream/proto/shardstream/v1"
)

// SupportBundleCmd is `shardstream support-bundle`.
type SupportBundleCmd struct {
	connect.BrokerFlags
	Gateway  []string      `placeholder:"URL" help:"Kinesis endpoints of gateways to include, repeatable or comma-separated. Name each gateway, not a load balancer."`
	Region   string        `default:"us-east-1" env:"SHARDSTREAM_REGION,AWS_REGION,AWS_DEFAULT_REGION" help:"AWS region to sign requests to the gateways for (${default})."`
	Output   string        `short:"o" env:"-" placeholder:"FILE" help:"File to create, or - for stdout (default: shardstream-support-TIME.tar.gz)."`
	Duration time.Duration `default:"5s" env:"-" want:"0s to 10s" help:"Length of the CPU profiles, and time between the two readings of the metrics; at most 10s (${default})."`
	cli.JSONFlag
}

func (SupportBundleCmd) Help() string {
	return `Asks all brokers and the named gateways for their settings, recent log, profiles and metrics, and adds the metadata
and the report of 'cluster status'. The archive has no keys and no records. It does have names, tags, policies and addresses.

If a process does not respond, the command lists what is missing and continues. The exit status is 1 only if no archive was
written. Gateways with --auth sigv4 need an access key with full access in the usual AWS environment variables or profile.

Examples:
  shardstream support-bundle
  shardstream support-bundle --certs certs/alice --broker 10.0.0.1:7070 --gateway https://10.0.0.7:4567
  kubectl exec deploy/shardstream-operator -- /shardstream support-bundle -o - > bundle.tar.gz`
}

func (c *SupportBundleCmd) Run(e *cli.Env) (err error) {
	if c.Output == "-" && c.JSON {
		return cli.Usagef("--json needs stdout: give --output a file")
	}
	if c.Output == "-" && text.IsTerminal(e.Stdout) {
		return cli.Usagef("--output -: redirect stdout to a file")
	}
	id, err := c.Identity()
	if err != nil {
		return err
	}
	gateways, err := c.gateways(e.Ctx)
	if err != nil {
		return err
	}
	root := "shardstream-support-" + time.Now().UTC().Format("20060102T150405Z")
	name, out := "stdout", e.Stdout
	if c.Output != "-" {
		name = cmp.Or(c.Output, root+".tar.gz")
		file, openErr := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if openErr != nil {
			return fmt.Errorf("%w: name another file with --output, or - for stdout", openErr)
		}
		defer func() {
			if err = errors.Join(err, file.Close()); err != nil {
				_ = os.Remove(name)
			}
		}()
		out = file
	}
	return c.write(e, support.NewBundle(out, root), name, id, gateways)
}

func (c *SupportBundleCmd) write(e *cli.Env, b *support.Bundle, name string, id *mtls.Identity, gateways []support.Process) error {
	b.AddProcesses(e.Ctx, append(c.addCluster(e.Ctx, b, id), gateways...), c.Duration)
	files, missing, err := b.Close()
	switch {
	case e.Ctx.Err() != nil:
		return errors.New("interrupted")
	case err != nil:
		return fmt.Errorf("can't write %s: %w", name, err)
	}
	for _, line := range missing {
		fmt.Fprintln(e.Stderr, "missing:", line)
	}
	if files == 0 {
		return errors.New("no process responds: check --broker and --certs")
	}
	fmt.Fprintf(e.Stderr, "Wrote %s to %s.\n", text.Plural(files, "file"), name)
	return c.Print(e, bundleReport{name, files, append([]string{}, missing...)}, func(io.Writer) {})
}

// bundleReport is what --json prints.
type bundleReport struct {
	File    string   `json:"file"`
	Files   int      `json:"files"`
	Missing []string `json:"missing"`
}

// addCluster adds the metadata and the status, and returns the brokers to ask.
func (c *SupportBundleCmd) addCluster(ctx context.Context, b *support.Bundle, id *mtls.Identity) (brokers []support.Process) {
	v, err := c.FetchView(ctx)
	if err != nil {
		b.Add("metadata.json, status.txt, status.json", nil, err)
		for _, address := range c.Broker { // a broker that waits for its cluster still has a log
			brokers = append(brokers, brokerProcess(id, rpc.AnyNode, address))
		}
		return brokers
	}
	b.AddMetadata("metadata.json", v.Meta)
	v.AskNodes(ctx, &pb.NodeStatusRequest{Replicas: true, OnDisk: true, Lag: true})
	support.Withhold(v.Meta.Cluster) // nothing else uses this view
	for _, n := range v.Nodes {
		if n.Status != nil {
			support.Withhold(n.Status)
		}
	}
	report := health.Examine(v)
	var plain, structured bytes.Buffer
	err = errors.Join(printStatus(&plain, v, report), cli.PrintJSON(&structured, health.StatusOf(v, report)))
	b.Add("status.txt", plain.Bytes(), err)
	b.Add("status.json", structured.Bytes(), err)
	for _, m := range v.Brokers() {
		p := brokerProcess(id, m.NodeId, v.Address(m))
		brokers = append(brokers, p)
		if n := v.Nodes[m.NodeId]; n.Status != nil {
			b.AddMessage(p.Dir+"/node.json", n.Status)
		} else {
			b.Add(p.Dir+"/node.json", nil, errors.New(n.Problem))
		}
	}
	for _, m := range v.Members() {
		if v.Meta.Broker(m.NodeId) == nil && m.State == "alive" { // it has not joined yet
			brokers = append(brokers, brokerProcess(id, m.NodeId, m.GrpcAddress))
		}
	}
	return brokers
}

func brokerProcess(id *mtls.Identity, node, address string) support.Process {
	collect := func(ctx context.Context, part support.Part, d time.Duration) ([]byte, error) {
		conn, err := admin.DialTarget(id, rpc.Target{Node: node, Address: address}, admin.MaxSilence)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		answer, err := pb.NewSupportClient(conn).Collect(ctx, &pb.CollectRequest{Part: string(part), DurationMs: d.Milliseconds()})
		if err != nil {
			return nil, admin.BrokerError(address, err)
		}
		return answer.Gzip, nil
	}
	return support.Process{Dir: support.Dir("brokers", cmp.Or(node, address)), Collect: collect}
}

func (c *SupportBundleCmd) gateways(ctx context.Context) (list []support.Process, err error) {
	for _, endpoint := range slices.Compact(slices.Sorted(slices.Values(c.Gateway))) {
		u, err := url.Parse(endpoint)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return nil, cli.Usagef("--gateway %s: want http://HOST:PORT or https://HOST:PORT, the address of the Kinesis API", endpoint)
		}
		client, err := sdk.Connect(ctx, sdk.Target{Endpoint: endpoint, Region: c.Region, Profile: c.Profile})
		if err != nil {
			return nil, err
		}
		collect := func(ctx context.Context, part support.Part, d time.Duration) ([]byte, error) {
			var answer struct{ Gzip []byte }
			err := sdk.CallConsole(ctx, client, http.MethodPost, "support/"+string(part), map[string]int64{"durationMs": d.Milliseconds()}, &answer)
			return answer.Gzip, err
		}
		list = append(list, support.Process{Dir: support.Dir("gateways", u.Host), Collect: collect})
	}
	return list, nil
}
