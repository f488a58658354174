package cluster

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// zonedCluster has a broker and a gateway in each of three zones, and a fan-out consumer at each gateway.
type zonedCluster struct {
	*cluster
	zones       []*cluster // the same cluster through each zone's gateway
	subscribers []*followers
	load        load
}

func startZoned(t *testing.T, prepare func(*zonedCluster)) *zonedCluster {
	c := &zonedCluster{cluster: newCluster(t, 3, "--leaders", "spread", "--acknowledge", "all")}
	for _, b := range c.Brokers {
		b.Zone = "zone-of-" + b.Name
		c.gateway = c.Add(harness.Gateway, "gateway-of-"+b.Name, patientGateway...)
		c.gateway.Env = []string{"SHARDSTREAM_ZONE=" + b.Zone} // the previous release would refuse the flag
		c.endpoint = c.gateway.Endpoint()
		c.zones = append(c.zones, new(*c.cluster))
	}
	prepare(c)
	c.up(t)
	c.load = c.createWithLoad(t, 3, 0)
	for _, zone := range c.zones {
		c.subscribers = append(c.subscribers, zone.subscribeAllAs(t, stream, zone.gateway.Name))
	}
	return c
}

// putAndCompare puts records, and checks that each zone's pollers and subscribers get the same ones in the same order.
func (c *zonedCluster) putAndCompare(t *testing.T, puts int) {
	t.Helper()
	for range puts {
		var entries []types.PutRecordsRequestEntry
		for range 30 {
			data := make([]byte, 2<<10)
			rand.Read(data)
			entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: new(rand.Text()), Data: fmt.Appendf(nil, "%x", data)})
		}
		must(t, c.load.Put(entries...))
	}
	acknowledged, _ := c.load.History.Counts()
	for i, zone := range c.zones {
		pushed := c.subscribers[i].await(t, acknowledged)
		history.Report(t, zone.gateway.Name, c.load.History.Check(pushed))
		if polled := history.MustReadAll(t, zone.client(), stream); !slices.Equal(polled, pushed) {
			t.Fatalf("%s: the %d polled records differ from the %d pushed ones", zone.gateway.Name, len(polled), len(pushed))
		}
	}
}

// sum adds up a metric of all nodes that have it.
func (c *zonedCluster) sum(t *testing.T, metric string) (sum float64) {
	for _, n := range c.Nodes() {
		value, _ := n.Metric(t.Context(), metric)
		sum += value
	}
	return sum
}

const (
	crossZoneReceived = `shardstream_gateway_cross_zone_bytes_total{direction="received"}`
	zoneReadsServed   = `shardstream_gateway_zone_reads_total{outcome="ok"}`
)

// crossZoneCost puts records, and returns the cross-zone bytes per stored byte that puts and six readers cause.
func (c *zonedCluster) crossZoneCost(t *testing.T) (puts, reads float64) {
	const appended, replicated = "shardstream_log_appended_bytes_total", "shardstream_replication_cross_zone_bytes_total"
	c.putAndCompare(t, 40)
	stored := c.sum(t, appended) / 3
	puts = (c.sum(t, replicated) + c.sum(t, `shardstream_gateway_cross_zone_bytes_total{direction="sent"}`)) / stored
	reads = c.sum(t, crossZoneReceived) / stored
	t.Logf("cross-zone bytes per stored byte: puts %.2f, three pollers and three subscribers %.2f", puts, reads)
	return puts, reads
}

func TestReadsStayInTheirZone(t *testing.T) {
	t.Parallel()
	c := startZoned(t, func(*zonedCluster) {})
	if puts, _ := c.crossZoneCost(t); puts < 2 {
		t.Errorf("the metrics count %.2f cross-zone bytes for each byte put, but replication alone needs 2", puts)
	}
	staysLocal := func() error { // on a busy machine, a follower can be too slow for a while
		before := c.sum(t, crossZoneReceived)
		c.putAndCompare(t, 10)
		if crossed := c.sum(t, crossZoneReceived) - before; crossed > 300<<10 {
			return fmt.Errorf("reads have moved %.0f bytes between zones", crossed)
		}
		return nil
	}
	proctest.Eventually(t, staysLocal)
	for i, f := range []fault{paused, killed} {
		f.begin(c.Brokers[i], t)
		c.putAndCompare(t, 0)
		c.putAndCompare(t, 3)
		f.end(c.Brokers[i], t)
		c.awaitHealthy(t)
	}
}

func TestReadFromLeader(t *testing.T) {
	t.Parallel()
	c := startZoned(t, func(c *zonedCluster) { c.GatewayFlags = append(c.GatewayFlags, "--read-from", "leader") })
	if _, reads := c.crossZoneCost(t); reads < 3.9 || c.sum(t, zoneReadsServed) > 0 {
		t.Errorf("reads cost %.2f cross-zone bytes per stored byte, want 4, and no read from a follower", reads)
	}
}

// The first zone has a broker of the previous release, and the second a gateway.
func TestPreviousReleaseInZones(t *testing.T) {
	t.Parallel()
	before := previousRelease(t)
	c := startZoned(t, func(c *zonedCluster) {
		c.Brokers[1].Env, c.Brokers[2].Env = holdEnv, holdEnv
		c.Brokers[0].Program, c.zones[1].gateway.Program = before, before
	})
	if _, reads := c.crossZoneCost(t); reads > 2 {
		t.Errorf("reads cost %.2f cross-zone bytes per stored byte, and 4 without followers", reads)
	}
	for _, next := range []string{program, before} { // the subscriptions continue through an upgrade and a rollback
		c.Brokers[0].Kill(t)
		c.Brokers[0].Program = next
		c.Brokers[0].StartAndWait(t)
		c.awaitHealthy(t)
		c.putAndCompare(t, 40)
	}
}
