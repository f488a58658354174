package brokers

import (
	"context"
	"slices"

	"google.golang.org/grpc/metadata"

	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
)

// File is a configuration file whose state the cluster's status shows.
type File struct {
	Flag string
	// Digest returns a hash of the content in effect, and Faulty reports whether the latest content has failed to load.
	// Both are nil if the gateway runs without the flag. Digest is also nil for certificates, which differ between gateways.
	Digest func() string
	Faulty func() bool
}

// isInUse reports whether the gateway has the file, or has lost it. 'shardstream dev' creates its keyring only when it is needed.
// Until then, the keyring has an empty digest and is not in use.
func (f File) isInUse() bool {
	if f.Faulty == nil {
		return false
	}
	return f.Digest == nil || f.Digest() != "" || f.Faulty()
}

func (p *Pool) describeFiles() (all []*pb.GatewayFile) {
	for _, f := range p.files {
		all = append(all, &pb.GatewayFile{Flag: f.Flag, Absent: f.Digest == nil, Faulty: f.Faulty != nil && f.Faulty()})
	}
	return all
}

// withDigests returns the context for a report. It adds one header for each file, in the order of describeFiles.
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

// ReportInProcess sends a report to the broker in this process, if the gateway has files. The pool has no connection to
// that broker, so without other brokers, the cluster's status would miss a faulty file.
func (p *Pool) ReportInProcess(broker pb.RelayServer) {
	if !slices.ContainsFunc(p.files, File.isInUse) {
		return
	}
	headers, _ := metadata.FromOutgoingContext(p.withDigests(context.Background()))
	_, _ = broker.Report(metadata.NewIncomingContext(context.Background(), headers), p.newReport()) // it never fails
}
