package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/gateway/delivery/deliveryroles"
	pb "shardstream/proto/shardstream/v1"
)

// mappingEnv is a gateway that runs a mapping on the only shard of the stream "s".
type mappingEnv struct {
	*env
	id   uint64
	sent []string

	mu          sync.Mutex
	received    []string
	invocations int
	resume      chan struct{} // if it is not nil, invocations wait until it is closed
}

// newMappingEnv returns when the mapping waits at the end of its shard.
func newMappingEnv(t *testing.T, interval time.Duration, batchSize uint32, change ...func(*Config, *fakeBroker)) *mappingEnv {
	e := new(mappingEnv)
	function := httptest.NewServer(http.HandlerFunc(e.handle))
	t.Cleanup(function.Close)
	roles, err := deliveryroles.Directory(t.TempDir()).WithFunctions([]string{"f=" + function.URL}, 0)
	must(t, err)
	e.env = newEnv(t, uncompressedAndQuiet, func(c *Config, f *fakeBroker) {
		c.DeliverJobs, c.FanOutInterval = 1, interval
		f.destinations = func() *deliveryroles.Set { return roles }
		for _, apply := range change {
			apply(c, f)
		}
	})
	e.id = e.create("s", 1)
	settings := &pb.MappingSettings{Function: "f", Region: "eu-west-1", BatchSize: batchSize, Lanes: 1, MaxRetries: -1, MaxAgeS: -1}
	e.broker.editStream(e.id, func(s *pb.Stream) {
		s.Mappings = []*pb.Mapping{{Id: mappingID, Version: 1, Enabled: true, Settings: settings}}
	})
	e.awaitTails(1)
	return e
}

func (e *mappingEnv) handle(_ http.ResponseWriter, r *http.Request) {
	var event struct {
		Records []struct{ Kinesis struct{ Data []byte } }
	}
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
		e.t.Error(err)
	}
	e.mu.Lock()
	e.invocations++
	for _, record := range event.Records {
		e.received = append(e.received, string(record.Kinesis.Data))
	}
	resume := e.resume
	e.mu.Unlock()
	if resume != nil {
		select {
		case <-resume:
		case <-r.Context().Done():
		}
	}
}

func (e *mappingEnv) record(size int) m {
	data := fmt.Sprint(len(e.sent), strings.Repeat("x", size))
	e.sent = append(e.sent, data)
	return m{"PartitionKey": "k", "Data": []byte(data)}
}

// send puts records of about size bytes in one call.
func (e *mappingEnv) send(count, size int) {
	var records []m
	for range count {
		records = append(records, e.record(size))
	}
	e.ok("PutRecords", m{"StreamName": "s", "Records": records})
}

// awaitDelivery waits until the function has got each record once and in order, and returns the number of its invocations.
func (e *mappingEnv) awaitDelivery() (invocations int) {
	e.t.Helper()
	eventually(e.t, "the function gets all records", func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		invocations = e.invocations
		return slices.Equal(e.received, e.sent)
	})
	return invocations
}

func (e *mappingEnv) readCalls() int {
	e.broker.mu.Lock()
	defer e.broker.mu.Unlock()
	return len(e.broker.reads)
}

func TestMappingOfABusyShardIsPacedAndCallsNoRead(t *testing.T) {
	const puts, burst, interval = 500, 8, 500 * time.Millisecond
	e := newMappingEnv(t, interval, 1000)
	readsBefore, began := e.readCalls(), time.Now()
	for range puts {
		e.send(1, 10)
	}
	invocations := e.awaitDelivery()
	if limit := burst + 2*int(time.Since(began)/interval); invocations > limit {
		t.Errorf("%d puts have caused %d invocations, want at most %d", puts, invocations, limit)
	}
	if reads := e.readCalls() - readsBefore; reads > 0 {
		t.Errorf("%d puts have caused %d Read calls, want none", puts, reads)
	}
}

// A paced credit would wait for an hour. Records of each size, and the rest of a full batch, must arrive without one.
func TestMappingOfAQuietShardIsNotPaced(t *testing.T) {
	e := newMappingEnv(t, time.Hour, 10)
	for _, put := range []struct{ count, size int }{{1, 10}, {25, 10}, {1, 100 << 10}, {3, 900 << 10}} {
		e.send(put.count, put.size)
		e.awaitDelivery()
	}
}

func TestSlowFunctionHoldsNoMemoryOfSubscriptions_E7(t *testing.T) {
	e := newMappingEnv(t, 0, 1)
	e.send(1, 100<<10) // large credits follow
	e.awaitDelivery()
	resume := make(chan struct{})
	e.mu.Lock()
	e.resume = resume
	e.mu.Unlock()
	e.send(1, 100<<10)
	e.awaitDelivery()
	for range 3 { // the next event ends early, which would make a subscription read ahead
		e.send(1, 600<<10)
	}
	resume <- struct{}{}
	eventually(t, "the next invocation begins", func() bool {
		e.mu.Lock()
		defer e.mu.Unlock()
		return e.invocations == 3
	})
	if held := e.g.service.ReadMemory.Feeds.InUse(); held > 0 {
		t.Errorf("the mapping holds %d bytes during an invocation", held)
	}
	close(resume)
	e.awaitDelivery()
}

func TestMappingContinuesWithoutTheMemoryOfSubscriptions(t *testing.T) {
	e := newMappingEnv(t, 0, 100)
	feeds := e.g.service.ReadMemory.Feeds
	must(t, feeds.Acquire(t.Context(), feeds.Size))
	for range 2 {
		e.send(1, 100<<10)
		e.awaitDelivery()
	}
}
