package main

import (
	"bytes"
	"io"
	"strconv"
	"strings"
	"testing"
)

func TestRewindWaitsOnlyForStoppedWorkers(t *testing.T) {
	n := startNode(t, append(withKeys(t, nodeKeys), "--stream", "orders:1")...)
	n.fill()
	useKey(t, "ADMIN")
	counter := 1
	renew := func() {
		counter++
		n.expect("ADMIN", "PutItem", `{"TableName":"billing","Item":{"leaseKey":{"S":"shardId-000000000000"},"checkpoint":{"S":"TRIM_HORIZON"},
			"leaseOwner":{"S":"worker-1"},"leaseCounter":{"N":"`+strconv.Itoa(counter)+`"}}}`, "200")
	}
	for _, address := range []string{"--endpoint " + n.endpoint, "--broker " + n.broker} {
		line := "consumers rewind billing --to latest --yes " + address
		renew()
		expectCLI(t, line+" --idle 2s", exitOK, "Set 1 checkpoint")

		renew()
		var stderr bytes.Buffer
		done := make(chan int)
		go func() { done <- run(t.Context(), strings.Fields(line+" --idle 1h"), nil, io.Discard, &stderr) }()
		for status := -1; status < 0; renew() {
			select {
			case status = <-done:
				if status != exitFailure || !strings.Contains(stderr.String(), "holds the lease") {
					t.Errorf("with a running worker: status %d, %s", status, &stderr)
				}
			default:
			}
		}
	}
}
