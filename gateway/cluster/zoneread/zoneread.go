// Package zoneread fetches record data from the replica in the gateway's zone.
//
// The shard leader still decides every read. In place of batches that a follower in the zone has, it sends a referral with
// their digest. The gateway accepts only batches with that digest (I33), and otherwise gets them from the leader.
package zoneread

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	"shardstream/internal/shardread"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const (
	// A follower must respond within baseTimeout, plus the time for its bytes at slowestRate.
	baseTimeout = 200 * time.Millisecond
	slowestRate = 16 << 20 // bytes per second
	// avoidFor is how long a broker gets no reads after it has failed one.
	avoidFor = 10 * time.Second
)

var (
	errAvoided = errors.New("the broker has recently failed a read")
	errMiss    = stream.Errorf(stream.NotFound, "zoneread", "the follower has other batches than the leader")
	errChanged = stream.Errorf(stream.Stale, "zoneread", "the records have expired or left the leader's disk during the read")
)

// A Reader resolves referrals. All requests of a gateway share one.
type Reader struct {
	Zone     string
	Broker   func(node string) (pb.DataClient, error)
	Outcomes *prometheus.CounterVec
	Log      *slog.Logger

	mu       sync.Mutex
	failedAt map[string]time.Time // by node
}

// Resolve returns a referral's batches, from the follower or else from the leader.
func (r *Reader) Resolve(ctx context.Context, leader pb.DataClient, referral *pb.Referral, options []grpc.CallOption) ([][]byte, error) {
	batches, err := r.fromFollower(ctx, referral, options)
	switch {
	case err == nil:
		r.count("ok")
		return batches, nil
	case hasEnded(ctx): // the follower is not to blame
		return nil, rpc.ToStatus(cmp.Or(ctx.Err(), context.DeadlineExceeded))
	case errors.Is(err, errAvoided):
		r.count("avoided")
	case rpc.KindOf(err) == stream.NotFound, rpc.KindOf(err) == stream.Throttled: // the broker may still serve other streams
		r.count("miss")
	default:
		r.count("failed")
		r.avoid(referral.NodeId, err)
	}
	if wrapped, ok := leader.(client); ok { // it would get the same referral again
		leader = wrapped.DataClient
	}
	return fromLeader(ctx, leader, referral, options)
}

// FetchRecent gets the batches of many referrals to one follower with one call. It returns nil in the place of each referral
// that the caller must still pass to Resolve.
func (r *Reader) FetchRecent(ctx context.Context, node string, referrals []*pb.Referral) [][][]byte {
	fetched := make([][][]byte, len(referrals))
	follower, err := r.follower(node)
	if err != nil {
		return fetched
	}
	bytes := 0
	for _, referral := range referrals {
		bytes += int(referral.StoredBytes)
	}
	call, cancel := context.WithTimeout(ctx, timeoutFor(bytes))
	defer cancel()
	out, err := follower.ReadReferrals(call, &pb.ReadReferralsRequest{Referrals: referrals}, rpc.Live)
	if err != nil && !hasEnded(ctx) {
		r.count("failed")
		r.avoid(node, err)
	}
	if len(out.GetResponses()) != len(referrals) {
		return fetched
	}
	ok := r.Outcomes.WithLabelValues("ok")
	for i, response := range out.Responses {
		if shardread.HasDigest(response.Batches, referrals[i].Digest) {
			fetched[i] = response.Batches
			ok.Inc()
		}
	}
	return fetched
}

func (r *Reader) follower(node string) (pb.DataClient, error) {
	if slices.Contains(r.Avoided(), node) {
		return nil, errAvoided
	}
	return r.Broker(node)
}

func timeoutFor(bytes int) time.Duration {
	return baseTimeout + time.Duration(bytes)*time.Second/slowestRate
}

// hasEnded also looks at the clock, because a broker can report a deadline before the context's timer fires.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || (ok && time.Until(deadline) <= 0)
}

func (r *Reader) count(outcome string) { r.Outcomes.WithLabelValues(outcome).Inc() }

func (r *Reader) fromFollower(ctx context.Context, referral *pb.Referral, options []grpc.CallOption) ([][]byte, error) {
	follower, err := r.follower(referral.NodeId)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeoutFor(int(referral.StoredBytes)))
	defer cancel()
	out, err := follower.ReadReferred(ctx, referral, options...)
	if err != nil {
		return nil, err
	}
	if !shardread.HasDigest(out.Batches, referral.Digest) {
		return nil, errMiss
	}
	return out.Batches, nil
}

// fromLeader reads the batches again. The read is neither metered nor counted, because the leader did both for the referral.
func fromLeader(ctx context.Context, leader pb.DataClient, referral *pb.Referral, options []grpc.CallOption) ([][]byte, error) {
	stored, err := shardread.Read(ctx, leader, shardread.Request{
		Shard: stream.ShardID{Stream: stream.StreamID(referral.Shard.GetStreamId()), Number: referral.Shard.GetShard()},
		From:  referral.Start, Records: int(referral.End - referral.Start), Bytes: int(referral.DecompressedBytes),
	}, options...)
	if err != nil {
		return nil, err
	}
	if !shardread.HasDigest(stored.RawBatches, referral.Digest) {
		return nil, errChanged
	}
	return stored.RawBatches, nil
}

func (r *Reader) avoid(node string, reason error) {
	r.mu.Lock()
	_, known := r.failedAt[node]
	if r.failedAt == nil {
		r.failedAt = make(map[string]time.Time)
	}
	r.failedAt[node] = time.Now()
	r.mu.Unlock()
	if !known {
		r.Log.Info("a broker in this zone failed a read, so shard leaders send its records", "broker", node, "for", avoidFor, "error", reason)
	}
}

// Avoided returns the nodes that have recently failed a read.
func (r *Reader) Avoided() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.failedAt, func(_ string, at time.Time) bool { return time.Since(at) >= avoidFor })
	return slices.Collect(maps.Keys(r.failedAt))
}
