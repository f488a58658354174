package control

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/parallel"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file lists and describes streams for a command that calls the brokers directly, and so also sees the replicas.

func (b brokers) Streams(e *cli.Env, _ bool) ([]Stream, error) {
	var streams []*metadata.Stream
	for _, name := range b.view.Meta.StreamNames() {
		streams = append(streams, b.view.Meta.StreamByName(name))
	}
	return StreamsWithSizes(e.Ctx, b.view, streams...), nil
}

func (b brokers) Describe(e *cli.Env, nameOrARN string) (*Description, error) {
	s, err := b.lookUp(nameOrARN)
	if err != nil {
		return nil, err
	}
	cluster := b.view.Meta.Cluster
	b.view.AskNodes(e.Ctx, &pb.NodeStatusRequest{Replicas: true, StreamId: s.Id})
	d := &Description{
		Stream:        StreamsWithSizes(e.Ctx, b.view, s)[0],
		Limits:        Limits{KeyID: s.FindDataKey(s.DataKey).GetKeyId(), MaxRecord: int64(s.MaxRecordKib) << 10},
		ARN:           stream.ARN("kinesis", b.region, cluster.GetAccountId(), "stream/"+s.Name),
		DataKeys:      DataKeysOf(cluster, s.Stream, time.Now()),
		ShardList:     b.shards(s),
		Queues:        b.queues(e.Ctx, s),
		MaxBytesWaits: s.MaxBytes != metadata.SizeLimit(s.Stream),
	}
	d.MirrorOf = s.Mirror.GetSource()
	return d, nil
}

// StreamInMetadata returns a stream without its size.
func StreamInMetadata(s *metadata.Stream) Stream {
	r := Stream{
		Name: s.Name, ID: &s.Id, Status: strings.TrimPrefix(metadata.ClientStatus(s.Stream).String(), "STREAM_STATUS_"),
		Shards:  new(int(metadata.NextNumber(s.Shards))),
		Offline: new(0), Retention: s.RetentionHours, Created: text.Time(s.CreatedMs), Tags: metadata.ClientTags(s.Tags), Auto: s.AutoDistribution,
		Protected: &s.Protected, Mode: modeName(s.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND),
		Compression: metadata.CompressionName(s.Compression), MaxBytes: s.MaxBytes, FencedMs: s.FencedMs,
		TrimmedBeforeMs: metadata.TrimmedBefore(s.Stream), StoppedMs: s.ConsumersStoppedMs,
	}
	if r.Tags == nil {
		r.Tags = map[string]string{}
	}
	for _, shard := range s.Shards {
		if shard.State == pb.ShardState_SHARD_STATE_OPEN {
			r.Open++
		}
		if metadata.IsOffline(shard) {
			*r.Offline++
		}
	}
	return r
}

// StreamsWithSizes is like StreamInMetadata, but also asks the shard leaders for the sizes.
func StreamsWithSizes(ctx context.Context, v *health.View, streams ...*metadata.Stream) []Stream {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // a paused broker must not delay the rest
	defer cancel()
	cluster, disconnect := v.Connect()
	defer disconnect()
	var sizes map[uint64]lag.Size
	if len(streams) == 1 {
		sizes = map[uint64]lag.Size{streams[0].Id: cluster.MeasureSize(ctx, streams[0])}
	} else {
		sizes = cluster.MeasureSizes(ctx, streams...)
	}
	rows := make([]Stream, len(streams))
	for i, s := range streams {
		rows[i] = StreamInMetadata(s)
		rows[i].setSize(sizes[s.Id])
	}
	return rows
}

func (b brokers) shards(s *metadata.Stream) []Shard {
	rows := []Shard{}
	leaders := b.view.Leaders()
	for _, shard := range s.Shards {
		keys := metadata.HashRange(shard)
		r := Shard{
			Shard: stream.ShardName(shard.Number), State: strings.ToLower(strings.TrimPrefix(shard.State.String(), "SHARD_STATE_")),
			HashRange: [2]string{keys.Start.String(), keys.End.String()}, Parents: []string{},
			Leader: new(metadata.LeaderNode(shard)), Offline: new(metadata.IsOffline(shard)),
			InSync: []string{}, Acknowledge: health.Acknowledge(shard.Spare > 0),
			Replication: &Replication{Factor: shard.ReplicationFactor, MinInSync: shard.MinInSync, Epoch: shard.Epoch, Replicas: []Replica{}},
		}
		for _, p := range shard.Parents {
			r.Parents = append(r.Parents, stream.ShardName(p))
		}
		if start, end := shard.Archive.GetStart(), metadata.ArchivedEnd(shard); start < end {
			r.Archived = []uint64{start, end}
		}
		report := leaders[shard.Leader]
		if report != nil {
			r.Start, r.HW, r.End = new(report.Start), new(report.HighWatermark), new(report.End)
		}
		for _, replica := range shard.Replicas {
			row := Replica{
				ID: replica.Id, Node: replica.NodeId, InSync: slices.Contains(shard.InSync, replica.Id),
				State: health.ReplicaState(replica.State),
			}
			if row.InSync {
				r.InSync = append(r.InSync, replica.NodeId)
			}
			for _, f := range report.GetFollowers() {
				if f.ReplicaId == replica.Id {
					row.DurableEnd = new(f.DurableEnd)
					row.CatchingUp, row.Remaining, row.Total = f.CatchingUp, f.RemainingBytes, f.TotalBytes
				}
			}
			r.Replicas = append(r.Replicas, row)
		}
		rows = append(rows, r)
	}
	return rows
}

func (b brokers) queues(ctx context.Context, s *metadata.Stream) []Queue {
	// A queue keeps its state in a ledger, an internal stream with one shard.
	var ledgers []*metadata.Stream
	for _, name := range b.view.Meta.LedgerNames() {
		if l := b.view.Meta.StreamByName(name); l.Queue.GetStreamId() == s.Id {
			ledgers = append(ledgers, l)
		}
	}
	slices.SortFunc(ledgers, func(x, y *metadata.Stream) int { return cmp.Compare(x.Queue.Name, y.Queue.Name) })
	const concurrency = 8 // a queue without a leader takes seconds
	queues := make([]Queue, len(ledgers))
	parallel.Each(ledgers, concurrency, func(i int, l *metadata.Stream) {
		leader := metadata.LeaderNode(l.Shard(0))
		queues[i] = Queue{
			Name: l.Queue.Name, Status: StreamInMetadata(l).Status, Standby: l.Queue.Standby,
			Leader: &leader, Backlog: b.view.AskBacklog(ctx, leader, l.Id),
		}
	})
	return queues
}

// keyMargin is how much longer than the retention period a retired data key may be needed. Puts in flight and brokers that lag
// behind can still store records with that key. The metadata uses the same margin.
const keyMargin = 24 * time.Hour

// DataKeysOf returns the keys that encrypt a stream's records, and for each retired one the time until which records may need
// it.
func DataKeysOf(c *pb.ClusterInfo, s *pb.Stream, now time.Time) []DataKey {
	rows := []DataKey{}
	for _, k := range s.DataKeys {
		r := DataKey{ID: k.Id, KeyID: k.KeyId, Created: text.Time(k.CreatedMs)}
		if k.RetiredMs != 0 {
			needed := metadata.Retention(s) + keyMargin
			r.Retired, r.Needed = text.Time(k.RetiredMs), text.Time(metadata.AddUptime(c, k.RetiredMs, needed, now.UnixMilli()))
		}
		rows = append(rows, r)
	}
	return rows
}
