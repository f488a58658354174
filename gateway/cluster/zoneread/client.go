package zoneread

import (
	"bytes"
	"context"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// To save traffic between zones, a shard leader can respond with a referral instead of a read's first batches. The referral
// names a follower in the gateway's zone that has those batches.

// Wrap returns a client for a broker in another zone. Its Read adds the zone to the request, and
// replaces a referral with its batches. So callers see the responses that the leader alone would give.
func (r *Reader) Wrap(leader pb.DataClient) pb.DataClient { return client{leader, r} }

type client struct {
	pb.DataClient
	reader *Reader
}

func (c client) Read(ctx context.Context, in *pb.ReadRequest, options ...grpc.CallOption) (*pb.ReadResponse, error) {
	in.Zone, in.Avoid = c.reader.Zone, c.reader.Avoided()
	out, err := c.DataClient.Read(ctx, in, options...)
	if err != nil || out.Referral == nil {
		return out, err
	}
	if rpc.LoanOf(options) != nil { // the next call reuses the memory of this response
		for i, b := range out.Batches {
			out.Batches[i] = bytes.Clone(b)
		}
	}
	first, err := c.reader.Resolve(ctx, c.DataClient, out.Referral, options)
	if err != nil {
		return nil, err
	}
	out.Batches, out.Referral = append(first, out.Batches...), nil
	return out, nil
}
