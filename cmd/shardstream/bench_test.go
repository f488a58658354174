package main

import (
	"fmt"
	"strings"
	"testing"
)

// startDevFor starts a node with streams, and makes it the endpoint of all commands.
func startDevFor(t *testing.T, streams string) *started {
	t.Helper()
	d := startCommand(t, "dev", "--ephemeral", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--transition-delay", "0",
		"--queues-on-provisioned", "--stream", streams)
	t.Setenv("SHARDSTREAM_ENDPOINT", d.printed(`endpoint: (\S+)`))
	t.Setenv("AWS_ACCESS_KEY_ID", "A")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	return d
}

func TestBenchLeavesTheStreamsOfOthersAlone(t *testing.T) {
	endpoint := startDevFor(t, "orders:2,load,idle").printed(`endpoint: (\S+)`)
	put := func(stream, data string) {
		t.Helper()
		if status, body := callKinesis(t, endpoint, "PutRecord", fmt.Sprintf(`{"StreamName":%q,"PartitionKey":"b","Data":%q}`, stream, data)); status != 200 {
			t.Fatal(body)
		}
	}
	bench := func(line string, status int, want string) {
		t.Helper()
		got, stdout, stderr := runCLI(t, "yes\n", strings.Fields("bench "+line+" -d 20ms -c 1")...)
		if got != status || !strings.Contains(stdout+stderr, want) {
			t.Fatalf("%s: status %d, want %d and %q:\n%s%s", line, got, status, want, stdout, stderr)
		}
	}
	put("orders", strings.Repeat("A", 40)) // as long as the smallest record of bench, and in the last shard
	for _, mode := range []string{"put", "put-batch", "e2e", "subscribe", "queue", "ceiling"} {
		bench(mode+" --stream orders", exitUsage, "stream orders exists and has other records")
	}
	bench("get --stream orders", exitOK, "stream orders")
	if _, stdout, _ := runCLI(t, "", "tail", "orders", "--from", "trim-horizon", "--no-follow"); len(stdout) != 31 {
		t.Errorf("orders has %d bytes after the refusals", len(stdout))
	}
	bench("put --stream orders --yes", exitOK, "stream orders")

	bench("put --stream load --size 30 --rate 100", exitOK, "stream load")
	bench("put --stream load --size 100 --rate 100", exitOK, "stream load")
	t.Setenv("SHARDSTREAM_STREAM", "idle")
	bench("put", exitUsage, "is empty; its consumers would get bench's random records (the name is from SHARDSTREAM_STREAM")
	t.Setenv("SHARDSTREAM_STREAM", "load")
	bench("put --rate 100", exitOK, "stream load")
	put("load", "b3JkZXI=")
	bench("put", exitUsage, "has other records")
}
