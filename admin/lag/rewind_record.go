package lag

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// This file plans a rewind to a sequence number, which moves the checkpoint of one shard.

const rewindAllShards = "rewind to a time instead, which moves all shards"

var errNoRecord error = Refusal{error: errors.New(
	"the consumer's stream has no record with this sequence number: the record has expired, was trimmed, or belongs to another stream")}

// recordTarget is the place of a sequence number in its shard.
type recordTarget struct {
	*probe
	next uint64 // the offset at which the consumer continues
	// checkpoint lies between two records. With a record's own number, the KCL would read most of an aggregate again.
	checkpoint stream.SequenceNumber
}

// findRecord locates a sequence number. Streams that were created in the same second have similar numbers, so the shard leader
// must confirm that it has the record.
//
// The query has two readers. The first is directly before the record, and returns the record's number for that confirmation. The
// second is at the new checkpoint, which is before the record too, or after it if to.After is set.
func (c Cluster) findRecord(ctx context.Context, s *metadata.Stream, to values.StreamPosition) (*recordTarget, error) {
	n := to.Number()
	shard := s.Shard(n.Shard)
	if shard == nil || !metadata.IsListed(shard) || metadata.IsClosedEmpty(shard) || !metadata.MayBeCreatedAt(s.Stream, shard, n.Created) {
		return nil, errNoRecord
	}
	checkpoint := stream.ContinuationSequence(n.Shard, n.Created, stream.Offset(n.Counter), n.Created)
	before := checkpoint
	isRecord := !n.Behind && n.Counter > 0 // as opposed to a shard's start, or the checkpoint of an earlier rewind
	if isRecord {
		before.Counter--
	}
	if !to.After {
		checkpoint = before
	}

	all := make(probes)
	p := all.of(shard)
	p.query.Offsets, p.query.Sequences = []uint64{before.Counter, checkpoint.Counter}, true
	if shard.Mirrored { // its counters are not offsets
		p.query.Checkpoints = map[uint32]string{0: before.String(), 1: checkpoint.String()}
	}
	if err := c.askAll(ctx, all); err != nil {
		return nil, err
	}
	found, next := p.answer.Readers[0], max(p.answer.Start, p.answer.Readers[1].Offset)
	if isRecord && found.Sequence == "" && p.answer.Start <= found.Offset && found.Offset < p.answer.HighWatermark {
		return nil, Refusal{error: errors.New("the shard leader did not confirm the sequence number in time: try again")}
	}
	isOtherRecord := isRecord && found.Sequence != to.Sequence
	if isOtherRecord || next > p.answer.HighWatermark {
		return nil, errNoRecord
	}
	return &recordTarget{p, next, checkpoint}, nil
}

// planLeaseToRecord returns the one step of a rewind. apps has an entry for each of the application's streams.
func (c Cluster) planLeaseToRecord(ctx context.Context, apps []*application, to values.StreamPosition) ([]Step, error) {
	var reader *application
	var target *recordTarget
	for _, a := range apps {
		found, err := c.findRecord(ctx, a.stream, to)
		switch {
		case errors.Is(err, errNoRecord):
		case err != nil:
			return nil, err
		case reader != nil:
			return nil, Refusal{error: errors.New("several streams of the application have this sequence number: name one with --stream")}
		default:
			reader, target = a, found
		}
	}
	if reader == nil {
		return nil, errNoRecord
	}
	return reader.planRecord(target)
}

// planRecord neither creates a lease nor writes SHARD_END, because the KCL would then also need the leases of the shard's
// relatives (see plan). After a closed shard's last record, the worker ends the shard itself.
func (a *application) planRecord(target *recordTarget) ([]Step, error) {
	shard := target.shard
	rows := byNumber(complete(a.stream, a.rows(), true))
	err := checkShardOrder(a.stream, shard, func(s *pb.Shard) (begun, finished bool) {
		row := rows[s.Number]
		return row.positioned || row.State == Finished, row.State == Finished
	})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(a.leases, func(l shardLease) bool { return l.shard == shard.Number })
	if i < 0 {
		return nil, Refusal{error: fmt.Errorf("the application has no lease for shard %d: %s", shard.Number, rewindAllShards)}
	}
	checkpoint, end := target.checkpoint.String(), target.answer.HighWatermark
	return []Step{{
		Stream: a.stream.Name, Shard: shard.Number, From: a.leases[i].checkpoint, To: checkpoint,
		Before: rows[shard.Number].unread(shard, target.answer.Start, end), After: metadata.RecordsIn(shard, target.next, end),
		write: a.write(shard, a.leases[i], checkpoint),
	}}, nil
}

// checkShardOrder refuses to move a single shard if the consumer could then get a partition key's records out of order.
func checkShardOrder(s *metadata.Stream, moved *pb.Shard, progress func(*pb.Shard) (begun, finished bool)) error {
	shards := listed(s)
	waiting := stream.Waiting(shards, func(shard *pb.Shard) bool {
		_, finished := progress(shard)
		return !finished
	})
	if begun, _ := progress(moved); !begun && waiting[moved.Number] {
		return Refusal{error: fmt.Errorf("the consumer has not finished the parents of shard %d: %s", moved.Number, rewindAllShards)}
	}
	descends := stream.Waiting(shards, func(shard *pb.Shard) bool { return shard.Number == moved.Number })
	for _, shard := range shards {
		if begun, _ := progress(shard); begun && descends[shard.Number] {
			return Refusal{error: fmt.Errorf("shard %d is closed, and the consumer has moved on to its descendant, shard %d: %s",
				moved.Number, shard.Number, rewindAllShards)}
		}
	}
	return nil
}
