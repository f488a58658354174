package gateway

import "testing"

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
