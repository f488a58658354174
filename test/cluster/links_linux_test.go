package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/faults/chaos/powerfs"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// offeredLoad is what offer sends, in bytes per second.
const offeredLoad = 2_000_000

// threeZones has a broker and a gateway in each zone, and one stream.
type threeZones struct {
	*cluster
	*harness.Links
	t        *testing.T
	gateways []*process
	stored   atomic.Int64               // bytes of offer
	disks    map[*broker]*powerfs.Mount // see mountDisks
}

// startThreeZones calls prepare, which may be nil, before the nodes start.
func startThreeZones(t *testing.T, embedded bool, prepare func(*threeZones)) *threeZones {
	z := &threeZones{cluster: newCluster(t, 3), t: t}
	for i, b := range z.Brokers {
		g := b
		if b.WithGateway = embedded; !embedded {
			g = z.Add(harness.Gateway, fmt.Sprint("gateway-", i+1))
		}
		b.Zone, g.Zone = fmt.Sprint("zone-", i), fmt.Sprint("zone-", i)
		z.gateways = append(z.gateways, g)
	}
	z.Links = z.UseLinks(t)
	if prepare != nil {
		prepare(z)
	}
	z.up(t)
	proctest.CreateStream(t, z.through(0), stream, 8)
	z.awaitHealthy(t)
	return z
}

func (z *threeZones) through(gateway int) *kinesis.Client {
	return proctest.Client(z.gateways[gateway].Endpoint(), z.HTTP)
}

// roles returns the leader of the first shard, and a follower that does not lead raft.
func (z *threeZones) roles() (leader, follower *broker) {
	leader, raft := z.Named(z.describe(z.t, stream)[0].Leader), z.awaitHealthy(z.t).Raft.Leader
	return leader, z.Brokers[slices.IndexFunc(z.Brokers, func(b *broker) bool { return b != leader && b.Name != raft })]
}

// offer sends offeredLoad over two connections until the test ends. A slow put lowers the rate.
func (z *threeZones) offer() {
	const connections, records, size = 2, 10, 5000
	var writers sync.WaitGroup
	z.t.Cleanup(writers.Wait)
	for range connections {
		writers.Go(func() {
			k := z.through(0)
			for pace := time.Tick(connections * records * size * time.Second / offeredLoad); z.t.Context().Err() == nil; <-pace {
				in := &kinesis.PutRecordsInput{StreamName: new(stream), Records: make([]types.PutRecordsRequestEntry, records)}
				for i := range in.Records {
					in.Records[i] = types.PutRecordsRequestEntry{PartitionKey: new(rand.Text()), Data: make([]byte, size)}
					rand.Read(in.Records[i].Data)
				}
				if out, err := k.PutRecords(z.t.Context(), in); err == nil {
					z.stored.Add(size * int64(records-*out.FailedRecordCount))
				}
			}
		})
	}
}

// rates returns the acknowledged percentage of the offered load, for each of some periods.
func (z *threeZones) rates(periods int, period time.Duration) (percent []int) {
	for ticks := time.Tick(period); len(percent) < periods; {
		before := z.stored.Load()
		<-ticks
		percent = append(percent, int(100*float64(z.stored.Load()-before)/offeredLoad/period.Seconds()))
	}
	return percent
}

func TestLinksOfOneBrokerAreBad(t *testing.T) {
	form.Alone(t, "test-long", "links")
	for _, c := range []struct {
		name                 string
		leads, lossy, spread bool
	}{
		{"slow follower", false, false, false},
		{"slow leader", true, false, false},
		{"slow, with spread leaders", true, false, true},
		{"lossy follower", false, true, false},
		{"lossy leader", true, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			z := startThreeZones(t, false, func(z *threeZones) {
				if c.spread {
					z.BrokerFlags = append(z.BrokerFlags, "--leaders", "spread")
				}
			})
			leader, victim := z.roles()
			if c.leads {
				victim = leader
			}
			z.offer()
			before := z.rates(1, 2*time.Second)
			for _, other := range z.Hosts {
				if c.lossy {
					z.Both(z.Hosts[victim], other, network.Rule{Loss: 0.05})
				} else {
					z.Narrow(z.Hosts[victim], offeredLoad/4)
				}
			}
			t.Logf("percent of the load before: %v; in each 2 s: %v; from 20 to 40 s: %v",
				before, z.rates(10, 2*time.Second), z.rates(2, 10*time.Second))
			if !c.lossy { // TCP alone may cope with the loss
				z.awaitFinding(t, "broker "+victim.Name+" is slow", "rejoins")
				z.awaitFinding(t, "fewer in-sync replicas", "broker "+victim.Name+", whose lag grows")
			}
			proctest.Eventually(t, func() error {
				if now := z.rates(1, 3*time.Second); now[0] < before[0]*9/10 {
					return fmt.Errorf("puts stay at %v %%", now)
				}
				return nil
			})
			z.Heal()
			healed := time.Now()
			z.awaitHealthy(t)
			t.Logf("healthy %.0f s after the link", time.Since(healed).Seconds())
		})
	}
}

