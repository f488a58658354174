package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/health"
	"shardstream/metadata"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestPreviousReleasesUpgradeInAnyOrder upgrades three brokers and two gateways in a random order, while writers put
// through each gateway without retries. After each step, an operator promotes a mirror, fences a stream and trims it.
// SHARDSTREAM_SEEDS sets the number of orders for each release.
func TestPreviousReleasesUpgradeInAnyOrder(t *testing.T) {
	releases := []string{releaseIn(t, "SHARDSTREAM_110"), releaseIn(t, "SHARDSTREAM_120")}
	t.Parallel()
	for _, before := range releases {
		for seed := range uint64(proctest.Count(t, "SHARDSTREAM_SEEDS", 1)) {
			level := levelOf(t, before)
			t.Run(fmt.Sprintf("level %d seed %d", level, seed), func(t *testing.T) {
				t.Parallel()
				u := startOrderedUpgrade(t, before, releases[1])
				random := rand.New(rand.NewPCG(seed, uint64(level)))
				for step, i := range random.Perm(upgradeSteps) {
					u.upgrade(i)
					u.awaitLevel()
					u.operate(u.gateways[random.IntN(len(u.gateways))], mirrorName(step))
					u.expectService(step)
				}
				for _, l := range u.loads {
					l.Stop()
					l.NoErrors(t)
				}
				u.history.Verify(t, clientOf(u.gateways[0].Endpoint(), aws.NopRetryer{}), stream)
			})
		}
	}
}

const upgradeSteps = 5

func mirrorName(step int) string { return fmt.Sprint("mirror-", step) }

type orderedUpgrade struct {
	*cluster
	t            *testing.T
	gatewayFlags []string
	gateways     []*process
	loads        []*history.Load // by gateway
	history      *history.History
	level        uint32
}

// startOrderedUpgrade starts a cluster of one release, with a second gateway of another one, and a mirror for each step.
func startOrderedUpgrade(t *testing.T, before, other string) *orderedUpgrade {
	source := harness.New(t, program).Add(harness.Dev, "source", harness.SmallDisk...)
	for step := range upgradeSteps + 1 {
		source.Flags = append(slices.Clip(source.Flags), "--stream", mirrorName(step))
	}
	harness.Serve(t, source)
	flags := append([]string{"--delivery-roles", proctest.SourceRoles(t, source.Endpoint())}, patientGateway...)
	u := &orderedUpgrade{cluster: startClusterFrom(t, before, 3, nil, flags...), t: t, gatewayFlags: flags, history: history.New()}
	u.createStream(t, stream, shards)
	u.createStream(t, "trimmed", 1)
	for step := range upgradeSteps + 1 {
		u.put(source, mirrorName(step))
		u.expect(u.gateway, 0, "mirror create --poll 200ms --role "+proctest.SourceRole+" "+mirrorName(step))
	}
	second, _ := u.startGateway(t, "second-gateway", other, flags...)
	second.AwaitReady(t)
	u.gateways = []*process{u.gateway, second}
	u.loads = []*history.Load{u.loadAt(u.gateway), u.loadAt(second)}
	for step := range upgradeSteps + 1 {
		u.expect(u.gateway, 0, "mirror status --wait "+mirrorName(step))
	}
	return u
}

func (u *orderedUpgrade) loadAt(g *process) *history.Load {
	return u.history.StartLoad(u.t, clientOf(g.Endpoint(), aws.NopRetryer{}), stream, g.Name, 2)
}

func (u *orderedUpgrade) put(g *process, name string) {
	u.t.Helper()
	in := &kinesis.PutRecordInput{StreamName: &name, PartitionKey: new("k"), Data: []byte(g.Name)}
	if _, err := clientOf(g.Endpoint(), aws.NopRetryer{}).PutRecord(u.t.Context(), in); err != nil {
		u.t.Fatalf("%s fails a put to %s: %v", g.Name, name, err)
	}
}

// upgrade restarts a broker, or replaces a gateway as a load balancer would.
func (u *orderedUpgrade) upgrade(i int) {
	t := u.t
	if i < len(u.Brokers) {
		t.Log("upgrading", u.Brokers[i].Name)
		restart(t, u.Brokers[i], program)
		awaitHealthyCluster(t, u.Brokers[i])
		return
	}
	i -= len(u.Brokers)
	old, oldLoad := u.gateways[i], u.loads[i]
	t.Log("upgrading", old.Name)
	u.gateways[i], _ = u.startGateway(t, "upgraded-"+old.Name, program, u.gatewayFlags...)
	u.gateways[i].AwaitReady(t)
	u.loads[i] = u.loadAt(u.gateways[i])
	oldLoad.Stop()
	oldLoad.NoErrors(t)
	old.Stop(t, syscall.SIGTERM)
	u.Forget(old)
}

