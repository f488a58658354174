//go:build linux

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/lab"
	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// event returns the record with an id. The records fill three partitions of a table.
func event(id int) []byte {
	if isBad(id) {
		return fmt.Appendf(nil, `{"id":%d,`, id)
	}
	return fmt.Appendf(nil, `{"id":%d,"at":"2026-01-01T0%d:00:00Z"}`, id, id%3)
}

func isBad(id int) bool { return id%10_007 == 1 }

// lakeLab is a cluster that archives and delivers to a real S3 server and a real catalog.
type lakeLab struct {
	*lab.Lab
	s3, catalog *lake.Server
	proxies     []*lake.Proxy
}

// useLakeKeys sets the keys of the S3 server for all processes that the test starts.
func useLakeKeys(t *testing.T) {
	for _, variable := range lake.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

func startLakeLab(t *testing.T, seed uint64, schemas string) *lakeLab {
	if os.Getuid() != 0 {
		t.Skip("needs root for network namespaces")
	}
	l := &lakeLab{s3: lake.StartS3(t, "lake", "archive")}
	l.catalog = lake.StartCatalog(t, l.s3)
	useLakeKeys(t)
	prepare := func(clients *network.Host, cfg *lab.Config) {
		for _, server := range []*lake.Server{l.s3, l.catalog} {
			var listener net.Listener
			must(t, clients.Inside(func() (err error) { listener, err = net.Listen("tcp", clients.Address+":0"); return err }))
			l.proxies = append(l.proxies, lake.NewProxyOn(t, listener, server.URL))
		}
		cfg.Args = []string{"--archive", "s3://archive/cluster", "--archive-endpoint", l.proxies[0].URL, "--archive-after", "2s"}
		cfg.GatewayArgs = []string{"--delivery-endpoint", l.proxies[0].URL, "--iceberg-catalog", l.proxies[1].URL, "--schemas", schemas}
	}
	var err error
	if l.Lab, err = lab.New(t.Context(), lab.Config{Dir: t.TempDir(), Program: program, Brokers: 3, Gateways: 2, Keyring: true, Seed: seed, Prepare: prepare}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, p := range l.Processes() {
			for _, crash := range p.Crashes() {
				t.Error(crash)
			}
			if t.Failed() {
				t.Logf("the log of %s ends with:\n%s", p.Name, p.LastLines(30))
			}
		}
		l.Close()
	})
	return l
}

func (l *lakeLab) channel(t *testing.T, args ...string) string {
	t.Helper()
	out, err := l.Run(t.Context(), append([]string{"channel", args[0], "--endpoint", l.Endpoint(0)}, args[1:]...)...)
	if err != nil {
		t.Fatal(err, out)
	}
	return out
}

// TestLakeUnderFaults delivers SHARDSTREAM_RECORDS records to objects and to a table, while brokers,
// gateways, the store and the catalog fail. Each record must arrive once (D1). The brokers keep
// records for only two seconds, so the channels and the checker also read from the archive (T3).
func TestLakeUnderFaults(t *testing.T) {
	seed, total := proctest.Seed(t), proctest.Count(t, "SHARDSTREAM_RECORDS", 500_000)
	l := startLakeLab(t, seed, "testdata/schemas")
	clients := []*kinesis.Client{proctest.Client(l.Endpoint(0), l.HTTP(15*time.Second)), proctest.Client(l.Endpoint(1), l.HTTP(15*time.Second))}
	proctest.CreateStream(t, clients[0], stream, 4)
	l.channel(t, "create", "objects", "--stream", stream, "--bucket", "lake", "--freshness", "1s", "--compression", "gzip")
	l.channel(t, "create", "table", "--stream", stream, "--bucket", "lake", "--freshness", "1s", "--table", "lake.events", "--schema", "test/events", "--partition-column", "at")

	// The records are spread over the faults, so that each fault meets rounds at work.
	faults := l.faults(t, rand.New(rand.NewPCG(seed, 0)))
	episodes := len(faults) * (1 + total/4_000_000)
	w := &eventWriter{clients: clients, encode: event}
	defer w.start(t.Context())()
	for i := range episodes {
		f := faults[i%len(faults)]
		w.allowed.Store(int64(total * (i + 1) / episodes))
		w.awaitAcknowledged(t, total*(2*i+1)/(2*episodes))
		heal := f.begin()
		_ = wait.For(t.Context(), f.lasts) // this is the fault's duration, not a wait for a result
		heal()
		must(t, l.Healthy(t.Context()))
		t.Logf("%9d records acknowledged after: %s", w.count.Load(), f.name)
	}
	w.awaitAcknowledged(t, total)
	acknowledged := w.stop()

	want := readEvents(t, proctest.Client(l.Endpoint(0), l.HTTP(proctest.MaxWait)), acknowledged, idOf)
	for _, name := range []string{"objects", "table"} {
		t.Log(l.channel(t, "status", name, "--wait", "--accept-loss", fmt.Sprint(len(want.bad))))
	}
	for _, b := range l.Brokers {
		loaded, _ := b.Metric(t.Context(), "shardstream_archive_downloaded_bytes_total")
		t.Logf("%s has read %.0f MB from the archive since its last start", b.Name, loaded/1e6)
	}
	want.checkObjects(t, filepath.Join(l.s3.Dir, "lake", "kinesis-channel", "objects"))
	want.checkTable(t, "read_table.py", l.catalog.URL, l.s3.URL)
	for _, name := range []string{"objects", "table"} {
		want.checkDeadLetters(t, filepath.Join(l.s3.Dir, "lake", "kinesis-channel", "errors", name))
	}
}

