package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestBenchWarnsOfTheStreamsOfOthers(t *testing.T) {
	endpoint := startNode(t, "--stream=orders:2,load,idle").endpoint
	t.Setenv("SHARDSTREAM_ENDPOINT", endpoint)
	put := func(stream, data string) {
		t.Helper()
		if status, body := callKinesis(t, endpoint, "PutRecord", fmt.Sprintf(`{"StreamName":%q,"PartitionKey":"b","Data":%q}`,
			stream, data)); status != 200 {
			t.Fatal(body)
		}
	}
	bench := func(line string, want string) {
		t.Helper()
		var got int
		var stdout, stderr string
		for doublings := range 12 { // a read may not be answered in time
			got, stdout, stderr = runCLI(t, "", strings.Fields(fmt.Sprintf("bench %s -d %dms -c 1", line, 20<<doublings))...)
			if !strings.Contains(stderr, "no request succeeded: none") {
				break
			}
		}
		if got != exitOK || strings.Contains(stderr, "warning: stream") == strings.HasPrefix(want, "stream") || !strings.Contains(stdout+stderr, want) {
			t.Fatalf("%s: status %d, want %q:\n%s%s", line, got, want, stdout, stderr)
		}
	}
	put("orders", strings.Repeat("A", 40)) // as long as the smallest record of bench, and in the last shard
	bench("get --stream orders", "stream orders")
	if _, stdout, _ := runCLI(t, "", "tail", "orders", "--from", "trim-horizon", "--no-follow"); len(stdout) != 31 {
		t.Errorf("orders has %d bytes after bench get", len(stdout))
	}
	for _, mode := range []string{"put", "put-batch", "e2e", "ceiling"} {
		bench(mode+" --stream orders --rate 100", "warning: stream orders exists and has other records")
	}
	bench("put --stream orders -y", "stream orders")

	bench("put --stream load --size 30 --rate 100", "stream load")
	bench("put --stream load --size 100 --rate 100", "stream load")
	t.Setenv("SHARDSTREAM_STREAM", "idle")
	bench("put --rate 100", "is empty; its consumers will get bench's random records (the name is from SHARDSTREAM_STREAM")
	t.Setenv("SHARDSTREAM_STREAM", "load")
	bench("put --rate 100", "stream load")
	put("load", "b3JkZXI=")
	bench("put --rate 100", "has other records")
}
