package gateway

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

func uncompressedAndQuiet(c *Config, _ *fakeBroker) {
	c.Compression, c.SubscriptionBeat = pb.Compression_COMPRESSION_OFF, time.Hour
}

func TestWaitingSubscriptionsHoldNoEvent(t *testing.T) {
	e := newEnv(t, uncompressedAndQuiet).overH2C()
	id := e.create("s", 1)
	var all []*events
	for i := range 20 {
		s := e.subscribe(e.consumer(fmt.Sprint("c", i), id), shard0, "LATEST", nil)
		s.event()
		all = append(all, s)
	}
	e.ok("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": bytes.Repeat([]byte("x"), 100<<10)})
	for _, s := range all {
		s.records(1)
	}
	feeds := e.g.service.ReadMemory.Feeds
	eventually(t, "the subscriptions release their events", func() bool { return feeds.InUse() == 0 })
}

// The budget fills up after the subscription has sent its credit, so the gateway must drop the event and read it again.
func TestEventWithoutMemoryIsDeliveredLater(t *testing.T) {
	e := newEnv(t, uncompressedAndQuiet)
	id := e.create("s", 1)
	s := e.subscribe(e.consumer("c", id), shard0, "LATEST", nil)
	s.event()
	feeds := e.g.service.ReadMemory.Feeds
	must(t, feeds.Acquire(t.Context(), feeds.Size))
	e.put("s", "k", "small")
	s.delivers("small")
	large := strings.Repeat("x", 100<<10)
	e.put("s", "k", large)
	eventually(t, "the subscription waits for memory", func() bool { return feeds.Waiting() == 1 })
	e.put("s", "k", "last")
	feeds.Release(feeds.Size)
	s.delivers(large + " last")
}

func TestLimitOfSubscriptionsIsNamed(t *testing.T) {
	e := newEnv(t)
	arn := e.consumer("c", e.create("s", 1))
	subscriptions := e.g.service.ReadMemory.Subscriptions
	must(t, subscriptions.Acquire(t.Context(), subscriptions.Size))
	body, err := json.Marshal(subscribeBody(arn, shard0, "LATEST", nil))
	must(t, err)
	response, err := e.http.Do(e.request("Kinesis_20131202.SubscribeToShard", "application/x-amz-json-1.1", body))
	must(t, err)
	defer response.Body.Close()
	var failure struct {
		Code    string `json:"__type"`
		Message string
	}
	must(t, json.NewDecoder(response.Body).Decode(&failure))
	if failure.Code != kinesis.CodeServiceUnavailable || !strings.Contains(failure.Message, fmt.Sprint(subscriptions.Size, " subscriptions")) ||
		!strings.Contains(failure.Message, "memory limit") {
		t.Errorf("the error is %+v, want one that SDKs retry, with the limit and its remedy", failure)
	}
}
