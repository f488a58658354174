package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestBenchLeavesTheStreamsOfOthersAlone(t *testing.T) {
	endpoint := startNode(t, "--stream=orders:2,load,idle").endpoint
	t.Setenv("SHARDSTREAM_ENDPOINT", endpoint)
	put := func(stream, data string) {
		t.Helper()
		if status, body := callKinesis(t, endpoint, "PutRecord", fmt.Sprintf(`{"StreamName":%q,"PartitionKey":"b","Data":%q}`,
			stream, data)); status != 200 {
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
