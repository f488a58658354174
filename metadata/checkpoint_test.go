package metadata

import (
	"math"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestResume(t *testing.T) {
	recoveries := []*pb.Recovery{{AtMs: 100, Start: 10, BehindEnd: true}, {AtMs: 200, Start: 1, End: 2}, {AtMs: 300, Start: 20, BehindEnd: true}}
	open := &pb.Shard{State: pb.ShardState_SHARD_STATE_OPEN, Recoveries: recoveries, Trimmed: &pb.TrimOffset{Offset: 5}}
	restored := &pb.Shard{State: pb.ShardState_SHARD_STATE_CLOSED, FinalOffset: 20, Recoveries: recoveries}
	expired := &pb.Shard{State: pb.ShardState_SHARD_STATE_EXPIRED, FinalOffset: 20}
	lostAt := func(offset uint64) Resumption {
		return Resumption{Position: Position{offset, 3}, Recovered: true, Lost: true, Kept: offset}
	}
	for name, c := range map[string]struct {
		shard *pb.Shard
		from  Position
		want  Resumption
	}{
		"up to date":              {open, PositionIn(open, 30), Resumption{Position: Position{30, 3}, Kept: 30}},
		"before both recoveries":  {open, Position{30, 0}, lostAt(10)},
		"between, by era":         {open, PositionInEra(open, 30, 1), lostAt(20)},
		"between, by time":        {open, PositionAtTime(open, 30, 150, 400), lostAt(20)},
		"a recovery's wrong time": {open, PositionAtTime(open, 30, 150, 250), Resumption{Position: Position{30, 3}, Kept: 30}},
		"trimmed":                 {open, Position{3, 0}, Resumption{Position: Position{3, 3}, Recovered: true, Kept: 5}},
		"cut by a restore":        {restored, Position{30, 2}, Resumption{Position: Position{20, 3}, Recovered: true, Kept: 20, Ended: true}},
		"expired":                 {expired, Position{3, 0}, Resumption{Position: Position{3, 0}, Kept: 20, Ended: true}},
	} {
		if got := c.from.Resume(c.shard); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// viewOf returns a view with one stream, which keeps records for a day.
func viewOf(shards ...*pb.Shard) (*View, *Stream) {
	m := new(View).Apply([]*pb.MetadataEvent{{
		Cluster: &pb.ClusterInfo{}, Streams: []*pb.Stream{{Name: "s", RetentionHours: 24}}, Shards: shards,
	}})
	return m, m.StreamByName("s")
}

// TestCheckpointIsLost has a client that has read 10 records. The last one arrived in second 100, and the time is second 1000.
func TestCheckpointIsLost(t *testing.T) {
	type scene struct {
		*pb.Shard
		view   *View
		number stream.SequenceNumber
		leader *pb.ShardProgress
		record *pb.ReaderProgress
	}
	continuation := stream.ContinuationSequence(0, 1, 10, 110)
	closeAt := func(s *scene, end uint64, lastMs int64) {
		s.State, s.FinalOffset, s.LastArrivalMs, s.leader.HighWatermark = pb.ShardState_SHARD_STATE_CLOSED, end, lastMs, end
	}
	recovered := []*pb.Recovery{{AtMs: 200_000, Start: 5, BehindEnd: true}}
	restartAt := func(s *scene, ms int64) {
		s.Leader, s.Replicas = 1, []*pb.Replica{{Id: 1, NodeId: "a"}}
		s.view.Brokers = []*pb.Broker{{NodeId: "a", ChangedMs: ms}}
	}
	promote := func(s *scene) { s.Mirrored, s.Promoted, s.RenewedS = true, true, 50 }
	for wantLost, cases := range map[bool]map[string]func(*scene){
		true: {
			"right after a restart":       func(s *scene) { restartAt(s, 111_100); s.number, s.record.ArrivalMs = continuation, 111_200 },
			"beyond the end":              func(s *scene) { s.leader.HighWatermark = 9 },
			"a later record":              func(s *scene) { s.record.ArrivalMs = 101_000 },
			"a rollback of the clock too": func(s *scene) { s.record.ArrivalMs = 90_000 },
			"a continuation number":       func(s *scene) { s.number, s.record.ArrivalMs = continuation, 120_000 },
			"in a slow archive":           func(s *scene) { s.record.ArrivalMs, s.record.Estimated = 120_000, true },
			"closed after a rollback":     func(s *scene) { closeAt(s, 7, 120_000); s.record.ArrivalMs = 120_000 },
			"a put after a promotion":     func(s *scene) { promote(s); s.number.Created, s.record.ArrivalMs = 50, 120_000 },
			"recovered, and then trimmed": func(s *scene) { s.Recoveries, s.leader.Start = recovered, 12 },
		},
		false: {
			"a lagging clock":         func(s *scene) { restartAt(s, 110_500); s.number, s.record.ArrivalMs = continuation, 111_200 },
			"the same record":         func(*scene) {},
			"a continuation number":   func(s *scene) { s.number = continuation },
			"a rewind's number":       func(s *scene) { s.number = stream.ContinuationSequence(0, 1, 10, 1) },
			"a slightly later second": func(s *scene) { s.number.Arrival++ },
			"an ending number":        func(s *scene) { s.number = stream.EndSequence(0, 1, 100) },
			"a copied number":         func(s *scene) { promote(s); s.number.Counter, s.record.ArrivalMs = 999, 120_000 },
			"trimmed or expired":      func(s *scene) { s.leader.Start, s.record.ArrivalMs = 12, 120_000 },
			"trimmed in the archive": func(s *scene) {
				s.view.Stream(0).TrimmedBeforeMs, s.record.ArrivalMs, s.record.Estimated = 120_000, 120_000, true
			},
			"a low estimate":   func(s *scene) { s.record.ArrivalMs, s.record.Estimated = 50_000, true },
			"in a hole":        func(s *scene) { s.Recoveries, s.record.ArrivalMs = []*pb.Recovery{{Start: 9, End: 11}}, 120_000 },
			"cut by a restore": func(s *scene) { closeAt(s, 5, 300_000); s.Recoveries, s.record.ArrivalMs = recovered, 95_000 },
			"the clock has stepped back after a recovery": func(s *scene) { s.Recoveries = recovered },
			"the clock is still behind the record":        func(s *scene) { s.number, s.record.ArrivalMs = continuation, 2000_000 },
			"the clock has caught up with the record": func(s *scene) {
				s.number, s.record.ArrivalMs, s.view.Cluster.LatestMs = continuation, 500_000, 500_000
			},
		},
	} {
		for name, change := range cases {
			s := &scene{
				Shard: &pb.Shard{State: pb.ShardState_SHARD_STATE_OPEN, CreatedMs: 1000}, number: stream.RecordSequence(0, 1, 9, 100),
				leader: &pb.ShardProgress{HighWatermark: 20}, record: &pb.ReaderProgress{ArrivalMs: 100_500},
			}
			s.view, _ = viewOf(s.Shard)
			change(s)
			checkpoint, evidence := CheckpointOfNumber(s.Shard, s.number), Evidence{}
			if offset, isNeeded := checkpoint.Witness(s.Shard); isNeeded {
				s.record.Offset, evidence = offset, Evidence{s.leader, s.record}
			}
			if got := checkpoint.IsLost(s.view, s.Shard, evidence, 1000_000); got != wantLost {
				t.Errorf("%s: lost is %v", name, got)
			}
		}
	}
}

// TestDeletedBefore has a stream whose retention has deleted the records before hour 76. Its shard 0 took records from hour 10 to
// hour 20, and has expired. Shard 1 has been open since.
func TestDeletedBefore(t *testing.T) {
	const hour, never = 3600_000, math.MaxInt64
	m, v := viewOf(
		&pb.Shard{State: pb.ShardState_SHARD_STATE_EXPIRED, CreatedMs: 10 * hour, LastArrivalMs: 20 * hour, FinalOffset: 5},
		&pb.Shard{Number: 1, State: pb.ShardState_SHARD_STATE_OPEN, CreatedMs: 30 * hour},
	)
	for name, c := range map[string]struct {
		TimeRange
		openHasLost bool
		wantMs      int64
	}{
		"from the oldest record":  {TimeRange{0, never, nil}, true, 0},
		"within the retention":    {TimeRange{80 * hour, never, nil}, true, 0},
		"the whole retention":     {TimeRange{76*hour - 1000, never, nil}, true, 0},
		"before the creation":     {TimeRange{hour, 9 * hour, nil}, true, 0},
		"nothing was deleted":     {TimeRange{40 * hour, never, nil}, false, 0},
		"between the shards":      {TimeRange{21 * hour, 29 * hour, nil}, true, 0},
		"only the intact shard":   {TimeRange{hour, never, []uint32{1}}, false, 0},
		"partly deleted":          {TimeRange{70 * hour, 80 * hour, nil}, true, 76 * hour},
		"an expired shard's time": {TimeRange{hour, 15 * hour, nil}, false, 76 * hour},
	} {
		if got := m.DeletedBefore(v, c.TimeRange, 100*hour, func([]*pb.Shard) bool { return c.openHasLost }); got != c.wantMs {
			t.Errorf("%s: got %d, want %d", name, got, c.wantMs)
		}
	}
}
