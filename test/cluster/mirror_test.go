package cluster

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck"
	harness "shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/history"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// mirrorCommand runs `shardstream mirror VERB` for the test's stream at a gateway.
func mirrorCommand(t *testing.T, gateway *process, verb string, flags ...string) (string, error) {
	operator := harness.Cluster{Program: program, Env: proctest.ClientEnv("dev", "s")}
	return operator.Run(t.Context(), append([]string{"mirror", verb, stream, "--json", "--endpoint", gateway.Endpoint()}, flags...)...)
}

func mustMirror(t *testing.T, gateway *process, verb string, flags ...string) (m mirrorcheck.Mirror) {
	t.Helper()
	out, err := mirrorCommand(t, gateway, verb, flags...)
	must(t, err)
	must(t, json.Unmarshal([]byte(out), &m))
	return m
}

// sites are a source, its mirror behind a link, and a mirror of that mirror.
type sites struct {
	t              *testing.T
	source, mirror *cluster
	gateways       []*process // of the mirror
	link           *lake.Proxy
	third          *process
	attempts       atomic.Int64 // makes each record's data unique
}

func startSites(t *testing.T) *sites {
	s := &sites{t: t, source: startClusterOf(t, form.Size(1, 3), []string{"--shard-limits", "aws"}, impatientGateway...), mirror: newCluster(t, 3)}
	s.link = lake.NewProxy(t, s.source.endpoint)
	s.mirror.GatewayFlags = append(s.mirror.GatewayFlags, "--delivery-roles", proctest.SourceRoles(t, s.link.URL))
	s.gateways = []*process{s.mirror.addGateway(), s.mirror.Add(harness.Gateway, "second-gateway")}
	s.mirror.up(t)
	s.third = harness.New(t, program).Add(harness.Dev, "third",
		append([]string{"--transition-delay", "0s", "--delivery-roles", proctest.SourceRoles(t, s.mirror.endpoint)}, harness.SmallDisk...)...)
	harness.Serve(t, s.third)
	return s
}

// fill puts small records until it has count acknowledgements. It calls fault after the first tenth.
func (s *sites) fill(c *cluster, count int, fault func()) {
	var stored atomic.Int64
	var writers sync.WaitGroup
	k := c.client()
	for range 2 {
		writers.Go(func() {
			for ticks := time.Tick(20 * time.Millisecond); stored.Load() < int64(count) && s.t.Context().Err() == nil; <-ticks {
				entries := make([]types.PutRecordsRequestEntry, form.Size(20, 500))
				for i := range entries {
					n := s.attempts.Add(1)
					entries[i] = types.PutRecordsRequestEntry{PartitionKey: new(fmt.Sprint("k", n)), Data: fmt.Append(nil, n)}
				}
				if out, err := k.PutRecords(s.t.Context(), &kinesis.PutRecordsInput{StreamName: new(stream), Records: entries}); err == nil {
					stored.Add(int64(len(entries)) - int64(*out.FailedRecordCount))
				}
			}
		})
	}
	s.t.Cleanup(writers.Wait)
	await := func(want int) {
		proctest.Eventually(s.t, func() error {
			if n := stored.Load(); n < int64(want) {
				return fmt.Errorf("%d of %d records are stored", n, want)
			}
			return nil
		})
	}
	await(count / 10)
	fault()
	await(count)
	writers.Wait()
}

// reshard splits the source's first open shard. Then it merges the second child with the next shard.
func (s *sites) reshard() {
	t, k := s.t, proctest.Retrying(s.source.client())
	open := func() []types.Shard {
		shards, err := history.Covering(t, k, stream, types.ShardFilter{Type: types.ShardFilterTypeAtLatest})
		must(t, err)
		return shards
	}
	parent := open()[0]
	first, last := history.HashRange(parent)
	proctest.Split(t, k, stream, *parent.ShardId, new(big.Int).Rsh(first.Add(first, last), 1).String())
	shards := open()
	proctest.Merge(t, k, stream, *shards[1].ShardId, *shards[2].ShardId)
}

