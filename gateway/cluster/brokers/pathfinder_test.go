package brokers

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/netpath"
	"shardstream/internal/parallel"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// lateBrokers responds for all brokers of a pool. Each report is late, and each tunnel fails.
type lateBrokers struct {
	pb.UnimplementedRelayServer
	pb.UnimplementedProbesServer
	finders []*pathfinder

	arrived         sync.WaitGroup // the reports of the current round
	refusesReports  atomic.Bool
	echoes, tunnels atomic.Int64 // echoes counts only those of measurements
}

// newLateBrokers returns routes whose reports have been prompt so far. Their pathfinders run only in report.
func newLateBrokers(t *testing.T, n int) *lateBrokers {
	b := new(lateBrokers)
	server := grpc.NewServer()
	pb.RegisterRelayServer(server, b)
	pb.RegisterProbesServer(server, b)
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	t.Cleanup(server.Stop)
	var listeners []net.Listener
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		serving.Go(func() { _ = server.Serve(l) })
		listeners = append(listeners, l)
	}
	p := newPool(t, Config{Seeds: []string{listeners[0].Addr().String()}})
	for i, l := range listeners {
		to := rpc.Target{Node: fmt.Sprint("node-", i), Address: l.Addr().String()}
		r := &route{address: to.Address, stop: func() {}, sockets: make(map[*routedConn]struct{}), broker: &pb.Broker{NodeId: to.Node, GrpcAddress: to.Address}}
		r.lateness.end(time.Millisecond)
		p.routes[to.Address] = r
		b.finders = append(b.finders, &pathfinder{pool: p, route: r, target: to, workedAt: time.Now(), checkedAt: time.Now(), verified: true})
	}
	return b
}

func (b *lateBrokers) Report(context.Context, *pb.GatewayReport) (*pb.GatewayReportAnswer, error) {
	b.arrived.Done()
	b.arrived.Wait()
	if b.refusesReports.Load() {
		return nil, stream.Errorf(stream.Unavailable, "test", "refused")
	}
	time.Sleep(2 * minLate) // the delay under test
	return &pb.GatewayReportAnswer{}, nil
}

func (b *lateBrokers) Echo(_ context.Context, p *pb.Payload) (*pb.Payload, error) {
	if len(p.Data) >= netpath.MinEcho {
		b.echoes.Add(int64(len(p.Data)))
	}
	return p, nil
}

func (b *lateBrokers) Tunnel(grpc.BidiStreamingServer[pb.Payload, pb.Payload]) error {
	b.tunnels.Add(1)
	return stream.Errorf(stream.Unavailable, "test", "no relay")
}

// report runs rounds of reports on the first routes.
func (b *lateBrokers) report(t *testing.T, routes, rounds int) {
	for range rounds {
		b.arrived.Add(routes)
		parallel.Each(b.finders[:routes], routes, func(_ int, f *pathfinder) { f.step(t.Context()) })
	}
}

func TestOnlyLatenessThatARelayCanAvoidStartsAComparison(t *testing.T) {
	for name, c := range map[string]struct {
		lateRoutes, rounds int // of three routes
		isCompared         bool
	}{
		"one is late once":   {1, 1, false},
		"one is late twice":  {1, lateReports, true},
		"most are late":      {2, lastingReports - 1, false},
		"most stay late":     {2, lastingReports, true},
		"all three are late": {3, 2 * lastingReports, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newLateBrokers(t, 3)
			b.report(t, c.lateRoutes, c.rounds)
			if isCompared := b.echoes.Load()+b.tunnels.Load() > 0; isCompared != c.isCompared {
				t.Errorf("%d bytes of echoes, and %d tunnels", b.echoes.Load(), b.tunnels.Load())
			}
			if b.echoes.Load() > int64(c.lateRoutes*firstLook) {
				t.Errorf("%d bytes of echoes", b.echoes.Load())
			}
		})
	}
}

func TestOnlyABrokenRouteIsComparedWithoutBudget(t *testing.T) {
	b := newLateBrokers(t, 3)
	f := b.finders[0]
	f.pool.echoBudget = new(netpath.Budget)
	b.report(t, 1, lateReports)
	if b.tunnels.Load() > 0 {
		t.Error("a late route has tried relays")
	}
	b.refusesReports.Store(true)
	b.report(t, 1, 1)
	if b.tunnels.Load() == 0 || b.echoes.Load() > 0 {
		t.Errorf("a broken route has opened %d tunnels, and sent %d bytes of echoes", b.tunnels.Load(), b.echoes.Load())
	}
}
