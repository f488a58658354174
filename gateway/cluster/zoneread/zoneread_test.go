package zoneread

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func batch(epoch stream.Epoch, offset stream.Offset, data string) []byte {
	b := stream.NewBatch(nil, stream.ShardID{Stream: 1}, [16]byte{}, [16]byte{}, 0).AppendRecord(stream.Record{Data: []byte(data)})
	stream.FinishBatch(b, 1)
	b.Stamp(epoch, offset, 1000)
	return b
}

var committed = [][]byte{batch(2, 0, "a"), batch(2, 1, "b"), batch(2, 2, "c")}

func referral() *pb.Referral {
	return &pb.Referral{NodeId: "near", End: 2, Digest: stream.Digest(committed[:2])}
}

// fakeLeader refers its readers to the first two batches, and sends the third.
type fakeLeader struct {
	pb.DataClient
	logStart        int
	metered, resent int
	avoid           []string
}

func (l *fakeLeader) Read(_ context.Context, in *pb.ReadRequest, _ ...grpc.CallOption) (*pb.ReadResponse, error) {
	if !in.ForQueue || in.Counted {
		l.metered++
	}
	if in.Zone == "" {
		l.resent++
		return &pb.ReadResponse{Batches: slices.Clone(committed[l.logStart:][:in.MaxRecords])}, nil
	}
	l.avoid = in.Avoid
	return &pb.ReadResponse{Referral: referral(), Batches: committed[2:]}, nil
}

type fakeFollower struct {
	pb.DataClient
	batches [][]byte
	err     error
	hangs   bool
	calls   int
}

func (f *fakeFollower) ReadReferred(ctx context.Context, _ *pb.Referral, _ ...grpc.CallOption) (*pb.ReadResponse, error) {
	f.calls++
	if f.hangs {
		<-ctx.Done()
		return nil, rpc.ToStatus(ctx.Err())
	}
	return &pb.ReadResponse{Batches: slices.Clone(f.batches)}, f.err
}

func (f *fakeFollower) ReadReferrals(ctx context.Context, in *pb.ReadReferralsRequest, _ ...grpc.CallOption) (*pb.ReadReferralsResponse, error) {
	response, err := f.ReadReferred(ctx, nil)
	if rpc.KindOf(err) == stream.NotFound {
		response = new(pb.ReadResponse)
	} else if err != nil {
		return nil, err
	}
	return &pb.ReadReferralsResponse{Responses: slices.Repeat([]*pb.ReadResponse{response}, len(in.Referrals))}, nil
}

func newReader(follower *fakeFollower) *Reader {
	return &Reader{
		Zone: "b", Broker: func(string) (pb.DataClient, error) { return follower, nil }, Log: slog.New(slog.DiscardHandler),
		Outcomes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "reads"}, []string{"outcome"}),
	}
}

func connect(leader *fakeLeader, follower *fakeFollower) pb.DataClient {
	return newReader(follower).Wrap(leader)
}

func TestReadersGetTheLeadersBatches_I33(t *testing.T) {
	flipped := bytes.Clone(committed[1])
	flipped[len(flipped)-1] ^= 1
	for name, c := range map[string]struct {
		follower      fakeFollower
		calls, resent int // of the follower and by the leader, for two reads
	}{
		"intact":        {fakeFollower{batches: committed[:2]}, 2, 0},
		"lagging":       {fakeFollower{batches: committed[:1]}, 2, 2},
		"ahead":         {fakeFollower{batches: committed}, 2, 2},
		"other epoch":   {fakeFollower{batches: [][]byte{committed[0], batch(1, 1, "b")}}, 2, 2},
		"other records": {fakeFollower{batches: [][]byte{committed[0], batch(2, 1, "x")}}, 2, 2},
		"corrupt":       {fakeFollower{batches: [][]byte{committed[0], flipped}}, 2, 2},
		"truncated":     {fakeFollower{batches: [][]byte{committed[0], {1}}}, 2, 2},
		"moved":         {fakeFollower{err: rpc.ToStatus(errMiss)}, 2, 2},
		"dead":          {fakeFollower{err: status.Error(codes.Unavailable, "")}, 1, 2},
		"hanging":       {fakeFollower{hangs: true}, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader := new(fakeLeader)
				data := connect(leader, &c.follower)
				for range 2 {
					out, err := data.Read(t.Context(), new(pb.ReadRequest))
					if !slices.EqualFunc(out.GetBatches(), committed, bytes.Equal) {
						t.Errorf("the read got %v, %v", out, err)
					}
				}
				if c.follower.calls != c.calls || leader.resent != c.resent || leader.metered != 2 {
					t.Errorf("%d calls of the follower, %d fallbacks and %d metered reads, want %d, %d and 2",
						c.follower.calls, leader.resent, leader.metered, c.calls, c.resent)
				}

				r := newReader(&c.follower)
				for _, batches := range r.FetchRecent(t.Context(), "near", []*pb.Referral{referral(), referral()}) {
					if isIntact := c.resent == 0; isIntact != (batches != nil) {
						t.Errorf("FetchRecent returned %d batches", len(batches))
					}
				}
				if isDown := name == "dead" || name == "hanging"; isDown != (len(r.Avoided()) > 0) {
					t.Errorf("after FetchRecent, the reader avoids %v", r.Avoided())
				}
			})
		})
	}
}

func TestFailedBrokerIsAvoidedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := new(fakeLeader)
		data := connect(leader, &fakeFollower{hangs: true})
		for _, want := range [][]string{nil, {"near"}, nil} {
			_, err := data.Read(t.Context(), new(pb.ReadRequest))
			if err != nil || !slices.Equal(leader.avoid, want) {
				t.Errorf("the leader was told to avoid %v, want %v (error %v)", leader.avoid, want, err)
			}
			time.Sleep(avoidFor / 2)
		}
	})
}

func TestExpiredReferralFailsWithARetryableError(t *testing.T) {
	follower := new(fakeFollower)
	r := newReader(follower)
	batches, err := r.Resolve(t.Context(), r.Wrap(&fakeLeader{logStart: 1}), referral(), nil)
	if follower.calls != 1 {
		t.Errorf("the follower got %d calls for one referral", follower.calls)
	}
	if rpc.KindOf(err) != stream.Stale {
		t.Errorf("got %v, %v, want an error that makes the reader start again at its offset", batches, err)
	}
}

// Each subscription ends with its deadline, which says nothing about the follower.
func TestCallersDeadlineAvoidsNoBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := new(fakeLeader)
		data := connect(leader, &fakeFollower{hangs: true})
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), baseTimeout/2)
			_, _ = data.Read(ctx, new(pb.ReadRequest))
			cancel()
		}
		if leader.avoid != nil {
			t.Errorf("the leader was told to avoid %v", leader.avoid)
		}
	})
}
