package gateway

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/gateway/access/audit"
	pb "shardstream/proto/shardstream/v1"
)

func TestAuditLog(t *testing.T) {
	out, registry := &logText{}, prometheus.NewRegistry()
	e := newSignedEnv(t, func(c *Config, _ *fakeBroker) { c.Audit, c.Registerer = audit.Writer(out), registry })
	e.create("s", 1)
	e.put("s", "k", "x")
	e.overH2C().ok("ListShards", m{"StreamName": "s"})
	e.as("WRITER").call("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": []byte("x")})
	e.as("WRITER").call("DeleteStream", m{"StreamName": strings.Repeat("\n", 5000)})
	e.as("SESSION").call("DeleteStream", m{"StreamName": "s"})
	e.as("aSecretByMistake").call("ListStreams", m{})
	e.call("Nonsense", m{})
	e.clock.advance(10 * time.Minute)
	e.put("s", "k", "x")
	for range 2 {
		e.recorded(true, false).call("DeleteStream", m{"StreamName": "s"})
	}

	used, now := shown(t, registry, "shardstream_gateway_access_key_last_used_timestamp_seconds"), e.clock.now().Unix()
	if len(used) != 2 || int64(used["{ADMIN}"]) != now || int64(used["{WRITER}"]) != now-600 {
		t.Errorf("at %d, the last uses are %v", now, used)
	}

	must(t, e.g.Shutdown(t.Context()))
	var got []string
	for text := range strings.Lines(out.String()) {
		var l audit.Line
		err := json.Unmarshal([]byte(text), &l)
		if err != nil || len(text) > 2000 || l.Request == "" || !strings.HasPrefix(l.Address, "127.0.0.1:") || *l.Proven != (l.User != "") {
			t.Fatalf("%s: %v", text, err)
		}
		got = append(got, strings.Join(strings.Fields(fmt.Sprintln(l.Event, l.Key, *l.Proven, l.Operation, l.Resource, l.Outcome)), " "))
	}
	const want = `key-used ADMIN true CreateStream stream/s ok
change ADMIN true CreateStream stream/s ok
write ADMIN true PutRecord stream/s ok
control ADMIN true ListShards stream/s ok
key-used WRITER true PutRecord stream/s AccessDeniedException
refused WRITER true PutRecord stream/s AccessDeniedException
control WRITER true DeleteStream stream/ ... AccessDeniedException
unauthenticated SESSION false DeleteStream UnrecognizedClientException
unauthenticated ...take false ListStreams UnrecognizedClientException
unauthenticated ADMIN false BadRequest
key-used ADMIN true PutRecord stream/s ok
change ADMIN true DeleteStream stream/s ok
unauthenticated ADMIN false DeleteStream Replayed`
	if got := strings.Join(got, "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAuditStreamHasEachLineOnce(t *testing.T) {
	e := newEnv(t, func(c *Config, f *fakeBroker) {
		c.AuditStream = "audit"
		f.loses = func(*pb.AppendRequest) bool { return len(f.appends) < 3 }
	})
	e.create("s", 1)
	e.g.service.Audit.Close(time.Minute)
	got := dataOf(t, e.read(e.iterator("audit", "shardId-000000000000", "TRIM_HORIZON", nil), nil))
	if strings.Count(got, `"event"`) != 1 || !strings.Contains(got, `"stream/s"`) {
		t.Error(got)
	}
}