type lakeFault struct {
	name  string
	lasts time.Duration
	begin func() (heal func())
}

// faults returns each kind of fault once, in random order.
func (l *lakeLab) faults(t *testing.T, random *rand.Rand) []lakeFault {
	kill := func(ps ...*lab.Process) func() {
		for _, p := range ps {
			p.Kill()
		}
		return func() {
			for _, p := range ps {
				must(t, p.Start())
			}
			for _, p := range ps {
				must(t, p.Ready(t.Context()))
			}
		}
	}
	pause := func(p *lab.Process) func() {
		p.Pause()
		return p.Resume
	}
	shape := func(host *network.Host, rule network.Rule) func() {
		for _, other := range l.Processes() {
			if other.Host != host {
				l.Network.Both(host, other.Host, rule)
			}
		}
		return l.Network.Heal
	}
	restart := func(s *lake.Server) func() {
		s.Kill(t)
		return func() { s.Start(t) }
	}
	spoil := func(p *lake.Proxy, kinds ...lake.Fault) func() {
		p.Break(func(r *http.Request) lake.Fault {
			if r.Method == http.MethodGet && rand.N(4) > 0 || rand.N(2) > 0 { // most reads pass, so that writes get their turn
				return lake.None
			}
			return kinds[rand.N(len(kinds))]
		})
		return func() { p.Break(nil) }
	}
	broker := func() *lab.Process { return l.Brokers[random.IntN(len(l.Brokers))].Process }
	// writer returns the next gateway that writes to the store or to the catalog. So a fault hits it in a round.
	writer := func(p *lake.Proxy) *lab.Process {
		found := make(chan *lab.Process, 1)
		p.Break(func(r *http.Request) lake.Fault {
			for _, g := range l.Gateways {
				if host, _, _ := net.SplitHostPort(r.RemoteAddr); host == g.Host.Address && r.Method != http.MethodGet && r.Method != http.MethodHead {
					select {
					case found <- g:
						return lake.Late
					default:
					}
				}
			}
			return lake.None
		})
		defer p.Break(nil)
		select {
		case g := <-found:
			return g
		case <-time.After(proctest.MaxWait):
			t.Fatal("no gateway delivers")
			return nil
		}
	}
	const short, long = 4 * time.Second, 15 * time.Second // long outlasts an assignment
	cut, slow := network.Rule{Cut: true}, network.Rule{Delay: 100 * time.Millisecond, Loss: 0.02}
	store, catalog := l.proxies[0], l.proxies[1]
	faults := []lakeFault{
		{"a broker is killed", short, func() func() { return kill(broker()) }},
		{"the raft leader is killed", short, func() func() { return kill(l.RaftLeader(t.Context()).Process) }},
		{"a broker is paused", short, func() func() { return pause(broker()) }},
		{"a broker is slow", short, func() func() { return shape(broker().Host, slow) }},
		{"a broker is cut off", short, func() func() { return shape(broker().Host, cut) }},
		{"a gateway is killed during an upload", short, func() func() { return kill(writer(store)) }},
		{"a gateway is killed during a commit", short, func() func() { return kill(writer(catalog)) }},
		{"a gateway is paused during an upload", long, func() func() { return pause(writer(store)) }},
		{"a gateway is paused during a commit", long, func() func() { return pause(writer(catalog)) }},
		{"a gateway is slow", short, func() func() { return shape(writer(store).Host, slow) }},
		{"a gateway is cut off from the brokers", long, func() func() { return shape(writer(catalog).Host, cut) }},
		{"all processes are killed during a commit", short, func() func() { writer(catalog); return kill(l.Processes()...) }},
		{"the store is killed", short, func() func() { return restart(l.s3) }},
		{"the catalog is killed", short, func() func() { return restart(l.catalog) }},
		{"the store and the catalog are slow", short, func() func() { return shape(l.Clients, slow) }},
		{"the store and the catalog are cut off", short, func() func() { return shape(l.Clients, cut) }},
		{"the store fails in all ways", long, func() func() { return spoil(store, lake.Faults...) }},
		{"the catalog fails in all ways", long, func() func() { return spoil(catalog, lake.Faults...) }},
		{"the catalog's answers are lost", short, func() func() { return spoil(catalog, lake.LoseAnswer, lake.FailAfter) }},
		{"the stream is resharded", 0, func() func() {
			k := proctest.Client(l.Endpoint(0), l.HTTP(proctest.MaxWait))
			count := 10 - *proctest.AwaitActive(t, k, stream).OpenShardCount // 4 and 6 in turn
			if _, err := k.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{StreamName: new(stream), TargetShardCount: &count, ScalingType: types.ScalingTypeUniformScaling}); err != nil {
				t.Fatal(err)
			}
			return func() { proctest.AwaitActive(t, k, stream) }
		}},
		{"the stream gets a new key", 0, func() func() {
			k := proctest.Client(l.Endpoint(0), l.HTTP(proctest.MaxWait))
			if _, err := k.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{StreamName: new(stream), EncryptionType: types.EncryptionTypeKms, KeyId: new("alias/aws/kinesis")}); err != nil {
				t.Fatal(err)
			}
			return func() { proctest.AwaitActive(t, k, stream) }
		}},
	}
	random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	return faults
}

