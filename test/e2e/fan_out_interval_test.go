package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

func TestBusySubscriptionGetsFewEvents(t *testing.T) {
	t.Parallel()
	t.Run("small records", func(t *testing.T) { expectFewEvents(t, 10) })
	t.Run("large records", func(t *testing.T) { expectFewEvents(t, 9000) })
}

func expectFewEvents(t *testing.T, recordBytes int) {
	const puts, unpaced, defaultInterval = 300, 25, 100 * time.Millisecond // the first burst and full events are unpaced
	n := start(t, "--ephemeral", "--transition-delay", "0s")
	c := client(n.endpoint, wholeStreams)
	proctest.CreateStream(t, c, "busy", 1)
	subscription := proctest.Subscribe(t, c, proctest.RegisterConsumer(t, c, "busy", "app"), types.ShardIteratorTypeTrimHorizon)
	began := time.Now()
	for i := range puts {
		_, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("busy"), PartitionKey: new(fmt.Sprint(i)), Data: make([]byte, recordBytes)})
		must(t, err)
	}

	events := 0
	for next := 0; next < puts; events++ {
		event, ok := (<-subscription.Events()).(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent)
		if !ok {
			t.Fatalf("the subscription ended after %d records: %v", next, subscription.Err())
		}
		for _, r := range event.Value.Records {
			if *r.PartitionKey != fmt.Sprint(next) {
				t.Fatalf("got record %s, want %d", *r.PartitionKey, next)
			}
			next++
		}
	}
	// A slow machine only raises this bound.
	if most := unpaced + int(time.Since(began)/defaultInterval); events > most {
		t.Errorf("%d records came in %d events, want at most %d", puts, events, most)
	}
}
