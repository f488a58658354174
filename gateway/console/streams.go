package console

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/overview"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/internal/throttle"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file has the routes that list streams, and that show a stream's shards, size and deletion protection.

type streamSummary struct {
	Name           string            `json:"name"`
	Status         string            `json:"status"`
	State          *streamState      `json:"state,omitempty"`
	OnDemand       bool              `json:"onDemand"`
	Auto           bool              `json:"auto"` // the record distribution is AUTO
	OpenShards     int               `json:"openShards"`
	RetentionHours uint32            `json:"retentionHours"`
	Protected      bool              `json:"protected"`
	FencedMs       int64             `json:"fencedMs,omitempty"` // since when the stream refuses puts
	StoppedMs      int64             `json:"consumersStoppedMs,omitempty"`
	ID             uint64            `json:"id"`
	CreatedMs      int64             `json:"createdMs"`
	AllShards      int               `json:"allShards"` // including closed and expired shards
	OfflineShards  int               `json:"offlineShards"`
	Tags           map[string]string `json:"tags,omitzero"` // only on request
	streamCompression
	streamBounds
	MaxBytesWaits bool `json:"maxBytesWaits,omitempty"` // a mirror's size limit is not in force before the promotion
}

// streamMap is a stream with the shards from which the console draws the map of its hash keys.
type streamMap struct {
	streamSummary
	Limits   shardLimits `json:"limits"`
	Revision string      `json:"revision"`
	Shards   []mapShard  `json:"shards,omitzero"` // nil if the caller has this revision
}

// shardLimits has Kinesis's limits per shard and second.
type shardLimits struct {
	WriteBytes   int64 `json:"writeBytes"`
	WriteRecords int64 `json:"writeRecords"`
	ReadBytes    int64 `json:"readBytes"`
	Enforced     bool  `json:"enforced"` // by at least one broker
}

type mapShard struct {
	Number    uint32   `json:"number"`
	Start     string   `json:"start"`
	End       string   `json:"end"`
	Parents   []uint32 `json:"parents,omitempty"`
	CreatedMs int64    `json:"createdMs"`
	ClosedMs  int64    `json:"closedMs,omitempty"`
	Offline   bool     `json:"offline,omitempty"`

	// Only unrestricted keys see nodes.
	Leader    string   `json:"leader,omitempty"`
	InSync    []string `json:"inSync,omitempty"`
	OutOfSync []string `json:"outOfSync,omitempty"`
	// Acknowledge is "two" while a put needs any two of InSync, and otherwise "all".
	Acknowledge string `json:"acknowledge,omitempty"`
}

func listStreams(c *operation.Call, r Request) (any, *kinesis.Error) {
	m := c.Metacache.Load()
	streams, only := []streamSummary{}, r.Query.Get("stream")
	for _, name := range m.StreamNames() {
		if (only == "" || only == name) && c.May(kinesis.DescribeStreamSummary, name) {
			summary := summarizeStream(c, m, m.StreamByName(name))
			if r.Query.Has("tags") && c.May(kinesis.ListTagsForStream, name) {
				summary.Tags = make(map[string]string)
				maps.Copy(summary.Tags, metadata.ClientTags(m.StreamByName(name).Tags))
			}
			streams = append(streams, summary)
		}
	}
	return map[string]any{"streams": streams}, nil
}

func getStreamMap(c *operation.Call, r Request) (any, *kinesis.Error) {
	name := r.Path["stream"]
	m := c.Metacache.Load()
	v, account := address.Stream{Name: name}.Find(m)
	if v == nil {
		return nil, kinesis.StreamNotFound(name, account)
	}
	answer := streamMap{streamSummary: summarizeStream(c, m, v), Revision: shardsRevision(v), Limits: shardLimits{
		WriteBytes: int64(throttle.WriteBytes.PerSecond), WriteRecords: int64(throttle.WriteRecords.PerSecond),
		ReadBytes: int64(throttle.ReadBytes.PerSecond), Enforced: slices.ContainsFunc(m.Brokers, (*pb.Broker).GetShardLimits),
	}}
	if r.Query.Get("revision") != answer.Revision {
		answer.Shards = mapShards(v, c.IsUnrestricted())
	}
	return answer, nil
}

func (s *Console) listStreamSizes(c *operation.Call, r Request) (any, *kinesis.Error) {
	m := c.Metacache.Load()
	names, measure := m.StreamNames(), s.survey.Sizes
	if only := r.Query.Get("stream"); only != "" {
		if failure := c.Require(kinesis.DescribeStreamSummary, only); failure != nil {
			return nil, failure
		}
		v, account := address.Stream{Name: only}.Find(m)
		if v == nil {
			return nil, kinesis.StreamNotFound(only, account)
		}
		names = []string{only}
		measure = func(ctx context.Context) (*overview.Sizes, error) { return s.survey.SizeOf(ctx, m, v) }
	}
	all, err := measured(c, r, measure)
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	sizes, total := make(map[string]lag.Size), lag.Size{}
	for _, name := range names {
		if c.May(kinesis.DescribeStreamSummary, name) {
			size, measured := all.ByID[m.StreamByName(name).Id]
			size.Partial = size.Partial || !measured
			sizes[name] = size
			total.Records += size.Records
			total.Bytes += size.Bytes
			total.Partial = total.Partial || size.Partial
		}
	}
	atMs := c.Clock.NowMs() - time.Since(all.Began()).Milliseconds()
	return map[string]any{"streams": sizes, "total": total, "partial": total.Partial, "atMs": atMs}, nil
}