// eventWriter puts events with new ids, and never repeats a put. It puts as fast as it can until
// allowed records are acknowledged, and then slowly, so that the channels always have work.
type eventWriter struct {
	clients              []*kinesis.Client
	encode               func(id int) []byte
	next, count, allowed atomic.Int64
	stop                 func() (acknowledged []int)
}

func (w *eventWriter) start(ctx context.Context) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	acknowledged := make([][]int, 2*len(w.clients))
	for i := range acknowledged {
		writers.Go(func() {
			for running.Err() == nil {
				entries := make([]types.PutRecordsRequestEntry, 500)
				if w.count.Load() >= w.allowed.Load() {
					entries = entries[:10]
				}
				first := int(w.next.Add(int64(len(entries)))) - len(entries)
				for j := range entries {
					entries[j] = types.PutRecordsRequestEntry{PartitionKey: new(strconv.Itoa(j)), Data: w.encode(first + j)}
				}
				out, err := w.clients[i%len(w.clients)].PutRecords(ctx, &kinesis.PutRecordsInput{StreamName: new(stream), Records: entries})
				for j := 0; err == nil && j < len(out.Records); j++ {
					if out.Records[j].ErrorCode == nil {
						acknowledged[i] = append(acknowledged[i], first+j)
						w.count.Add(1)
					}
				}
				if err != nil || len(entries) < 500 {
					_ = wait.For(running, 100*time.Millisecond)
				}
			}
		})
	}
	w.stop = func() (all []int) {
		cancel()
		writers.Wait()
		for _, ids := range acknowledged {
			all = append(all, ids...)
		}
		return all
	}
	return func() { w.stop() }
}

func (w *eventWriter) awaitAcknowledged(t *testing.T, count int) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if n := w.count.Load(); n < int64(count) {
			return fmt.Errorf("%d of %d records are acknowledged", n, count)
		}
		return nil
	})
}
