package e2e

import "testing"

func TestCreateStreamWithRetention(t *testing.T) {
	t.Parallel()
	n := start(t, "--ephemeral", "--transition-delay", "50ms")
	stream := func(arguments string, status int, pattern string) {
		t.Helper()
		paste(t, "shardstream stream "+arguments+" --endpoint "+n.endpoint, status, pattern)
	}
	for _, bad := range []string{"30m", "101y", "24h30m", "0", "48", "soon", "''"} {
		stream("create orders --retention "+bad, 2, "--retention ")
	}
	stream("retention orders", 1, "there is no stream orders")

	stream("create orders --shards 2 --retention 7d --json", 0, `(?s)"status": "ACTIVE".*"retentionHours": 168`)
	stream("create orders --retention 24h", 1, "exists")
	stream("retention orders", 0, "for 7 days")
	stream("create clicks --retention 24h", 0, "^created stream clicks\n$")
	stream("retention clicks", 0, "for 24 hours")
}
