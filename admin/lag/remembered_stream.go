package lag

import (
	"context"
	"fmt"
	"slices"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// After a reshard, an application can have no sequence number that identifies its stream: the parents' checkpoints say SHARD_END,
// and the children's TRIM_HORIZON. So the exporter notes each inferred stream in a setting of the table, which clients do not see.

// streamSetting is the key of that setting. Its value is a result of identityOf.
const streamSetting = "inferred-stream"

// identityOf distinguishes a stream from an earlier one with the same name.
func identityOf(s *metadata.Stream) string { return streamIdentity(s.Name, s.CreatedMs) }

func streamIdentity(name string, createdMs int64) string { return fmt.Sprint(name, " ", createdMs) }

// rememberedStream returns the stream that was last inferred for the application if its leases still fit, or nil.
func (a *application) rememberedStream(m *metadata.View) *metadata.Stream {
	var name string
	identity := a.table.GetSettings()[streamSetting]
	_, _ = fmt.Sscan(identity, &name) // no stream has an empty name
	s := m.StreamByName(name)
	if s == nil || identityOf(s) != identity || slices.ContainsFunc(a.leases, func(l shardLease) bool { return !l.fits(s) }) {
		return nil
	}
	return s
}

// streamToRemember returns the change that notes the application's inferred stream, or nil if none is due.
func (a *application) streamToRemember() *pb.UpdateTable {
	ownsTable := a.name == a.table.GetName() && a.table.GetMirror() == ""
	if !a.inferred || !ownsTable || a.table.GetSettings()[streamSetting] == identityOf(a.stream) {
		return nil
	}
	return &pb.UpdateTable{Name: a.name, Settings: map[string]string{streamSetting: identityOf(a.stream)}}
}

// rememberStreams notes the newly inferred streams of some consumers. The next measurement repeats a change that fails.
func (c Cluster) rememberStreams(ctx context.Context, consumers []*Consumer) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, n := range consumers {
		if n.toRemember != nil && n.Problem == "" {
			_, _ = c.lease(ctx, &pb.LeaseRequest{Call: &pb.LeaseRequest_UpdateTable{UpdateTable: n.toRemember}})
		}
	}
}
