package gateway

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
)

func TestPollerAtTheTipGetsItsRecordsBesideAReplay(t *testing.T) {
	e := newEnv(t)
	e.create("s", 1)
	iterator := e.read(e.iterator("s", shard0, "LATEST", nil), nil)["NextShardIterator"]
	records := make([]m, 450)
	for i := range records {
		records[i] = m{"PartitionKey": "k", "Data": make([]byte, 1000)}
	}
	for range 3 {
		e.ok("PutRecords", m{"StreamName": "s", "Records": records})
	}
	reads := e.g.service.ReadMemory.Reads
	must(t, reads.ForReader("other", false).Acquire(t.Context(), reads.Size*3/4))
	if got := len(e.ok("GetRecords", m{"ShardIterator": iterator})["Records"].([]any)); got != 1350 {
		t.Errorf("the poll returned %d of 1,350 records", got)
	}
}

func TestReplayDoesNotShrinkTheResponsesOfAnotherStream(t *testing.T) {
	const coldReaders = 200
	hanging, goOn := atomic.Int32{}, make(chan struct{})
	var isCold atomic.Bool
	e := newEnv(t, func(c *Config, b *fakeBroker) {
		c.RequestTimeout = time.Minute
		c.Data = func(node, address string) (pb.DataClient, error) {
			data, err := b.data(node, address)
			return coldReads{hangingReads{data, &hanging, goOn}, &isCold}, err
		}
	})
	e.create("cold", 1)
	e.create("cached", 1)
	for range 3 {
		e.ok("PutRecord", m{"StreamName": "cached", "PartitionKey": "k", "Data": make([]byte, 500_000)})
	}
	cold, cached := e.iterator("cold", shard0, "TRIM_HORIZON", nil), e.iterator("cached", shard0, "TRIM_HORIZON", nil)
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer close(goOn)
	isCold.Store(true)
	for range coldReaders {
		consumers.Go(func() { e.callCBOR("GetRecords", m{"ShardIterator": cold}) })
	}
	eventually(t, "all cold readers wait", func() bool { return int(hanging.Load())+e.g.service.ReadMemory.Reads.Waiting() == coldReaders })
	isCold.Store(false)
	if got := len(e.ok("GetRecords", m{"ShardIterator": cached})["Records"].([]any)); got != 3 {
		t.Errorf("the response has %d of 3 records", got)
	}
}

// coldReads blocks only the reads that begin while isCold is true.
type coldReads struct {
	hangingReads
	isCold *atomic.Bool
}

func (d coldReads) Read(ctx context.Context, in *pb.ReadRequest, o ...grpc.CallOption) (*pb.ReadResponse, error) {
	if d.isCold.Load() {
		return d.hangingReads.Read(ctx, in, o...)
	}
	return d.DataClient.Read(ctx, in, o...)
}