func TestLinksRaiseNoFalseAlarm(t *testing.T) {
	form.Alone(t, "test-long", "links")
	for name, strain := range map[string]func(*threeZones){
		"saturated CPUs": func(z *threeZones) {
			for range proctest.Count(z.t, "SHARDSTREAM_BUSY_PROCESSES", 4*runtime.NumCPU()) {
				proctest.Start(z.t, "busy", filepath.Join(z.t.TempDir(), "log"), exec.Command("sh", "-c", "while :; do :; done"))
			}
		},
		"saturated links": func(z *threeZones) {
			for _, b := range z.Brokers {
				z.Narrow(z.Hosts[b], offeredLoad)
			}
		},
		"a distant zone": func(z *threeZones) {
			_, far := z.roles()
			for _, b := range z.Brokers {
				if b != far {
					z.BetweenZones(far.Zone, b.Zone, network.Rule{Delay: 10 * time.Millisecond})
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			z := startThreeZones(t, false, nil)
			strain(z)
			z.expectNoSlowBroker()
		})
	}
}

// expectNoSlowBroker offers the load for ten minutes, and checks that no broker has counted as slow.
func (z *threeZones) expectNoSlowBroker() {
	t := z.t
	metric := func(b *broker, name string) float64 {
		value, err := b.Metric(t.Context(), name)
		must(t, err)
		return value
	}
	epochs := metric(z.Brokers[0], "shardstream_epochs")
	z.offer()
	t.Logf("percent of the load in each minute: %v", z.rates(proctest.Count(t, "SHARDSTREAM_MINUTES", 10), time.Minute))
	t.Logf("changes of shard leaders, for any reason: %v", metric(z.Brokers[0], "shardstream_epochs")-epochs)
	for _, b := range z.Brokers {
		if n := metric(b, "shardstream_slow_broker_findings_total"); n != 0 {
			t.Errorf("%s has found a slow broker %v times", b.Name, n)
		}
	}
}

// useAllShards writes to and reads from each shard through each gateway, with the SDK's retries, and returns the number of puts.
func (z *threeZones) useAllShards(ctx context.Context, shards []types.Shard) int {
	var clients sync.WaitGroup
	defer clients.Wait()
	for g := range z.gateways {
		for _, s := range shards {
			clients.Go(func() {
				if err := putAndGet(ctx, proctest.Retrying(z.through(g)), s); err != nil {
					z.t.Errorf("%s through %s: %v", *s.ShardId, z.gateways[g].Name, err)
				}
			})
		}
	}
	return len(z.gateways) * len(shards)
}

func putAndGet(ctx context.Context, k *kinesis.Client, s types.Shard) error {
	ctx, cancel := context.WithTimeout(ctx, proctest.MaxWait)
	defer cancel()
	put, err := k.PutRecord(ctx, &kinesis.PutRecordInput{
		StreamName: new(stream), PartitionKey: new("k"), ExplicitHashKey: s.HashKeyRange.StartingHashKey, Data: []byte(rand.Text()),
	})
	if err != nil {
		return err
	}
	at, err := k.GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
		StreamName: new(stream), ShardId: s.ShardId,
		ShardIteratorType: types.ShardIteratorTypeAtSequenceNumber, StartingSequenceNumber: put.SequenceNumber,
	})
	for got := new(kinesis.GetRecordsOutput); err == nil && len(got.Records) == 0; {
		got, err = k.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: at.ShardIterator})
	}
	return err
}

func TestLinksBetweenZonesAreCut(t *testing.T) {
	form.Alone(t, "test-long", "links")
	for _, embedded := range []bool{false, true} {
		for zone := range 3 {
			t.Run(fmt.Sprintf("zone %d, gateways in the brokers: %t", zone, embedded), func(t *testing.T) {
				t.Parallel()
				z := startThreeZones(t, embedded, nil)
				z.serveAcross(func() { z.BetweenZones(z.Brokers[zone].Zone, z.Brokers[(zone+1)%3].Zone, network.Rule{Cut: true}) })
			})
		}
	}
}

// serveAcross checks that all gateways serve all shards after a cut, and store each record once.
func (z *threeZones) serveAcross(cut func()) {
	t := z.t
	shards := proctest.Shards(t, z.through(0), stream)
	puts := z.useAllShards(t.Context(), shards)
	cut()
	began := time.Now()
	puts += z.useAllShards(t.Context(), shards)
	t.Logf("all gateways have written and read all shards after %.1f s", time.Since(began).Seconds())
	if got := history.MustReadAll(t, proctest.Retrying(z.through(0)), stream); len(got) != puts {
		t.Errorf("%d puts have stored %d records", puts, len(got))
	}
}

func TestGatewayRelaysAroundACutLink(t *testing.T) {
	t.Parallel()
	z := startThreeZones(t, false, nil)
	leader, _ := z.roles()
	z.serveAcross(func() { z.Set(z.Hosts[leader], z.Hosts[z.gateways[0]], network.Rule{Cut: true}) })
	z.awaitFinding(t, "can't reach broker "+leader.Name+" directly, and relays through", "requests succeed")
	z.awaitHealthy(t)
	if n, err := z.gateways[0].Metric(t.Context(), "shardstream_gateway_bad_paths"); n != 1 {
		t.Errorf("%v bad paths: %v", n, err)
	}
	z.Heal()
	z.awaitNoFinding(t, "relays through")
}
