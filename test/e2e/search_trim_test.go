package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// The first step ends at the parent's last record, so the search has not begun to read the children when the trim comes.
func TestSearchReportsATrimOfUnreadChildShards(t *testing.T) {
	t.Parallel()
	s, _ := newFailoverSites(t)
	s.run("stream create orders --shards 1")
	s.put("orders", "parent", 5)
	proctest.Split(t, s.k, "orders", shard0, middleHash)
	s.put("orders", "child", 20)

	c := newCaller(t, s.Endpoint())
	var step struct {
		Records []json.RawMessage
		Cursor  string
		Expired int
		Done    bool
	}
	found, expired := 0, 0
	next := func() {
		response := c.call("POST streams/orders/search", fmt.Sprintf(`{"limit":%d,"cursor":%q}`, 5-found, step.Cursor))
		must(t, json.Unmarshal([]byte(strings.TrimPrefix(response, "200 ")), &step))
		found, expired = found+len(step.Records), expired+step.Expired
	}
	for found < 5 {
		next()
	}
	s.trim("orders", nextSecond())
	s.expectTags("orders", "")
	for !step.Done {
		next()
	}
	if found != 5 || expired != 20 {
		t.Errorf("the search found %d records and reported %d as deleted, want 5 and 20", found, expired)
	}
}