type protectionChange struct {
	Protected *bool `json:"protected"`
}

// setProtection turns a stream's deletion protection on or off. It refuses two cases, which need an operator's command:
//   - A removal while authentication is on, because the protection guards a stream against the holders of access keys.
//   - Any change if the brokers may have TLS certificates, because only operators may then change a protection. A broker does
//     not enforce that rule for the gateway in its own process, so the console must.
func (s *Console) setProtection(c *operation.Call, name string, in protectionChange) (any, *kinesis.Error) {
	if in.Protected == nil {
		return nil, kinesis.InvalidArgument(`Pass "protected": true or false.`)
	}
	m, _, failure := c.Locate(&name, nil)
	if failure != nil {
		return nil, failure
	}
	verb := "unprotect"
	if *in.Protected {
		verb = "protect"
	}
	c.AuditResources("stream", []string{name + "/" + verb})
	isRemovalByKey := !*in.Protected && c.Config.Credentials != nil
	if isRemovalByKey || s.survey.MayHaveCertificates(c.Context()) {
		return nil, refuse(http.StatusForbidden, "OperatorNeeded", "Only an operator can do this, with: shardstream stream %s %s", verb, name)
	}
	protect := &pb.ProtectStream{Name: name, Protected: *in.Protected}
	return in, commit(c, m, name, &pb.Command{Op: &pb.Command_ProtectStream{ProtectStream: protect}})
}

// commit commits a command for a stream, and explains a refusal.
func commit(c *operation.Call, m *metadata.View, name string, command *pb.Command) *kinesis.Error {
	subject := operation.Subject{Name: name, Account: m.Cluster.AccountId}
	result, err := c.Metacache.Propose(c.Context(), command)
	switch {
	case err != nil:
		return c.Fail(err, subject)
	case result.Error == pb.ErrorKind_ERROR_KIND_INVALID:
		return kinesis.InvalidArgument("Nothing was changed, because " + result.Detail + ".")
	}
	return c.Refused(result, subject)
}

func summarizeStream(c *operation.Call, m *metadata.View, v *metadata.Stream) streamSummary {
	summary := streamSummary{
		Name: v.Name, Status: operation.StatusName(v.Status), State: stateOf(v), OnDemand: v.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND,
		Auto: v.AutoDistribution, OpenShards: v.OpenShards(), RetentionHours: v.RetentionHours, Protected: v.Protected, FencedMs: v.FencedMs,
		ID: v.Id, CreatedMs: v.CreatedMs, AllShards: int(metadata.NextNumber(v.Shards)), streamCompression: compressionOf(c, v),
		streamBounds: streamBounds{v.MaxBytes, metadata.TrimmedBefore(v.Stream)}, MaxBytesWaits: v.MaxBytes != metadata.SizeLimit(v.Stream),
		StoppedMs: v.ConsumersStoppedMs,
	}
	for _, s := range v.Shards {
		if metadata.IsOffline(s) {
			summary.OfflineShards++
		}
	}
	return summary
}

// shardsRevision returns a text that changes with every change of a shard. A sum is enough, because
// versions only increase. It falls only when the stream forgets shards, so the text counts those too.
func shardsRevision(v *metadata.Stream) string {
	var versions uint64
	for _, s := range v.Shards {
		versions += s.Version
	}
	return fmt.Sprintf("%d-%d-%d-%d", v.Id, v.CreatedMs, int(metadata.NextNumber(v.Shards))-len(v.Shards), versions)
}

func mapShards(v *metadata.Stream, withNodes bool) []mapShard {
	shards := make([]mapShard, 0, v.OpenShards())
	for _, s := range v.Shards {
		if !metadata.IsListed(s) {
			continue
		}
		keys := metadata.HashRange(s)
		shard := mapShard{
			Number: s.Number, Start: keys.Start.String(), End: keys.End.String(), Parents: s.Parents,
			CreatedMs: s.CreatedMs, ClosedMs: s.ClosedMs, Offline: metadata.IsOffline(s),
		}
		if withNodes {
			shard.Leader, shard.Acknowledge = metadata.LeaderNode(s), overview.Acknowledge(s)
			shard.InSync, shard.OutOfSync = overview.NodesOf(s)
		}
		shards = append(shards, shard)
	}
	return shards
}
