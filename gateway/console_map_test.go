package gateway

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestConsoleStreamMap(t *testing.T) {
	e := newSignedEnv(t)
	e.create("orders", 2)
	e.create("secret", 1)
	var first struct{ Revision string }
	must(t, json.Unmarshal(e.visit("GET streams/orders", "").raw, &first))
	for _, c := range []struct{ key, path, has, lacks string }{
		{"ADMIN", "streams", `"secret"`, `"shards"`},
		{"ORDERS", "streams", `"orders"`, `"secret"`},
		{"ADMIN", "streams/orders", `"leader"`, `"closedMs"`},
		{"ORDERS", "streams/orders", `"end":"340282366920938463463374607431768211455"`, `"leader"`},
		{"ADMIN", "streams/orders?revision=" + first.Revision, `"ACTIVE"`, `"shards"`},
		{"ADMIN", "streams/missing", "ResourceNotFound", `"shards"`},
		{"ORDERS", "streams/missing", "AccessDenied", `"shards"`},
		{"ORDERS", "streams/secret", "AccessDenied", `"shards"`},
	} {
		got := string(e.as(c.key).visit("GET "+c.path, "").raw)
		if !strings.Contains(got, c.has) || strings.Contains(got, c.lacks) {
			t.Errorf("%s as %s: got %s, want %s without %s", c.path, c.key, got, c.has, c.lacks)
		}
	}
}
