package gateway

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// pausedBacklog is more records of 1 MiB than a client's buffers take.
const pausedBacklog = 8

func shortGrace(c *Config, _ *fakeBroker) {
	c.BodyGrace, c.BodyRate, c.SubscriptionBeat = 500*time.Millisecond, 1<<30, 10*time.Millisecond
	c.Registerer = prometheus.NewRegistry()
}

func endlessGrace(c *Config, _ *fakeBroker) { c.BodyGrace = time.Hour }

// pause subscribes to a new backlog, and does not read it.
func (e *env) pause(t *testing.T, id uint64, consumer string) *events {
	e.broker.fill(t, id, pausedBacklog)
	s := e.subscribe(consumer, shard0, "TRIM_HORIZON", nil)
	eventually(t, "the gateway writes an event", func() bool { return e.g.service.ReadMemory.LargeEvents.InUse() > 0 })
	return s
}

func TestPausedSubscriberYieldsContendedMemory(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		e.pause(t, id, e.consumer("c", id))
		budget := e.g.service.ReadMemory.LargeEvents
		eventually(t, "the subscriber is disconnected", func() bool {
			must(t, budget.Acquire(t.Context(), budget.Size))
			budget.Release(budget.Size)
			return e.broker.openTails() == 0 && e.g.service.ReadMemory.Subscriptions.InUse() == 0
		})
		registry := e.g.service.Config.Registerer.(*prometheus.Registry)
		if got := shown(t, registry, "shardstream_gateway_")["subscribe_slow_disconnects_total{c,s}"]; got != 1 {
			t.Errorf("the gateway counted %v disconnections, want 1", got)
		}
	}, shortGrace)
}

// The second subscriber pauses later, so its disconnection shows that the first one's write is overdue too.
func TestPausedSubscriberStaysUnlessItsConsumerIsDeleted(t *testing.T) {
	e := newEnv(t, shortGrace)
	kept, deleted := e.create("kept", 1), e.create("deleted", 1)
	s := e.pause(t, kept, e.consumer("c", kept))
	memory := e.g.service.ReadMemory
	held := memory.LargeEvents.InUse()
	e.pause(t, deleted, e.consumer("c", deleted))
	eventually(t, "the gateway writes to both", func() bool { return memory.LargeEvents.InUse() > held })
	e.broker.editStream(deleted, func(s *pb.Stream) { s.Consumers = nil })
	eventually(t, "a subscription ends", func() bool { return memory.Subscriptions.InUse() < 2 })
	s.records(pausedBacklog)
}

func TestPausedSubscriptionEnds(t *testing.T) {
	t.Run("at shutdown", func(t *testing.T) {
		e := newEnv(t, shortGrace)
		id := e.create("s", 1)
		e.pause(t, id, e.consumer("c", id))
		must(t, e.g.Shutdown(t.Context()))
	})
	t.Run("after its lifetime", func(t *testing.T) {
		e := newEnv(t, shortGrace, func(c *Config, _ *fakeBroker) { c.SubscriptionLife = time.Second })
		id := e.create("s", 1)
		e.pause(t, id, e.consumer("c", id))
		e.awaitTails(0)
	})
	t.Run("with its permission", func(t *testing.T) {
		d := newDenyEnv(t, shortGrace)
		d.as("DAN").pause(t, d.id, consumerOne)
		d.giveDan("streams: []")
		d.awaitTails(0)
	})
}

func TestFrozenConsumerLeavesMemoryForAnother(t *testing.T) {
	e := newEnv(t, endlessGrace)
	id := e.create("s", 1)
	e.broker.fill(t, id, pausedBacklog)
	frozen := e.consumer("frozen", id)
	for range 24 {
		e.subscribe(frozen, shard0, "TRIM_HORIZON", nil)
	}
	eventually(t, "the frozen consumer waits for memory", func() bool { return e.g.service.ReadMemory.LargeEvents.Waiting() > 0 })
	e.subscribe(e.consumer("other", id), shard0, "TRIM_HORIZON", nil).records(2)
}

