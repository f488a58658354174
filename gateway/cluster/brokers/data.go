package brokers

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// dataConn has the connections for records to one broker, and their client. gRPC connects at the first call.
type dataConn struct {
	calls  *grpc.ClientConn
	all    []*grpc.ClientConn
	client pb.DataClient
}

// dataClient uses separate connections for subscriptions, so that their records do not delay the response to a put,
// and replays do not delay live events.
type dataClient struct {
	pb.DataClient
	live, replays pb.DataClient
	appends       *multiplexer[*pb.ShardBatch, *pb.AppendResult]
	leases        *multiplexer[[]byte, *pb.LeaseResponse]
	isRelayed     func() bool
}

// dialData prepares three connections to a broker: for ordinary calls, for live subscriptions, and for replays of backlogs.
func (p *Pool) dialData(to rpc.Target) (*dataConn, error) {
	var all []*grpc.ClientConn
	liveActivity, replayActivity := newActivity(), newActivity()
	for _, option := range []grpc.DialOption{grpc.EmptyDialOption{}, p.reportingTo(liveActivity), p.reportingTo(replayActivity)} {
		conn, err := p.dial(to, option)
		if err != nil {
			closeAll(all)
			return nil, err
		}
		all = append(all, conn)
	}
	calls, live, replays := all[0], all[1], all[2]
	client := dataClient{
		DataClient: pb.NewDataClient(calls),
		live:       watchedClient{pb.NewDataClient(live), liveActivity},
		replays:    watchedClient{pb.NewDataClient(replays), replayActivity},
		appends:    &multiplexer[*pb.ShardBatch, *pb.AppendResult]{pool: p, conn: calls, dial: openAppends},
		leases:     &multiplexer[[]byte, *pb.LeaseResponse]{pool: p, conn: calls, dial: openLeases},
		isRelayed:  func() bool { return p.isRelayed(to.Address) },
	}
	return &dataConn{calls: calls, all: all, client: client}, nil
}

// reportingTo makes a connection note in a when it receives bytes.
func (p *Pool) reportingTo(a *activity) grpc.DialOption {
	return grpc.WithContextDialer(p.tls.Dialer(a.watch(p.connect)))
}

// A watchedClient adds the method LastReceived to its Tails streams.
type watchedClient struct {
	pb.DataClient
	activity *activity
}

type watchedTails struct {
	pb.Data_TailsClient
	*activity
}

func (c watchedClient) Tails(ctx context.Context, o ...grpc.CallOption) (pb.Data_TailsClient, error) {
	call, err := c.DataClient.Tails(ctx, o...)
	if err != nil {
		return nil, err
	}
	return watchedTails{call, c.activity}, nil
}

// forRead returns the connection that a call's options ask for.
func (c dataClient) forRead(o []grpc.CallOption) pb.DataClient {
	switch {
	case slices.Contains(o, rpc.Replay):
		return c.replays
	case slices.Contains(o, rpc.Live):
		return c.live
	}
	return c.DataClient
}

func (c dataClient) Tails(ctx context.Context, o ...grpc.CallOption) (grpc.BidiStreamingClient[pb.TailsRequest, pb.TailsResponse], error) {
	return c.forRead(o).Tails(ctx, o...)
}

func (c dataClient) Read(ctx context.Context, in *pb.ReadRequest, o ...grpc.CallOption) (*pb.ReadResponse, error) {
	return c.forRead(o).Read(ctx, in, o...)
}

// errRelayed fails a read from a follower, because the records could cross zones twice.
var errRelayed = stream.Errorf(stream.Unavailable, "brokers.ReadReferred", "this gateway has no direct path to the broker")

func (c dataClient) ReadReferred(ctx context.Context, in *pb.Referral, o ...grpc.CallOption) (*pb.ReadResponse, error) {
	if c.isRelayed() {
		return nil, errRelayed
	}
	return c.forRead(o).ReadReferred(ctx, in, o...)
}

func (c dataClient) ReadReferrals(ctx context.Context, in *pb.ReadReferralsRequest, o ...grpc.CallOption) (*pb.ReadReferralsResponse, error) {
	if c.isRelayed() {
		return nil, errRelayed
	}
	return c.forRead(o).ReadReferrals(ctx, in, o...)
}
