package broker

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"shardstream/broker/membership/link"
	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

var listTables = &pb.LeaseRequest{Call: &pb.LeaseRequest_ListTables{}}

// leaseAt repeats a call until one of the brokers serves it, and returns that broker's index.
func leaseAt(t testing.TB, brokers []*Broker, request *pb.LeaseRequest) (*pb.LeaseResponse, int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := 0; ; i = (i + 1) % len(brokers) {
		r, err := brokers[i].Data().Lease(ctx, request)
		if err != nil || ctx.Err() != nil || r.Failure != nil {
			t.Fatal(r, err)
		}
		if r.Error == 0 {
			return r, i
		}
		time.Sleep(time.Millisecond)
	}
}

func createLeaseTable(t testing.TB, brokers []*Broker) (leader int) {
	_, err := brokers[0].cluster.Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateStream{
		CreateStream: &pb.CreateStream{Name: metadata.LeaseLedger, ShardCount: 1, LeaseStore: true},
	}}})
	must(t, err)
	_, leader = leaseAt(t, brokers, &pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{
		CreateTable: &pb.Table{Name: "app", Key: []*pb.KeyPart{{Name: "key", Type: pb.Value_TYPE_S}}},
	}})
	return leader
}

// putLease writes an item that has ten attributes, like a lease of the KCL.
func putLease(key int64, valueSize int) *pb.LeaseRequest {
	item := &pb.Item{Attributes: []*pb.Attribute{{Name: "key", Value: &pb.Value{Type: pb.Value_TYPE_S, Scalar: fmt.Append(nil, key)}}}}
	value := &pb.Value{Type: pb.Value_TYPE_S, Scalar: make([]byte, valueSize)}
	for _, digit := range "123456789" {
		item.Attributes = append(item.Attributes, &pb.Attribute{Name: "leaseAttribute" + string(digit), Value: value})
	}
	return &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{Writes: []*pb.WriteItem{{Kind: pb.WriteItem_KIND_PUT, Table: "app", Item: item}}}}}
}

func TestBubbleLeasesSurviveCompactionAndFailover_L1_L2(t *testing.T) {
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.awaitHealthy()
		brokers := []*Broker{c.nodes[0].broker(), c.nodes[1].broker(), c.nodes[2].broker()}
		old := createLeaseTable(c.t, brokers)
		for i := range int64(20) {
			leaseAt(c.t, brokers, putLease(i, 1))
			leaseAt(c.t, brokers, putLease(-1, 30_000))
		}
		time.Sleep(100 * time.Millisecond) // with a spare, the trim waits for the late member
		if log, err := brokers[old].host.Leader(stream.ShardID{Stream: 1}); err != nil || log.Status().Start == 0 {
			t.Errorf("the ledger is not trimmed: %v", err)
		}
		c.nodes[old].expectErrors()
		c.nodes[old].partition(true, true, true)
		others := slices.Delete(slices.Clone(brokers), old, old+1)
		r, next := leaseAt(c.t, others, listTables)
		if r.Tables[0].Items != 21 {
			t.Errorf("the next leader has %v", r)
		}
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(others[next].leases)
		if got, err := registry.Gather(); err != nil || got[1].Metric[1].Gauge.GetValue() != 21 {
			t.Errorf("the metrics do not count 21 items: %v, %v", got, err)
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		if r, err := brokers[old].Data().Lease(ctx, listTables); err == nil && r.Error == 0 {
			t.Errorf("the deposed leader answers %v", r)
		}
		c.nodes[old].partition(true, true, false)
		c.awaitHealthy()
	})
}

// TestBubbleLeaseStream_L1_L2 checks that each call of a frame gets its own result, and that no write is
// acknowledged before its sync.
func TestBubbleLeaseStream_L1_L2(t *testing.T) {
	inBubbleCluster(t, 1, func(c *bubbleCluster) {
		c.awaitHealthy()
		n := c.nodes[0]
		brokers := []*Broker{n.broker()}
		createLeaseTable(c.t, brokers)
		leaseAt(c.t, brokers, putLease(1, 40_000))
		conn, err := link.NewConns(c.net.dialer(bubbleClientMachine)).Open(rpc.AnyNode, n.machine+":7070")
		must(c.t, err)
		defer conn.Close()
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		defer cancel()
		calls, err := pb.NewAppendsClient(conn).Leases(ctx)
		must(c.t, err)
		results := map[uint64]*pb.LeaseResponse{}
		receive := func() {
			f, err := calls.Recv()
			must(c.t, err)
			for i, number := range f.Numbers {
				results[number] = f.Results[i]
			}
		}
		receive()

		const reads = 100
		scan, err := proto.Marshal(&pb.LeaseRequest{Call: &pb.LeaseRequest_Search{Search: &pb.SearchItems{Table: "app"}}})
		must(c.t, err)
		write, err := proto.Marshal(putLease(2, 1))
		must(c.t, err)
		resume := n.hangDisk()
		defer resume()
		must(c.t, calls.Send(&pb.LeaseFrame{Requests: [][]byte{write, []byte("rubbish")}}))
		must(c.t, calls.Send(&pb.LeaseFrame{Requests: slices.Repeat([][]byte{scan}, reads)}))
		receive()
		if len(results) != 1 || stream.Kind(results[1].GetError()) != stream.Invalid || !results[1].NoEffect {
			c.t.Fatalf("want only the refusal of the malformed request: %v", results)
		}
		resume()
		for len(results) < 2+reads {
			receive()
		}
		if !proto.Equal(results[0], &pb.LeaseResponse{}) {
			c.t.Errorf("the write gets %v", results[0])
		}
		for number := range uint64(reads) {
			if got := results[2+number].GetCount(); got != 2 {
				c.t.Errorf("scan %d finds %d items", number, got)
			}
		}
	})
}