// handOver stops the gateway that copies, with a signal, and waits until the other one has taken over.
func (s *sites) handOver(signal syscall.Signal) (stopped *process) {
	takeovers := func(p *process) int { return strings.Count(p.Output(), "this gateway copies a mirror") }
	proctest.Eventually(s.t, func() error {
		m := mustMirror(s.t, s.gateways[0], "status")
		for _, p := range s.gateways {
			if _, port, _ := strings.Cut(p.API, ":"); strings.Contains(m.Gateway, ":"+port+"/") {
				stopped = p
				return nil
			}
		}
		return fmt.Errorf("the gateway %q copies", m.Gateway)
	})
	other := s.gateways[1-slices.Index(s.gateways, stopped)]
	before := takeovers(other)
	stopped.Signal(s.t, signal)
	proctest.Eventually(s.t, func() error {
		if takeovers(other) == before {
			return fmt.Errorf("%s has not taken over", other.Name)
		}
		return nil
	})
	return stopped
}

// TestMirrorThroughFaults_M1_M2_M3_M4 copies a million records while processes die at both sites. Then the source's
// site is lost, and the mirror's own mirror must follow the promotion.
func TestMirrorThroughFaults_M1_M2_M3_M4(t *testing.T) {
	t.Parallel()
	s, records := startSites(t), form.Size(8000, 1_000_000)
	s.source.createStream(t, stream, form.Size[int32](3, 24))
	mustMirror(t, s.gateways[0], "create", "--role", proctest.SourceRole, "--poll", "200ms")
	mustMirror(t, s.third, "create", "--role", proctest.SourceRole, "--poll", "200ms")
	restart := func(p *process) {
		p.Kill(t)
		p.StartAndWait(t)
	}
	faults := []func(){
		s.reshard,
		func() {
			restart(s.source.gateway)
			restart(s.source.leader(t, len(proctest.Shards(t, proctest.Retrying(s.source.client()), stream))-1))
		},
		func() { restart(s.mirror.Brokers[0]) },
		func() {
			s.link.Break(func(*http.Request) lake.Fault { return lake.CutAnswer })
			s.reshard()
			proctest.Eventually(t, func() error {
				if m := mustMirror(t, s.gateways[0], "status"); !strings.Contains(m.Error, "cannot reach the source") {
					return fmt.Errorf("without a link, the mirror is %+v", m)
				}
				return nil
			})
			s.link.Break(nil)
		},
		func() {
			killed := s.handOver(syscall.SIGKILL)
			killed.Wait(t)
			killed.StartAndWait(t)
		},
	}
	if form.Long() {
		faults = append(faults,
			func() { s.handOver(syscall.SIGSTOP).Signal(t, syscall.SIGCONT) }, // then two gateways copy for a moment
			func() {
				s.reshard()
				restart(s.mirror.Brokers[1])
				restart(s.third)
			},
			func() {
				for _, b := range s.mirror.Brokers {
					b.Kill(t)
				}
				s.reshard()
				harness.Serve(t, s.mirror.Brokers...)
			})
	}
	began := time.Now()
	for i, fault := range faults {
		s.fill(s.source, records/len(faults), fault)
		t.Logf("fault %d has ended after %v", i, time.Since(began).Round(time.Second))
	}
	compare := func(source *cluster, mirror *process, least int) int {
		t.Helper()
		if m := mustMirror(t, mirror, "status", "--wait", "--timeout", proctest.MaxWait.String()); m.State != mirrorcheck.MirrorCopying || m.Gaps > 0 {
			t.Fatalf("the mirror at %s is %+v", mirror.Name, m)
		}
		t.Logf("%s has caught up after %v", mirror.Name, time.Since(began).Round(time.Second))
		n, err := history.CompareMirror(t.Context(), source.client(), clientOf(mirror.Endpoint(), nil), stream, time.Time{})
		if err != nil || n < least {
			t.Fatalf("%s has %d equal records, want at least %d: %v", mirror.Name, n, least, err)
		}
		t.Logf("%s has %d equal records in %d shards", mirror.Name, n, len(proctest.Shards(t, source.client(), stream)))
		return n
	}
	copied := compare(s.source, s.gateways[1], records)

	s.source.Close()
	mustMirror(t, s.gateways[1], "promote", "--force", "--yes")
	s.fill(s.mirror, 100, func() {})
	compare(s.mirror, s.third, copied+100)
}
