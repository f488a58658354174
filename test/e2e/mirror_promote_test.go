package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// promote promotes a mirror, and checks that the command prints the last number of each shard that was open.
// It returns these numbers by shard, and all records.
func (s *mirrorSite) promote(name, flags string) (last map[string]string, reads []history.Read) {
	t := s.t
	t.Helper()
	var printed struct {
		Shards     []struct{ Shard, LastSequenceNumber string }
		KeptShards bool
	}
	out := s.run("mirror promote --yes --json " + name + " " + flags)
	must(t, json.Unmarshal([]byte(out), &printed))
	last, reads = make(map[string]string), history.MustReadAll(t, s.k, name)
	for _, r := range reads {
		last[r.ShardID] = r.SequenceNumber
	}
	got, shards := make(map[string]string), proctest.Shards(t, s.k, name)
	for _, p := range printed.Shards {
		if got[p.Shard] = p.LastSequenceNumber; p.LastSequenceNumber != last[p.Shard] {
			t.Fatalf("the promotion prints %v, but the shard ends with %q", p, last[p.Shard])
		}
	}
	for _, shard := range shards {
		if _, isChild := got[aws.ToString(shard.ParentShardId)]; isChild && last[*shard.ShardId] != "" {
			t.Fatalf("the promotion prints the parent of %s, which has records", *shard.ShardId)
		}
	}
	if wrong := history.CoverOnce(slices.DeleteFunc(shards, func(shard types.Shard) bool {
		_, isPrinted := got[*shard.ShardId]
		return !isPrinted || (shard.SequenceNumberRange.EndingSequenceNumber == nil) != printed.KeptShards
	})); wrong != "" {
		t.Fatalf("the promotion prints %v: %s", got, wrong)
	}
	return got, reads
}

// TestMirrorPromotionUnderLoad_M6 promotes a mirror whose source still gets records.
func TestMirrorPromotionUnderLoad_M6(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:3")
	m := startMirrorSite(t, source.Endpoint())
	load := history.New().StartLoad(t, source.k, "orders", "old", 4)
	m.mirror("orders")
	m.fails("mirror promote orders --yes --accept-loss unfenced", "Nothing was changed", "shardId-00000000000", "still gets records")
	m.catchUp("orders")

	// This reader has its iterators from before the promotion.
	reader := history.NewConsumer(m.k, "orders")
	must(t, reader.Begin(t.Context(), &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}))
	round := func() bool {
		idle, err := reader.Round(t.Context())
		must(t, err)
		return idle
	}
	round()
	last, copied := m.promote("orders", "--force --accept-loss unfenced")
	load.History.AwaitMore(t, 200)
	load.NoErrors(t)
	want := slices.DeleteFunc(history.MustReadAll(t, source.k, "orders"), func(r history.Read) bool {
		return history.Compare(r.SequenceNumber, last[r.ShardID]) > 0
	})
	if len(copied) == 0 || !slices.Equal(m.awaitRecords("orders", len(want)), want) {
		t.Fatalf("the mirror has %d records, and the source %d up to the printed numbers", len(copied), len(want))
	}
	if again, _ := m.promote("orders", ""); !maps.Equal(again, last) {
		t.Errorf("a second promotion prints %v, want %v", again, last)
	}
	m.fails("mirror status orders", "not a mirror")

	highest := slices.MaxFunc(slices.Collect(maps.Values(last)), history.Compare)
	for _, r := range slices.Concat(m.put("orders", "new", 50), m.put("orders", "newer", 50)) {
		if last[*r.ShardId] == "" || history.Compare(*r.SequenceNumber, highest) <= 0 {
			t.Fatalf("a new record has %s in %s, after the copied %s", *r.SequenceNumber, *r.ShardId, highest)
		}
	}
	all := m.awaitRecords("orders", len(copied)+100)
	proctest.Eventually(t, func() error {
		if !round() {
			return fmt.Errorf("the reader has %d records, and has failed with %v", len(reader.Reads), reader.Failed)
		}
		return nil
	})
	if !slices.EqualFunc(reader.Sorted(), all, func(a history.Arrival, r history.Read) bool { return a.Read == r }) {
		t.Errorf("the reader got %d of %d records", len(reader.Reads), len(all))
	}

	// A checkpoint from the source, before or beyond the copied end, skips none of the new records.
	ownInShard0 := 0
	for _, r := range all {
		if r.ShardID == shard0 && history.Compare(r.SequenceNumber, last[shard0]) > 0 {
			ownInShard0++
		}
	}
	c := newCaller(t, m.Endpoint())
	atSource := slices.DeleteFunc(history.MustReadAll(t, source.k, "orders"), func(r history.Read) bool { return r.ShardID != shard0 })
	end := slices.IndexFunc(atSource, func(r history.Read) bool { return r.SequenceNumber == last[shard0] })
	for from, records := range map[int]int{end - 1: 1, end: 0, len(atSource) - 1: 0} {
		var answer struct{ ShardIterator, NextShardIterator string }
		decode := func(text string) string {
			must(t, json.Unmarshal([]byte(strings.TrimPrefix(text, "200 ")), &answer))
			return text
		}
		decode(c.expect("GetShardIterator", `{"StreamName":"orders","ShardId":"`+shard0+`","ShardIteratorType":"AFTER_SEQUENCE_NUMBER",
			"StartingSequenceNumber":"`+atSource[from].SequenceNumber+`"}`, "200 "))
		got := decode(c.expect("GetRecords", `{"ShardIterator":"`+answer.ShardIterator+`"}`, "200 "))
		if answer.NextShardIterator != "" {
			got += c.expect("GetRecords", `{"ShardIterator":"`+answer.NextShardIterator+`"}`, "200 ")
		}
		if strings.Count(got, `"PartitionKey"`) != records+ownInShard0 || strings.Contains(got, `"ParentShards":["`+shard0+`"]`) {
			t.Errorf("after record %d of %d copied ones: %s", from+1, end+1, got)
		}
	}
}

