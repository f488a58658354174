package gateway

import (
	"crypto/md5"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/console/search"
	"shardstream/internal/payload"
)

func TestEachSearchHasAnAuditLine(t *testing.T) {
	out := &logText{}
	e := newDenyEnv(t, func(c *Config, _ *fakeBroker) { c.Audit = audit.Writer(out) })
	e.create("s", 1)
	for range 3 {
		e.put("s", "k", "salary")
	}
	in := search.Request{Query: search.Query{Text: "salary"}, Limit: 1}
	e.searchOn(new(in))
	in.Cursor = e.searchStep("s", in).Cursor
	for range 2 { // a caller can begin with a cursor
		e.as("DAN").searchOn(new(in))
		e.clock.advance(time.Minute)
	}
	e.giveDan("streams: [other]")
	e.as("DAN").searchStep("s", in)
	must(t, e.g.Shutdown(t.Context()))
	var got []string
	for text := range strings.Lines(out.String()) {
		var l audit.Line
		if err := json.Unmarshal([]byte(text), &l); err != nil || strings.Contains(text, "salary") {
			t.Fatalf("%s: %v", text, err)
		}
		if l.Operation == "console:Search" && l.Resource == "stream/s" && l.Event != audit.KeyUsed && l.Event != audit.Read {
			got = append(got, string(l.Event)+" "+l.Key)
		}
	}
	if got, want := strings.Join(got, ", "), "search ADMIN, search ADMIN, search DAN, search DAN, refused DAN"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSearchThatStopsInsideAnAggregateIsARead(t *testing.T) {
	out := &logText{}
	e := newDenyEnv(t, func(c *Config, _ *fakeBroker) { c.Audit = audit.Writer(out) })
	e.create("s", 1)
	const message = "\x0a\x01k" + "\x1a\x05\x08\x00\x1a\x01a" + "\x1a\x05\x08\x00\x1a\x01b" // a key table and two parts
	checksum := md5.Sum([]byte(message))
	e.put("s", "k", payload.AggregateMagic+message+string(checksum[:]))
	if got := e.searchStep("s", search.Request{Limit: 1}).data(); got != "a" {
		t.Fatalf("found %q", got)
	}
	must(t, e.g.Shutdown(t.Context()))
	if !strings.Contains(out.String(), `"event":"read"`) {
		t.Errorf("the log has no read entry:\n%s", out)
	}
}
