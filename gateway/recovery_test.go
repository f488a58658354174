package gateway

import (
	"io"
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func TestOpenSubscriptionSkipsNoReusedOffset(t *testing.T) {
	const shard = "shardId-000000000000"
	for name, kept := range map[string]uint64{"it has read a lost record": 1, "it has read only kept records": 2} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			id := e.create("s", 1)
			arn := e.consumer("c", id)
			e.clock.advance(time.Minute) // a number with the creation time of its shard counts as one from a rewind
			e.put("s", "k", "0")
			e.put("s", "k", "1")
			s := e.subscribe(arn, shard, "TRIM_HORIZON", nil)
			_, last := s.records(2)

			e.clock.advance(time.Minute)
			e.broker.editShard(id, 0, func(sh *pb.Shard) {
				sh.Recoveries = []*pb.Recovery{{Start: kept, End: 3, BehindEnd: true, ReplicaId: 1, AtMs: e.clock.now().UnixMilli()}}
			})
			e.clock.advance(time.Minute)
			e.ok("DescribeStreamSummary", m{"StreamName": "s"}) // waits for the gateway's metadata
			e.put("s", "k", "2")
			if f, err := s.d.Decode(s.resp.Body, nil); err != io.EOF {
				t.Fatalf("the subscription continues: %s, %v", f.Payload, err)
			}

			from := m{"SequenceNumber": last["ContinuationSequenceNumber"]}
			if kept == 2 {
				e.subscribe(arn, shard, "AFTER_SEQUENCE_NUMBER", from).delivers("2")
				return
			}
			a := e.call("SubscribeToShard", subscribeBody(arn, shard, "AFTER_SEQUENCE_NUMBER", from))
			if a.status != 400 || !strings.Contains(string(a.raw), "lost in a recovery") {
				t.Errorf("the next subscription: %d %s", a.status, a.raw)
			}
		})
	}
}

// TestContinuationStandsStillWithoutALeader checks that no number from an outage can pass for one from after a recovery.
func TestContinuationStandsStillWithoutALeader(t *testing.T) {
	e := newEnv(t, quickly, func(c *Config, _ *fakeBroker) { c.RequestTimeout = time.Minute })
	id := e.create("s", 1)
	s := e.subscribe(e.consumer("c", id), "shardId-000000000000", "LATEST", nil)
	e.broker.editShard(id, 0, func(sh *pb.Shard) { sh.Leader = 0 })
	e.ok("DescribeStreamSummary", m{"StreamName": "s"})
	numbers := make(map[any]bool)
	for range 10 {
		e.clock.advance(time.Minute)
		numbers[s.event()["ContinuationSequenceNumber"]] = true
	}
	if len(numbers) > 2 { // the leader's last message can arrive late
		t.Errorf("got %v", numbers)
	}
}
