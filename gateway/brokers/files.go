package brokers

import (
	"context"

	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// File is a configuration file that the cluster's status compares between gateways.
type File struct {
	Flag string
	// Digest returns a hash of the content in effect, and Faulty reports whether the latest content has failed to load.
	// Both are nil if the gateway runs without the flag.
	Digest func() string
	Faulty func() bool
}

func (p *Pool) describeFiles() (all []*pb.GatewayFile) {
	for _, f := range p.files {
		all = append(all, &pb.GatewayFile{Flag: f.Flag, Absent: f.Digest == nil, Faulty: f.Faulty != nil && f.Faulty()})
	}
	return all
}

// withDigests returns the context for a report.
func (p *Pool) withDigests(ctx context.Context) context.Context {
	for _, f := range p.files {
		digest := ""
		if f.Digest != nil {
			digest = f.Digest()
		}
		ctx = metadata.AppendToOutgoingContext(ctx, rpc.FileDigestHeader, digest)
	}
	return ctx
}
