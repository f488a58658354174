package failback

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
)

// consumer is the kind of consumer that reads a stream.
type consumer string

const (
	byMapping consumer = "mapping"
	byQueue   consumer = "queue"
	byChannel consumer = "channel"
	byKCL     consumer = "kcl"
	bySpring  consumer = "spring"
)

var consumers = []consumer{byMapping, byQueue, byChannel, byKCL, bySpring}

// handler is the function of one site's mappings.
type handler struct {
	ledger      *ledger
	unavailable atomic.Bool
	batches     atomic.Int64 // that it has processed
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct {
		Records []struct{ Kinesis struct{ Data []byte } }
	}
	if json.NewDecoder(r.Body).Decode(&event) != nil || h.unavailable.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	var batch strings.Builder
	for _, r := range event.Records {
		batch.Write(r.Kinesis.Data)
	}
	if strings.Contains(batch.String(), string(poison)) {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	h.batches.Add(1)
	h.ledger.process(batch.String())
	time.Sleep(time.Second) // slower than the producers, so that a fence finds calls in flight
}

// startApplications starts the consumers that run outside a site. They retry after each error.
func (w *world) startApplications(s *securedSite) (stop func()) {
	var stops []func()
	if withJava {
		stops = w.startJava(s)
	}
	for _, st := range w.streams {
		switch {
		case st.consumer == byQueue:
			var queue struct{ ARN string }
			must(w.t, json.Unmarshal([]byte(w.runAt(s, "queue describe --json "+st.name)), &queue))
			stops = append(stops, repeat(w.t, func() { _ = w.drainQueue(s, queue.ARN) }))
		case !withJava && (st.consumer == byKCL || st.consumer == bySpring):
			stops = append(stops, repeat(w.t, func() { _ = w.readFromCheckpoints(s, st) }))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

func (w *world) drainQueue(s *securedSite, arn string) error {
	const limit = 10
	for {
		var received struct {
			QueueRecords []struct {
				ReceiptHandle string
				Data          []byte
			}
		}
		if err := s.callKinesis("ReceiveQueueRecords", object{"QueueARN": arn, "Limit": limit, "WaitTimeSeconds": 1}, &received); err != nil {
			return err
		}
		var done []object
		for _, r := range received.QueueRecords {
			if w.acceptsPoison.Load() || !strings.Contains(string(r.Data), string(poison)) {
				w.process(string(r.Data))
				done = append(done, object{"ReceiptHandle": r.ReceiptHandle})
			}
		}
		if len(done) == 0 {
			return nil
		}
		err := s.callKinesis("AcknowledgeQueueRecords", object{"QueueARN": arn, "Entries": done}, nil)
		if err != nil || len(done) < limit {
			return err
		}
	}
}

// item is an item of a lease table, with only its strings.
type item map[string]struct{ S string }

// leaseLayout says where a library stores the checkpoints of a stream.
type leaseLayout struct{ table, key, keyPrefix, checkpoint string }

func (st stream) leaseLayout() leaseLayout {
	if st.consumer == bySpring {
		return leaseLayout{"SpringIntegrationMetadataStore", "metadataKey", "spring:" + st.name + ":", "metadataValue"}
	}
	return leaseLayout{"app-" + st.name, "leaseKey", "", "checkpoint"}
}

func (s *securedSite) createLeaseTable(l leaseLayout) error {
	err := s.CreateLeaseTable(l.table, l.key, "")
	if strings.Contains(fmt.Sprint(err), "ResourceInUse") { // Spring's streams share a table
		return nil
	}
	return err
}

// readFromCheckpoints stands in for the KCL and Spring where Java is not installed.
func (w *world) readFromCheckpoints(s *securedSite, st stream) error {
	l := st.leaseLayout()
	for _, shard := range []string{"shardId-000000000000", "shardId-000000000001"} {
		lease := item{l.key: {l.keyPrefix + shard}}
		var stored struct{ Item item }
		if err := s.callDynamoDB("GetItem", object{"TableName": l.table, "Key": lease}, &stored); err != nil {
			return err
		}
		from := &kinesis.GetShardIteratorInput{StreamName: &st.name, ShardId: &shard, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
		if checkpoint := stored.Item[l.checkpoint].S; checkpoint != "" {
			from.ShardIteratorType, from.StartingSequenceNumber = types.ShardIteratorTypeAfterSequenceNumber, &checkpoint
		}
		reads, err := history.ReadShard(w.t.Context(), s.Client(), from)
		for _, r := range reads {
			w.process(r.Value)
			lease[l.checkpoint] = struct{ S string }{r.SequenceNumber}
		}
		if len(reads) > 0 {
			err = s.callDynamoDB("PutItem", object{"TableName": l.table, "Item": lease}, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