func TestPollerAtTheTipGetsItsRecordsBesideSlowDownloads(t *testing.T) {
	e := newEnv(t, endlessGrace, func(c *Config, _ *fakeBroker) { c.MaxInFlight = 128 << 20 })
	live := e.create("live", 1)
	iterator := e.read(e.iterator("live", shard0, "LATEST", nil), nil)["NextShardIterator"]
	e.broker.fill(t, live, 2)
	e.broker.fill(t, e.create("history", 1), pausedBacklog)
	body, err := json.Marshal(m{"ShardIterator": e.iterator("history", shard0, "TRIM_HORIZON", nil)})
	must(t, err)
	for range 7 {
		response, err := e.http.Do(e.request("Kinesis_20131202.GetRecords", "application/x-amz-json-1.1", body))
		must(t, err)
		defer response.Body.Close()
	}
	if got := len(e.ok("GetRecords", m{"ShardIterator": iterator})["Records"].([]any)); got != 2 {
		t.Errorf("the poll returned %d of 2 records", got)
	}
}

// neverOverdue gives the write of a large event days to finish.
func neverOverdue(c *Config, _ *fakeBroker) { c.BodyGrace, c.BodyRate = 2*time.Second, 1 }

// pauseMany pauses more consumers of a new stream than the memory for events allows, and returns the stream's id.
func (e *env) pauseMany(t *testing.T) uint64 {
	const consumers = 30
	id := e.create("busy", 1)
	e.broker.fill(t, id, 2)
	for i := range consumers {
		e.subscribe(e.consumer(fmt.Sprint("paused", i), id), shard0, "TRIM_HORIZON", nil)
	}
	eventually(t, "consumers wait for memory", func() bool { return e.g.service.ReadMemory.LargeEvents.Waiting() > 0 })
	return id
}

func TestPausedConsumersLeaveMemoryForAnotherStream(t *testing.T) {
	e := newEnv(t, endlessGrace)
	e.pauseMany(t)
	id := e.create("other", 1)
	e.broker.fill(t, id, 2)
	e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil).records(2)
}

func TestPausedConsumersYieldToAStarvedConsumer(t *testing.T) {
	e := newEnv(t, neverOverdue)
	id := e.pauseMany(t)
	e.subscribe(e.consumer("c", id), shard0, "TRIM_HORIZON", nil).records(1)
}

func TestShutdownDoesNotWaitUntilAWriteIsOverdue(t *testing.T) {
	e := newEnv(t, neverOverdue)
	id := e.create("s", 1)
	e.pause(t, id, e.consumer("c", id))
	must(t, e.g.Shutdown(t.Context()))
}

// A leader reports a takeover only in response to a credit, and a paused subscription sends none.
func TestPausedSubscriptionEndsAfterATakeover(t *testing.T) {
	overAll(t, func(t *testing.T, e *env) {
		id := e.create("s", 1)
		e.pause(t, id, e.consumer("c", id))
		e.broker.mu.Lock()
		e.broker.onTail = func(string, *pb.TailRequest) stream.Kind { return stream.WrongState }
		e.broker.mu.Unlock()
		e.broker.breakTails(stream.WrongState)
		eventually(t, "the subscription ends", func() bool { return e.g.service.ReadMemory.Subscriptions.InUse() == 0 })
	}, shortGrace)
}

func TestCheckForATakeoverLosesNoRecord(t *testing.T) {
	e := newEnv(t, shortGrace)
	id := e.create("s", 1)
	s := e.pause(t, id, e.consumer("c", id))
	e.put("s", "k", "during")
	eventually(t, "the gateway asks the leader", func() bool {
		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		return e.broker.probed
	})
	e.put("s", "k", "after")
	s.records(pausedBacklog)
	s.delivers("during after")
}
