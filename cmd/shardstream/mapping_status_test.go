package main

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestDiscardAfterASuccessShowsEverywhere(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if broken.Load() {
			w.Header().Set("X-Amz-Function-Error", "Unhandled")
		}
	}))
	t.Cleanup(function.Close)
	n := startNode(t, "--function", "charge="+function.URL, "--transition-delay=0s", "--stream", "orders:1")
	cli, status := n.at(t), "cluster status --broker "+n.broker
	put := func() {
		n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	}
	id := n.until("mapping create charge orders --retries 0", ".")
	put()
	n.until("mapping describe charge", "1 handled")
	expectCLI(t, status+" --consumers", exitOK, ": healthy\n")

	broken.Store(true)
	put()
	n.until("mapping list", "it has discarded 1 record")
	cli("mapping describe charge", exitOK, "last result +PROBLEM: Function call failed")
	expectCLI(t, status+" --consumers", exitFailure, "CONSUMERS NEED ATTENTION", "mapping "+id+" of stream orders has discarded 1 record")
	expectCLI(t, status, exitOK)

	// The finding's advice delivers the discarded record.
	broken.Store(false)
	cli("mapping pause charge", exitOK)
	n.until("consumers rewind "+id+" --to trim-horizon --yes", "mapping resume")
	cli("mapping resume charge", exitOK)
	n.until("mapping describe charge", "last result +OK\n +records +3 handled")
}
