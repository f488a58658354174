package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestTrimsAndSizeLimits_I32(t *testing.T) {
	w := newWorld(t, "a")
	id := w.active("s", 1, "a")
	s, now := w.s, w.s.Cluster().GetNowMs()+60_000
	trim := func(agoMs, limit int64) *pb.Command {
		return &pb.Command{Op: &pb.Command_TrimStream{TrimStream: &pb.TrimStream{StreamId: id, BeforeMs: now - agoMs, ForMaxBytes: limit}}}
	}
	limit := func(bytes int64) *pb.Command {
		return &pb.Command{Op: &pb.Command_SetMaxSize{SetMaxSize: &pb.SetMaxSize{StreamId: id, MaxBytes: bytes}}}
	}
	for i, step := range []struct {
		command *pb.Command
		refusal stream.Kind
		agoMs   int64 // of the expiry afterwards
	}{
		{trim(9000, 0), 0, 9000},
		{trim(20_000, 0), 0, 9000},
		{trim(999, 0), stream.Invalid, 9000},
		{&pb.Command{Op: &pb.Command_SetRetention{SetRetention: &pb.SetRetention{StreamId: id, Hours: 48, Increase: true}}}, 0, 9000},
		{limit(500), stream.Invalid, 9000},
		{limit(-1), stream.Invalid, 9000},
		{limit(4 << 20), 0, 9000},
		{trim(8000, 2<<20), stream.Stale, 9000},
		{&pb.Command{Op: &pb.Command_ProtectStream{ProtectStream: &pb.ProtectStream{Name: "s", Protected: true}}}, 0, 9000},
		{trim(8000, 0), stream.Invalid, 9000},
		{limit(2 << 20), stream.Invalid, 9000},
		{trim(7000, 4<<20), 0, 7000},
		{limit(0), 0, 7000},
		{trim(6000, 4<<20), stream.Stale, 7000},
	} {
		var result *pb.CommandResult
		step.command.TimeMs = now
		s, result = s.Apply(s.Index()+1, step.command)
		if agoMs := now - ExpiredBefore(s.Cluster(), s.Stream(id), now); stream.Kind(result.Error) != step.refusal || agoMs != step.agoMs {
			t.Errorf("step %d: got %v, and records expire after %d ms", i, result, agoMs)
		}
	}
}

func TestTrimmedOffsetSparesTheRecordsAfterARecovery_I32(t *testing.T) {
	earlier, later := &pb.Recovery{Start: 3, BehindEnd: true}, &pb.Recovery{Start: 7, BehindEnd: true}
	sh := &pb.Shard{Trimmed: &pb.TrimOffset{Offset: 10, Recoveries: 1}, Recoveries: []*pb.Recovery{earlier}}
	if got := TrimmedOffset(sh); got != 10 {
		t.Errorf("got %d", got)
	}
	sh.Recoveries = append(sh.Recoveries, later)
	if got := TrimmedOffset(sh); got != 7 {
		t.Errorf("new records begin at 7, and the trim ends at %d", got)
	}
}
