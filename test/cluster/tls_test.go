package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/admin/health"
	"shardstream/internal/mtls"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestMoveToTLSAndRotate moves a cluster from no TLS to TLS, renews all certificates, and rotates the
// authority and the gossip key, one machine at a time. Writers without retries put through two gateways,
// and none may get an error. If SHARDSTREAM_BEFORE is set, the cluster starts with that binary.
func TestMoveToTLSAndRotate(t *testing.T) {
	t.Parallel()
	before := cmp.Or(os.Getenv("SHARDSTREAM_BEFORE"), program)
	c := startClusterFrom(t, before, 3, nil, patientGateway...)
	second, endpoint := c.startGateway(t, "gateway-2", before, patientGateway...)
	second.AwaitReady(t)
	gateways, endpoints := []*process{c.gateway, second}, []string{c.endpoint, endpoint}
	machines := []*process{c.Brokers[0], c.gateway, c.Brokers[1], second, c.Brokers[2]}
	c.createStream(t, stream, shards)
	h := history.New()
	putThrough := func(gateway int, name string) *history.Load {
		return h.StartLoad(t, clientOf(endpoints[gateway], aws.NopRetryer{}), stream, fmt.Sprint(name, gateway), writers/2)
	}
	loads := []*history.Load{putThrough(0, "plain"), putThrough(1, "plain")}
	settle := func(step string) status {
		t.Helper()
		h.AwaitMore(t, 50)
		s := c.awaitHealthy(t)
		c.awaitGossip(t)
		t.Logf("%s: %s", step, loads[0].Phase())
		return s
	}

	a := newAuthority(t)
	a.run(t, "issue", "broker", "node-1", "node-2", "node-3")
	a.run(t, "issue", "gateway", "gateway", "gateway-2")
	a.run(t, "issue", "operator", "alice", "bob")
	for _, mode := range []string{"accept", "prefer", "require"} {
		c.checkAccess(t, "", "")
		for i, n := range c.Brokers {
			n.Flags = []string{"--certs", a.copy(t, n.Name), "--tls-mode", mode}
			restart(t, n, program)
			n.AwaitReady(t)
			if got := settle(mode + " on " + n.Name).Nodes[i].TLSMode; got != mode {
				t.Fatalf("%s has the mode %q, want %q", n.Name, got, mode)
			}
		}
		if mode != "prefer" {
			continue
		}
		c.useCerts(a.copy(t, "alice"))
		for i, g := range gateways {
			loads[i].NoErrors(t) // a load balancer would use only the other gateway now
			g.Stop(t, syscall.SIGTERM)
			g.Program, g.Flags = program, append(g.Flags, "--certs", a.copy(t, g.Name))
			g.StartAndWait(t)
			loads[i] = putThrough(i, "tls")
		}
	}
	c.checkAccess(t, "", "--certs")

	a.run(t, "renew", "--days", "500")
	renewed := time.Now().AddDate(0, 0, 499)
	for _, p := range machines {
		a.install(t, p)
		if at := int64(metric(t, p, `shardstream_certificate_expiry_timestamp_seconds{use="cluster"}`)); at < renewed.Unix() {
			t.Errorf("after the renewal, the metrics of %s have the expiry %s", p.Name, time.Unix(at, 0))
		}
	}
	for _, n := range settle("renew").Nodes {
		if at := time.UnixMilli(n.CertificateExpiryMs); at.Before(renewed) {
			t.Errorf("after the renewal, the status of %s has the expiry %s", n.Node, at)
		}
	}

	rotate := func(step string) {
		a.run(t, "rotate", step, "--yes")
		a.copy(t, "alice")
		for _, p := range machines {
			a.install(t, p)
			settle(step + " on " + p.Name)
		}
	}
	rotate("add")
	bob := a.copy(t, "bob") // keeps his old certificate but trusts both authorities, so only the brokers can refuse
	rotate("use")
	c.checkAccess(t, bob, "")
	rotate("retire")
	c.checkAccess(t, bob, "--certs")

	// This process has never known the old authority or the old gossip key.
	restart(t, c.Brokers[0], program)
	c.Brokers[0].AwaitReady(t)
	settle("restart")
	for _, l := range loads {
		l.NoErrors(t)
	}
	h.Verify(t, c.client(), stream)
}

// checkAccess asks each broker for the stream's description, with the certificate in a folder. Each
// broker must answer if refusal is empty. Otherwise it must refuse, and the error must contain refusal.
func (c *cluster) checkAccess(t *testing.T, certs, refusal string) {
	t.Helper()
	for _, n := range c.Brokers {
		proctest.Eventually(t, func() error { // the command times out on a busy machine
			_, errs, code := proctest.Command(program, nil, "stream", "describe", stream, "--broker", n.GRPC, "--certs="+certs)
			if code == 0 && refusal != "" {
				t.Fatalf("%s accepts --certs=%s", n.Name, certs)
			}
			if code != 0 && (refusal == "" || !strings.Contains(errs, refusal)) {
				return fmt.Errorf("%s with --certs=%s: %s", n.Name, certs, errs)
			}
			return nil
		})
	}
}

