package access

import (
	"context"
	"slices"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"shardstream/admin/lag"
	"shardstream/admin/support"
	"shardstream/broker/replication/shards"
	"shardstream/internal/ownstore/checkpoints"
	pb "shardstream/proto/shardstream/v1"
)

// The stored errors of mappings and channels can quote records. This file keeps them from callers
// whose certificate may not read records (I31).

// MayRead reports whether the caller of a gRPC method may read records.
func MayRead(ctx context.Context) bool {
	from, remote := peer.FromContext(ctx)
	if !remote {
		return true
	}
	who := from.AuthInfo.(Caller)
	return who.Name == "" || slices.Contains(readers, who.role) // Authorize decides on callers without a certificate
}

// WithholdingData is the data service for callers from the network.
type WithholdingData struct{ *shards.Data }

func (d WithholdingData) Lease(ctx context.Context, req *pb.LeaseRequest) (*pb.LeaseResponse, error) {
	response, err := d.Data.Lease(ctx, req)
	if err == nil && !MayRead(ctx) {
		response = proto.CloneOf(response)
		err = checkpoints.Edit(req, response, lag.Withhold)
	}
	return response, err
}

// WithholdInEvent removes the errors of channels and backups. It changes no message that e shares with the metadata.
func WithholdInEvent(e *pb.MetadataEvent) {
	e.Cluster, e.Streams = proto.CloneOf(e.Cluster), slices.Clone(e.Streams)
	support.Withhold(e.Cluster)
	for i, s := range e.Streams {
		if len(s.Channels) > 0 {
			e.Streams[i] = proto.CloneOf(s)
			support.Withhold(e.Streams[i])
		}
	}
}