// TestMirrorTablesAndPlannedMove_M5_M9 moves a stream and its applications, and records each call to the source.
func TestMirrorTablesAndPlannedMove_M5_M9(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	link, calls := lake.NewProxy(t, source.Endpoint()), sync.Map{}
	link.Break(func(r *http.Request) lake.Fault {
		_, op, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
		calls.Store(op, true)
		return lake.None
	})
	m := startMirrorSite(t, link.URL)
	write := func(s *mirrorSite, table, checkpoint string) string {
		return s.dynamo("PutItem", `{"TableName":"`+table+`","Item":{"leaseKey":{"S":"`+shard0+`"},"leaseOwner":{"S":"worker"},"checkpoint":{"S":"`+checkpoint+`"}}}`)
	}
	scan := func(table string) string { return m.dynamo("Scan", `{"TableName":"`+table+`"}`) }
	expect := func(text string, parts ...string) {
		t.Helper()
		must(t, lacks(text, parts...))
	}
	const locked = "read-only until an operator runs 'shardstream mirror release"
	first := *source.put("orders", "a", 5)[4].SequenceNumber
	for _, table := range []string{"billing", "shipping", "trial"} {
		source.createLeaseTables(table)
		expect(write(source, table, first), "200 ")
	}
	m.mirror("orders", "--leases billing,shipping")
	m.mirror("one", "--source orders --leases trial")
	proctest.Eventually(t, func() error { return lacks(scan("billing")+scan("trial"), first, `!"Count":0`) })
	expect(scan("billing"), "!leaseOwner")
	key := `{"TableName":"billing","Key":{"leaseKey":{"S":"` + shard0 + `"}}`
	expect(write(m, "billing", "LATEST"), "400 ", locked)
	expect(m.dynamo("UpdateItem", key+`,"UpdateExpression":"REMOVE checkpoint"}`), "400 ", locked)
	expect(m.dynamo("DeleteItem", key+`}`), "400 ", locked)
	expect(m.dynamo("BatchWriteItem", `{"RequestItems":{"billing":[{"PutRequest":{"Item":{"leaseKey":{"S":"x"}}}}]}}`), "400 ", locked)
	expect(m.dynamo("TransactWriteItems", `{"TransactItems":[{"Delete":`+key+`}}]}`), "400 ", locked)
	expect(m.dynamo("DeleteTable", `{"TableName":"billing"}`), "400 ", locked)

	// The table of a deleted mirror stays. A new mirror replaces it, unless a client has written to it.
	m.run("stream delete one --yes")
	expect(scan("trial"), first)
	m.mirror("two", "--source orders --leases trial")
	expect(write(m, "trial", "LATEST"), "400 ", locked)
	m.run("stream delete two --yes")
	expect(write(m, "trial", "LATEST"), "200 ")
	m.fails("mirror create three --role source --source orders --leases trial", "The table trial exists")

	// A release brings the last checkpoint, and its records.
	second := *source.put("orders", "b", 5)[4].SequenceNumber
	expect(write(source, "billing", second), "200 ")
	m.fails("mirror release orders trial", "copies no table")
	m.run("mirror release orders billing")
	expect(scan("billing"), second)
	m.equals(source, "orders", time.Time{}, 10)
	expect(write(m, "billing", "LATEST"), "200 ")
	expect(write(m, "shipping", "LATEST"), "400 ", locked)

	expect(write(source, "shipping", second), "200 ")
	source.run("stream fence orders") // the table trial stays behind
	if last, _ := m.promote("orders", "--accept-loss consumers"); last[shard0] != second {
		t.Errorf("the promotion prints %v, want %s", last, second)
	}
	expect(scan("billing"), "LATEST")
	expect(scan("shipping"), second)
	expect(write(m, "shipping", "LATEST"), "200 ")
	m.put("orders", "c", 1)

	var ops []string
	for op := range calls.Range {
		if op != "" { // the inventory is a GET of the console's API
			ops = append(ops, op.(string))
		}
	}
	if slices.Sort(ops); strings.Join(ops, " ") != "DescribeStreamSummary DescribeTable GetRecords GetShardIterator ListShards Scan" {
		t.Errorf("the mirrors have called %v", ops)
	}
}

// TestMirrorKeepsATableThatTheSourceLoses_M5 empties a table at the source, as an operator who creates it again does.
func TestMirrorKeepsATableThatTheSourceLoses_M5(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	source.createLeaseTables("billing")
	key := `"leaseKey":{"S":"` + shard0 + `"}`
	must(t, lacks(source.dynamo("PutItem", `{"TableName":"billing","Item":{`+key+`,"checkpoint":{"S":"LATEST"}}}`), "200 "))
	m := startMirrorSite(t, source.Endpoint())
	m.mirror("orders", "--leases billing")
	m.catchUp("orders")
	must(t, lacks(source.dynamo("DeleteItem", `{"TableName":"billing","Key":{`+key+`}}`), "200 "))
	m.awaitOutput("mirror status orders", "PROBLEM", "has become empty", "mirror release orders billing --force")
	m.run("mirror release orders billing --force")
	must(t, lacks(m.dynamo("Scan", `{"TableName":"billing"}`), "LATEST"))
	must(t, lacks(m.dynamo("DeleteTable", `{"TableName":"billing"}`), "200 "))
	m.fails("mirror release orders billing --force", "a client has deleted it")
}