func TestBubbleLeasesUseHalfOfTheDiskReserve(t *testing.T) {
	const reserve = 64 << 20
	inBubbleCluster(t, 3, func(c *bubbleCluster) {
		c.awaitHealthy()
		brokers := []*Broker{c.nodes[0].broker(), c.nodes[1].broker(), c.nodes[2].broker()}
		createLeaseTable(c.t, brokers)
		c.awaitHealthy()
		leave := func(free int64) {
			for _, n := range c.nodes {
				n.expectErrors()
				n.disk.SetCapacity(n.disk.Used() + free)
			}
			time.Sleep(3 * time.Second)
		}
		leave(reserve * 3 / 4)
		_, old := leaseAt(c.t, brokers, putLease(1, 1))
		c.nodes[old].kill()
		brokers = slices.Delete(brokers, old, old+1)
		leaseAt(c.t, brokers, putLease(2, 1))
		leave(reserve / 4)
		c.await("the leader refuses a write", func() bool {
			return slices.ContainsFunc(brokers, func(b *Broker) bool {
				r, _ := b.Data().Lease(c.t.Context(), putLease(3, 1))
				return stream.Kind(r.GetError()) == stream.DiskFull
			})
		})
	}, func(c *bubbleCluster) { c.diskReserve = reserve })
}

// openThree opens a cluster with real disks and sockets.
func openThree(b *testing.B) []*Broker {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(b, err)
		return l
	}
	brokers, errs, seeds := make([]*Broker, 3), make([]error, 3), make([]string, 3)
	for i := range seeds {
		l := listen()
		seeds[i] = l.Addr().String()
		must(b, l.Close())
	}
	var opening sync.WaitGroup
	for i := range brokers {
		cfg := Config{
			DataDir: b.TempDir(), NodeID: stream.NodeID(fmt.Sprint("n", i)), GRPCListener: listen(), RaftListener: listen(),
			GossipBind: seeds[i], Join: seeds, BootstrapExpect: 3,
		}
		opening.Go(func() { brokers[i], errs[i] = Open(b.Context(), cfg) })
	}
	opening.Wait()
	for i, err := range errs {
		must(b, err)
		b.Cleanup(func() {
			if brokers[i] != nil {
				closeBroker(b, brokers[i])
			}
		})
	}
	return brokers
}

// BenchmarkLeaseRenewals compares raft with the ledger for DECISIONS.md. Run it with -benchtime 100000x.
// Raft gets a command of a renewal's size that changes nothing, so its figures are a best case.
func BenchmarkLeaseRenewals(b *testing.B) {
	brokers := openThree(b)
	at := createLeaseTable(b, brokers)
	raft := brokers[slices.IndexFunc(brokers, func(n *Broker) bool { return n.meta.IsLeader() })].meta
	command := &pb.Command{Op: &pb.Command_RemoveTags{RemoveTags: &pb.RemoveTags{StreamId: 1, Keys: []string{strings.Repeat("x", 200)}}}}
	propose := func(int64) {
		if _, err := raft.Propose(b.Context(), command); err != nil {
			b.Error(err)
		}
	}
	b.Run("raft", func(b *testing.B) { measureRenewals(b, propose, propose) })
	b.Run("ledger", func(b *testing.B) {
		measureRenewals(b, func(i int64) {
			if r, err := brokers[at].Data().Lease(b.Context(), putLease(i%50_000, 16)); err != nil || r.Error != 0 || r.Failure != nil {
				b.Error(r, err)
			}
		}, propose)
	})
	began := time.Now()
	closeBroker(b, brokers[at])
	leaseAt(b, slices.Delete(brokers, at, at+1), listTables) // the cleanup must not close it again
	b.Logf("the next leader answers after %v", time.Since(began))
}

// measureRenewals offers 15,000 renewals a second from 1,000 callers, and times another command meanwhile.
func measureRenewals(b *testing.B, renew, other func(int64)) {
	cpu := func() int64 {
		var u syscall.Rusage
		must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return u.Utime.Nano() + u.Stime.Nano()
	}
	var next, done atomic.Int64
	var callers sync.WaitGroup
	began, cpuBefore := time.Now(), cpu()
	for range 1000 {
		callers.Go(func() {
			for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
				time.Sleep(time.Duration(i)*time.Second/15_000 - time.Since(began))
				renew(i)
				done.Add(1)
			}
		})
	}
	var waits []float64
	for ; len(waits) == 0 || done.Load() < int64(b.N); time.Sleep(20 * time.Millisecond) {
		sent := time.Now()
		other(0)
		waits = append(waits, time.Since(sent).Seconds()*1000)
	}
	callers.Wait()
	slices.Sort(waits)
	b.ReportMetric(float64(b.N)/time.Since(began).Seconds(), "renewals/s")
	b.ReportMetric(float64(cpu()-cpuBefore)/1000/float64(b.N), "cpu-µs/op")
	b.ReportMetric(waits[len(waits)/2], "other-p50-ms")
	b.ReportMetric(waits[len(waits)*99/100], "other-p99-ms")
}
