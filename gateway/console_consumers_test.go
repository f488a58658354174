package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
)

func (f *fakeBroker) NodeStatus(context.Context, *pb.NodeStatusRequest, ...grpc.CallOption) (*pb.NodeStatusResponse, error) {
	return nil, errors.New("no status")
}

func TestConsoleShowsConsumersAndClusterByRights(t *testing.T) {
	e := newAuthorizingEnv(t)
	for _, name := range []string{"orders", "other"} {
		ledger := e.broker.streamID(e.createQueue(name))
		e.broker.editStream(e.broker.streamID(name), func(s *pb.Stream) { s.Ledgers = []uint64{ledger} })
	}
	e.ok("ListStreams", m{}) // waits for the metacache
	for table, stream := range map[string]string{"app-1": "orders", "app-2": "other", "app-3": "deleted", "foreign": "orders"} {
		e.lease("ADMIN", e.clock.now(), "CreateTable", strings.ReplaceAll(newTable(table), `"k"`, `"leaseKey"`), "ACTIVE")
		item := `{"leaseKey":{"S":"0:` + stream + `:1:shardId-000000000000"},"checkpoint":{"S":"TRIM_HORIZON"}}`
		e.lease("ADMIN", e.clock.now(), "PutItem", `{"TableName":"`+table+`","Item":`+item+`}`, "{}")
	}
	for _, key := range []string{"ADMIN", "APP", "ORDERS", "NOTHING", "OTHER"} {
		expect := func(path, text, keys string) {
			t.Helper()
			r, _ := http.NewRequest(http.MethodGet, e.url+"/_shardstream/api/"+path, nil)
			if got := string(e.as(key).do(r).raw); strings.Contains(got, text) != strings.Contains(keys, key) {
				t.Errorf("%s as %s: got %s, want %s for exactly %s", path, key, got, text, keys)
			}
		}
		for _, c := range []struct{ name, stream, kind, keys string }{
			{"one", "orders", "fan-out", "ADMIN APP ORDERS"},
			{"of-orders", "orders", "queue", "ADMIN APP ORDERS"},
			{"of-other", "other", "queue", "ADMIN"},
			{"app-1", "orders", "kcl", "ADMIN APP"},
			{"app-2", "other", "kcl", "ADMIN"},
			{"foreign", "orders", "kcl", "ADMIN"},
		} {
			expect("consumers", `"`+c.name+`"`, c.keys)
			expect("consumers/shards?name="+c.name+"&stream="+c.stream+"&kind="+c.kind, `"total"`, c.keys)
		}
		expect("consumers", "does not exist", "ADMIN")
		expect("cluster", `"findings"`, "ADMIN")
		expect("cluster/shards", `"total"`, "ADMIN")
	}
}