// awaitGossip waits until the gossip of each broker sees all brokers alive. No command prints this.
func (c *cluster) awaitGossip(t *testing.T) {
	t.Helper()
	proctest.Eventually(t, func() (err error) {
		for _, n := range c.Brokers { // gossip needs seconds to suspect a node, but logs a wrong key at once
			if strings.Contains(n.Output(), "cannot decrypt gossip") {
				t.Fatalf("%s cannot decrypt gossip", n.Name)
			}
		}
		var id *mtls.Identity
		if c.certs != "" {
			if id, err = mtls.Open(mtls.Config{Dir: c.certs, Roles: mtls.Roles}); err != nil {
				return err
			}
		}
		v, err := health.FetchView(t.Context(), id, strings.Split(c.Addresses(), ","))
		if err != nil {
			return err
		}
		v.AskNodes(t.Context(), &pb.NodeStatusRequest{})
		for name, n := range v.Nodes {
			members := n.Status.GetMembers()
			if len(members) != len(c.Brokers) || slices.ContainsFunc(members, func(m *pb.Member) bool { return m.State != "alive" }) {
				return fmt.Errorf("the gossip of %s sees %v %s", name, members, n.Problem)
			}
		}
		return nil
	})
}

// authority has the directory of `shardstream certs`, and a directory with the copies that machines use.
type authority struct{ dir, copies string }

func newAuthority(t *testing.T) authority {
	a := authority{t.TempDir(), t.TempDir()}
	a.run(t, "init")
	return a
}

func (a authority) run(t *testing.T, args ...string) {
	t.Helper()
	if _, errs, code := proctest.Command(program, nil, append([]string{"certs", "--dir", a.dir}, args...)...); code != 0 {
		t.Fatalf("certs %v: %s", args, errs)
	}
}

// copy copies a holder's folder to its machine, and returns the path of the copy.
func (a authority) copy(t *testing.T, name string) string {
	t.Helper()
	if out, err := exec.Command("cp", "-r", filepath.Join(a.dir, name), a.copies).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return filepath.Join(a.copies, name)
}

// install copies the folder of a running process, and waits until the process has read the new files.
func (a authority) install(t *testing.T, p *process) {
	t.Helper()
	old, files := len(p.Output()), []string{mtls.CertFile}
	issued, _ := os.ReadFile(filepath.Join(a.dir, p.Name, mtls.GossipFile))
	if installed, _ := os.ReadFile(filepath.Join(a.copies, p.Name, mtls.GossipFile)); !slices.Equal(issued, installed) {
		files = append(files, mtls.GossipFile)
	}
	a.copy(t, p.Name)
	proctest.Eventually(t, func() error {
		for _, file := range files {
			if !regexp.MustCompile(`is now in use.*` + file).MatchString(p.Output()[old:]) {
				return fmt.Errorf("%s has not read its new %s:\n%s", p.Name, file, p.LastLines(5))
			}
		}
		return nil
	})
}

// metric returns the value of a metric. name includes the labels.
func metric(t *testing.T, p *process, name string) (value float64) {
	t.Helper()
	value, err := p.Metric(t.Context(), name)
	must(t, err)
	return value
}

// TestCostOfTLS alternates between a cluster without TLS and a cluster with TLS, each with three brokers
// and a gateway. It prints puts a second, and the processor time of the four processes per put.
// Records have 1 KiB, and clients use plain HTTP in both cases.
func TestCostOfTLS(t *testing.T) {
	form.LongOnly(t)
	a := newAuthority(t)
	a.run(t, "issue", "broker", "broker")
	a.run(t, "issue", "gateway", "gateway")
	clusters := []*cluster{
		startCluster(t, 3, patientGateway...),
		startClusterOf(t, 3, []string{"--certs", a.copy(t, "broker")}, append([]string{"--certs", a.copy(t, "gateway")}, patientGateway...)...),
	}
	for _, c := range clusters {
		c.createStream(t, stream, shards)
		c.bench(t, "put-batch --duration 1s") // warms up
	}
	const rounds = 5
	compare := func(runs [2][]float64) string {
		off, on := slices.Sorted(slices.Values(runs[0])), slices.Sorted(slices.Values(runs[1]))
		return fmt.Sprintf("%.0f (%.0f to %.0f) | %.0f (%.0f to %.0f) | %+.0f%%",
			off[rounds/2], off[0], off[rounds-1], on[rounds/2], on[0], on[rounds-1], 100*(on[rounds/2]/off[rounds/2]-1))
	}
	table := "| bench | puts/s without TLS | with TLS | change | processor µs per put without TLS | with TLS | change |\n| --- | ---: | ---: | ---: | ---: | ---: | ---: |"
	for _, load := range []string{"put -c 1", "put -c 32", "put-batch --batch 500 -c 4"} {
		var rates, costs [2][]float64
		for run := range 2 * rounds {
			i := (run + 1) / 2 % 2 // 0, 1, 1, 0, 0, ...: neither cluster always runs first
			rate, cost := clusters[i].bench(t, load+" --duration 2s")
			rates[i], costs[i] = append(rates[i], rate), append(costs[i], cost)
		}
		table += fmt.Sprintf("\n| %s | %s | %s |", load, compare(rates), compare(costs))
	}
	t.Logf("median and range of %d runs; a put is one request:\n%s", rounds, table)
}

// bench runs `shardstream bench`. It returns the requests per second, and the processor time of the
// brokers and the gateway in µs per request.
func (c *cluster) bench(t *testing.T, args string) (rate, cost float64) {
	t.Helper()
	used := func() float64 {
		const name = "process_cpu_seconds_total"
		sum := metric(t, c.gateway, name)
		for _, n := range c.Brokers {
			sum += metric(t, n, name)
		}
		return sum
	}
	before := used()
	out, errs, code := proctest.Command(program, nil, append(strings.Fields("bench "+args), "--json", "--yes", "--stream", stream, "--endpoint", c.endpoint)...)
	var r struct {
		Requests, Seconds float64
		Errors            map[string]int
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != 0 || len(r.Errors) > 0 {
		t.Fatalf("bench %s: status %d\n%s%s", args, code, out, errs)
	}
	return r.Requests / r.Seconds, 1e6 * (used() - before) / r.Requests
}