func isOlder(p *process) bool { return p.Program != program }

// awaitLevel waits until the cluster has the lowest level of its servers. Once the brokers are upgraded, the status must
// list each older gateway.
func (u *orderedUpgrade) awaitLevel() {
	u.level = metadata.FeatureLevel
	older := 0
	for _, p := range slices.Concat(u.Brokers, u.gateways) {
		if isOlder(p) {
			u.level = min(u.level, levelOf(u.t, p.Program))
			older++
		}
	}
	proctest.Eventually(u.t, func() error {
		var status health.Upgrade
		if err := u.Ask(u.t.Context(), &status, "cluster", "upgrade", "status"); err != nil {
			return err
		}
		if status.Level != u.level || !slices.ContainsFunc(u.Brokers, isOlder) && len(status.OlderGateways) != older {
			return fmt.Errorf("want level %d and %d older servers: %+v", u.level, older, status)
		}
		return nil
	})
}

func (u *orderedUpgrade) operate(g *process, mirror string) {
	u.expect(g, 0, "mirror promote --force --yes --accept-loss unfenced "+mirror)
	u.expect(g, metadata.FeatureFailover, "stream fence trimmed")
	u.expect(g, metadata.FeatureFailover, "stream unfence trimmed")
	u.expect(g, metadata.FeatureDiskSpace, "stream trim trimmed --before now --yes")
	if !slices.ContainsFunc(u.Brokers, isOlder) { // 1.2.0 does not know that a later release can do this
		u.expect(g, metadata.FeatureMirrorTrims, "stream trim --before 1h --yes "+mirrorName(upgradeSteps))
	}
}

// expect runs a command that must succeed from a level on. Below that level, it must fail and point to the upgrade.
func (u *orderedUpgrade) expect(g *process, level uint32, line string) {
	u.t.Helper()
	_, stderr, status := proctest.Command(program, nil, append(strings.Fields(line), "--endpoint", g.Endpoint())...)
	waits := status == 1 && strings.Contains(stderr, "upgrade")
	if u.level >= level && status != 0 || u.level < level && !waits {
		u.t.Fatalf("%s through %s at level %d: status %d: %s", line, g.Name, u.level, status, stderr)
	}
}

// expectService requires that each gateway reads all streams, and puts to those that are no mirrors.
func (u *orderedUpgrade) expectService(step int) {
	for _, g := range u.gateways {
		k := clientOf(g.Endpoint(), aws.NopRetryer{})
		history.MustReadAll(u.t, k, "trimmed") // the listing also brings the gateway's metadata up to date
		u.put(g, "trimmed")
		for i := range upgradeSteps + 1 {
			last := "source"
			if i <= step {
				u.put(g, mirrorName(i))
				last = g.Name
			}
			if reads := history.MustReadAll(u.t, k, mirrorName(i)); len(reads) == 0 || reads[0].Value != "source" || reads[len(reads)-1].Value != last {
				u.t.Fatalf("%s reads %v from %s", g.Name, reads, mirrorName(i))
			}
		}
	}
	u.history.AwaitMore(u.t, 50)
}

// A single broker has no peer that could tell it about a gateway, so it must wait for the gateway to connect again.
func TestPreviousReleaseIsNamedInGatewaysAndBackups(t *testing.T) {
	before := releaseIn(t, "SHARDSTREAM_120")
	t.Parallel()
	c := startClusterFrom(t, before, 1, nil, patientGateway...)
	c.createStream(t, stream, 1)
	location := t.TempDir()
	if _, stderr, status := proctest.Command(before, nil, "backup", location, "--broker", c.Addresses()); status != 0 {
		t.Fatal(stderr)
	}
	const gateway = "(release 1.2.0): it can return trimmed records"
	c.awaitUpgrade(t, gateway)
	restart(t, c.Brokers[0], program)
	c.Brokers[0].AwaitReady(t)
	backup := location + " (release 1.2.0)"
	for _, want := range []string{"it finishes when the older gateways", gateway, backup} {
		c.awaitUpgrade(t, want)
	}
	c.awaitFinding(t, "the upgrade waits for these gateways", "cluster upgrade status")
	awaitHealthyCluster(t, c.Brokers[0])

	_, stderr, status := proctest.Command(program, nil, "cluster", "upgrade", "finish", "--yes", "--broker", c.Addresses())
	if status != 0 || !strings.Contains(stderr, gateway) || !strings.Contains(stderr, backup) {
		t.Errorf("finish has status %d: %s", status, stderr)
	}
	c.awaitFinding(t, "lacks features of the cluster", "cluster upgrade status")
	l := startLoad(t, c.client(), stream, history.New(), 1)
	l.History.AwaitMore(t, 10)
	c.verify(t, l)
}
