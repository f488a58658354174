package gateway

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

const arnPrefix = "arn:aws:kinesis:eu-west-1:123456789012:"

func queueOn(name string) m {
	return m{"QueueName": "of-" + name, "StreamConfigurationList": []m{{"StreamARN": arnPrefix + "stream/" + name}}}
}

// createQueue creates a queue on a stream and returns the name of its ledger, which ends its ARN.
func (e *env) createQueue(name string) string {
	arn := e.ok("CreateQueue", queueOn(name))["QueueDescription"].(m)["QueueARN"].(string)
	return arn[strings.Index(arn, "queue/"):]
}

func TestQueueRights(t *testing.T) {
	e := newAuthorizingEnv(t)
	own, foreign := e.as("ORDERS").createQueue("orders"), e.createQueue("other")
	check := func(user string, op kinesis.Op, in m, allowed bool) {
		t.Helper()
		if a := e.as(user).call(string(op), in); (a.body["__type"] == "AccessDeniedException") == allowed {
			t.Errorf("%s: %s %v: %d %s", user, op, in, a.status, a.raw)
		}
	}
	about := func(ledger string) m { // the invalid Limit keeps receives from waiting
		return m{"QueueARN": arnPrefix + ledger, "ResourceARN": arnPrefix + ledger, "Limit": 0}
	}
	if a := e.as("ORDERS").call("ListQueues", m{"MaxResults": 1}); !strings.Contains(string(a.raw), own) || a.body["NextToken"] != nil {
		t.Errorf("a key must list exactly the queues of its streams: %s", a.raw)
	}
	for _, user := range []string{"READER", "OTHER", "CREATOR"} {
		check(user, kinesis.ListQueues, m{}, false)
		check(user, kinesis.CreateQueue, queueOn("orders"), false)
	}
	for _, op := range kinesis.Ops() {
		if name := string(op); op != kinesis.CreateQueue && op != kinesis.ListQueues && (strings.Contains(name, "Queue") || strings.Contains(name, "Resource")) {
			check("NOTHING", op, about(own), false)
			check("OTHER", op, about(own), false)
			check("ORDERS", op, about(foreign), false)
			check("ORDERS", op, about(own), true)
			check("ORDERS", op, about("queue/deleted"), true)
		}
	}

	setPolicy := func(name, effect string) {
		e.broker.editStream(e.broker.streamID(name), func(s *pb.Stream) {
			s.Policy = fmt.Sprintf(`{"Statement":{"Effect":%q,"Principal":"*","Action":"*","Resource":"*"}}`, effect)
		})
	}
	setPolicy("other", "Allow")
	check("ORDERS", kinesis.CreateQueue, queueOn("other"), false)
	check("CREATOR", kinesis.CreateQueue, queueOn("other"), false)
	check("OTHER", kinesis.DescribeQueue, about(foreign), false)
	setPolicy("other", "Deny")
	check("ADMIN", kinesis.CreateQueue, queueOn("other"), false)
	setPolicy(foreign, "Allow")
	check("OTHER", kinesis.DescribeQueue, about(foreign), false)
	setPolicy("other", "Allow")
	check("OTHER", kinesis.DescribeQueue, about(foreign), true)
	setPolicy(foreign, "Deny")
	check("ADMIN", kinesis.DescribeQueue, about(foreign), false)

	// The gateway's cached metadata does not have this queue yet.
	queue := &pb.Queue{StreamId: e.broker.streamID("other")}
	e.broker.mu.Lock()
	e.broker.lags = true
	_, event := e.broker.createLocked(&pb.CreateStream{Name: "queue/new", ShardCount: 1, NewQueue: &pb.NewQueue{Queue: queue}})
	e.broker.publishLocked(event)
	e.broker.mu.Unlock()
	check("ORDERS", kinesis.DescribeQueue, about("queue/new"), false)
}

// TestQueueStartPrecedesConcurrentChanges checks that a queue's start includes neither a recovery nor
// a shard that appears while the gateway locates the offsets (Q1).
func TestQueueStartPrecedesConcurrentChanges(t *testing.T) {
	e := newEnv(t)
	id := e.create("s", 1)
	e.put("s", "k", "x")
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.Recoveries = []*pb.Recovery{{}} })
	e.broker.mu.Lock()
	e.broker.onRead = func(stream.ShardID) stream.Kind {
		e.broker.mu.Unlock()
		defer e.broker.mu.Lock()
		e.broker.editShard(id, 0, func(s *pb.Shard) { s.Recoveries = []*pb.Recovery{{}, {}} })
		e.broker.addShard(id, &pb.Shard{StreamId: id, Number: 1, State: pb.ShardState_SHARD_STATE_OPEN})
		return 0
	}
	e.broker.mu.Unlock()
	ledger := e.createQueue("s")
	if starts := e.g.service.Metacache.Load().StreamByName(ledger).Queue.Starts; len(starts) != 1 || starts[0].Offset != 1 || starts[0].Recoveries != 1 {
		t.Error(starts)
	}
}

func TestQueueChangesAreAuditedAndNotReplayed(t *testing.T) {
	out := &logText{}
	e := newSignedEnv(t, func(c *Config, _ *fakeBroker) { c.Audit = audit.Writer(out) })
	e.create("s", 40)
	ledger := e.createQueue("s")
	for _, op := range []string{"AcknowledgeQueueRecords", "AcknowledgeQueueRecords", "DeleteQueue", "DeleteQueue"} {
		e.recorded(true, false).call(op, m{"QueueARN": arnPrefix + ledger, "Entries": []m{{"ReceiptHandle": "x"}}})
	}
	e.g.service.Audit.Close(time.Minute)
	for text, want := range map[string]int{ledger + ` stream/s"`: 1, ledger + `"`: 1, "Replayed": 1, "Acknowledge": 0} {
		if strings.Count(out.String(), text) != want {
			t.Errorf("want %s %d times in\n%s", text, want, out.String())
		}
	}
}

func TestBacklogNeedsItsHeaderAndTheRightToDescribe(t *testing.T) {
	e := newAuthorizingEnv(t)
	e.g.service.Config.OfflineWait = time.Millisecond
	ledger := e.createQueue("other")
	id := e.broker.streamID(ledger)
	e.broker.editStream(id, func(s *pb.Stream) { s.Status = pb.StreamStatus_STREAM_STATUS_ACTIVE })
	check := func(user string, status int, backlog string, headers ...string) {
		t.Helper()
		a := e.as(user).call("DescribeQueue", m{"QueueARN": arnPrefix + ledger}, headers...)
		if a.status != status || fmt.Sprint(a.body["ShardstreamBacklog"]) != backlog || (a.body["QueueDescription"] != nil) != (status == 200) {
			t.Errorf("%d %s", a.status, a.raw)
		}
	}
	check("ADMIN", 200, "<nil>")
	check("ADMIN", 200, "map[heldBack:true]", "Shardstream-Backlog", "true")
	check("ORDERS", 400, "<nil>", "Shardstream-Backlog", "true")
	e.broker.editShard(id, 0, func(s *pb.Shard) { s.Leader = 0 })
	check("ADMIN", 200, "<nil>", "Shardstream-Backlog", "true")
}
