package brokers

import (
	"context"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// exchanger is a fake broker that leaves its streams to the test. Its separate calls return the size
// of their batches as the offset.
type exchanger struct {
	node
	pb.UnimplementedAppendsServer
	streams chan brokerSide
}

type brokerSide struct {
	grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame]
	end context.CancelFunc
}

func (e *exchanger) Exchange(calls grpc.BidiStreamingServer[pb.AppendFrame, pb.ResultFrame]) error {
	ctx, end := context.WithCancel(calls.Context())
	defer end()
	_ = calls.Send(&pb.ResultFrame{})
	e.streams <- brokerSide{calls, end}
	<-ctx.Done()
	return nil
}

// dialExchanger starts a fake broker, and returns a client of cluster "a".
func dialExchanger(t *testing.T, e *exchanger, appends pb.AppendsServer) (*Pool, dataClient) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	s := grpc.NewServer()
	pb.RegisterDataServer(s, e)
	pb.RegisterAppendsServer(s, appends)
	go s.Serve(l)
	t.Cleanup(s.Stop)
	p := newPool(t, Config{Seeds: []string{l.Addr().String()}})
	p.use("a")
	data, err := p.Data("", l.Addr().String())
	must(t, err)
	return p, data.(dataClient)
}

// openExchange returns a client whose stream of batches is open, and the stream's other end.
func openExchange(t *testing.T) (*Pool, dataClient, brokerSide) {
	e := &exchanger{streams: make(chan brokerSide, 10)}
	p, client := dialExchanger(t, e, e)
	for client.appends.current(t.Context()) == nil {
		runtime.Gosched()
	}
	return p, client, <-e.streams
}

type appended struct {
	offset uint64
	err    error
}

func startAppend(ctx context.Context, c dataClient, sizes ...int) <-chan appended {
	in, out := &pb.AppendRequest{}, make(chan appended, 1)
	for _, size := range sizes {
		in.Batches = append(in.Batches, &pb.ShardBatch{Batch: make([]byte, size)})
	}
	go func() {
		if r, err := c.Append(ctx, in); err != nil {
			out <- appended{err: err}
		} else {
			out <- appended{offset: r.Results[0].BaseOffset}
		}
	}()
	return out
}

// sizes returns the sizes of the next n batches.
func (b brokerSide) sizes(t *testing.T, n int) (sizes []int) {
	t.Helper()
	for len(sizes) < n {
		f, err := b.Recv()
		must(t, err)
		for _, batch := range f.Batches {
			sizes = append(sizes, len(batch.Batch))
		}
	}
	return sizes
}

func (b brokerSide) answer(t *testing.T, number, offset int) {
	t.Helper()
	must(t, b.Send(&pb.ResultFrame{Numbers: []uint64{uint64(number)}, Results: []*pb.AppendResult{{BaseOffset: uint64(offset)}}}))
}

// TestEachCallGetsItsResult_I19 sends more batches than one frame holds, and answers them backwards.
// The first batch gets its answer after its caller has given up.
func TestEachCallGetsItsResult_I19(t *testing.T) {
	_, client, broker := openExchange(t)
	ctx, giveUp := context.WithCancel(t.Context())
	first := startAppend(ctx, client, 1)
	broker.sizes(t, 1)
	giveUp()
	if got := <-first; rpc.KindOf(got.err) != stream.Timeout {
		t.Errorf("after the caller has given up: %+v", got)
	}
	calls := make([]<-chan appended, 3*maxFrame)
	for size := range calls {
		calls[size] = startAppend(t.Context(), client, size)
	}
	sizes := broker.sizes(t, len(calls))
	broker.answer(t, 0, 1)
	for i := len(sizes) - 1; i >= 0; i-- {
		broker.answer(t, 1+i, 1000+sizes[i])
		if got := <-calls[sizes[i]]; got != (appended{offset: uint64(1000 + sizes[i])}) {
			t.Fatalf("the batch of %d bytes: %+v", sizes[i], got)
		}
	}
}

func TestBrokenStreamFailsItsCalls(t *testing.T) {
	_, client, broker := openExchange(t)
	call := startAppend(t.Context(), client, 1)
	broker.sizes(t, 1)
	broker.end()
	if got := <-call; rpc.KindOf(got.err) != stream.Unavailable {
		t.Errorf("want an error that the gateway retries: %+v", got)
	}
}

// TestCallsBesideTheStream would hang if a call used the stream, because nobody answers there.
func TestCallsBesideTheStream(t *testing.T) {
	p, client, _ := openExchange(t)
	check := func(name string, ctx context.Context, want uint64, sizes ...int) {
		if got := <-startAppend(ctx, client, sizes...); got != (appended{offset: want}) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	check("large", t.Context(), smallWrite+1, smallWrite+1)
	check("two batches", t.Context(), 3, 1, 2)
	check("traced", metadata.AppendToOutgoingContext(t.Context(), "traceparent", "x"), 1, 1)
	p.use("b")
	check("for another cluster", t.Context(), 1, 1)
}

func (e *exchanger) Lease(context.Context, *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	return &pb.LeaseResponse{Detail: "separate"}, nil
}

// leaseStreamer is an exchanger of a release that has the stream of lease calls.
type leaseStreamer struct{ *exchanger }

func (leaseStreamer) Leases(calls grpc.BidiStreamingServer[pb.LeaseFrame, pb.LeaseResultFrame]) error {
	for next, results := uint64(0), new(pb.LeaseResultFrame); calls.Send(results) == nil; {
		f, err := calls.Recv()
		if err != nil {
			return err
		}
		results = new(pb.LeaseResultFrame)
		for range f.Requests {
			results.Numbers, results.Results = append(results.Numbers, next), append(results.Results, &pb.LeaseResponse{Detail: "shared"})
			next++
		}
	}
	return nil
}

func TestSmallLeaseWritesShareAStreamIfTheBrokerHasOne(t *testing.T) {
	write := func(items, size int) *pb.LeaseRequest {
		writes := slices.Repeat([]*pb.WriteItem{{Table: strings.Repeat("x", size)}}, items)
		return &pb.LeaseRequest{Call: &pb.LeaseRequest_Write{Write: &pb.WriteItems{Writes: writes}}}
	}
	e := new(exchanger)
	for small, appends := range map[string]pb.AppendsServer{"separate": e, "shared": leaseStreamer{e}} {
		p, client := dialExchanger(t, e, appends)
		for settled := false; !settled; runtime.Gosched() {
			client.leases.current(t.Context())
			p.mu.Lock()
			settled = client.leases.open != nil || !client.leases.running
			p.mu.Unlock()
		}
		for request, want := range map[*pb.LeaseRequest]string{
			write(1, 1): small, write(1, smallWrite): "separate", write(2, 1): "separate", {Call: &pb.LeaseRequest_Search{}}: "separate",
		} {
			if got, err := client.Lease(t.Context(), request); err != nil || got.Detail != want {
				t.Errorf("%.60v: got %v and %v, want a %s call", request, got, err, want)
			}
		}
	}
}

func TestAbandonedBatchIsNotSent(t *testing.T) {
	x := &exchange[*pb.ShardBatch, *pb.AppendResult]{}
	ctx, giveUp := context.WithCancel(t.Context())
	x.wake = make(chan struct{}, 1)
	go func() { <-x.wake; giveUp() }()
	if _, err := x.call(ctx, &pb.ShardBatch{}); err == nil || len(x.take()) > 0 {
		t.Errorf("the batch is still queued after %v", err)
	}
}
