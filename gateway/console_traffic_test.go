package gateway

import (
	"strings"
	"testing"
)

func TestConsoleTrafficFollowsRights(t *testing.T) {
	e := newSignedEnv(t)
	e.create("orders", 1)
	e.create("secret", 1)
	reader := e.as("READER")
	for path, status := range map[string]int{
		"streams/orders/load": 200, "streams/orders/traffic?shard=0": 200,
		"streams/secret/load": 403, "streams/secret/traffic": 403, "streams/missing/load": 403, "traffic": 403,
		"streams/orders/traffic?shard=1": 404, "streams/orders/traffic?shard=x": 400, "streams/orders/traffic?afterMs=x": 400,
	} {
		reader.expectStatus(status, "GET "+path, "")
	}
	// The fake broker's clock stands still, so each stream appears with a partial load.
	lists := func(e *env, name string) bool { return strings.Contains(string(e.visit("GET load", "").raw), name) }
	eventually(t, "a sample has both streams", func() bool { return lists(e, "secret") })
	if !lists(reader, "orders") || lists(reader, "secret") {
		t.Errorf("a key for orders gets %s", reader.visit("GET load", "").raw)
	}
}
