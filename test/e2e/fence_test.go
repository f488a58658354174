package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"shardstream/test/harness/proctest"
)

func TestPlannedPromotionWaitsForARunningCall_M11(t *testing.T) {
	t.Parallel()
	calls := &handled{counts: map[string]int{}}
	var isCalled atomic.Bool
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isCalled.Store(true)
		<-released
		calls.ServeHTTP(w, r)
	}))
	t.Cleanup(function.Close)
	defer release()
	a := startSite(t, "--stream", "orders:1", "--function", "charge="+function.URL, "--function-timeout", "5m")
	b := startMirrorSite(t, a.Endpoint(), "--function", "charge="+function.URL)
	a.put("orders", "order", 100)
	b.mirror("orders")
	a.run("mapping create charge orders --from trim-horizon --batch-size 10")
	b.run("mapping create charge orders --standby")
	proctest.Eventually(t, func() error { return lacks(fmt.Sprint(isCalled.Load()), "true") })

	a.run("stream fence --all --stop-consumers")
	proctest.Eventually(t, func() error {
		_, err := b.try("mirror promote orders --yes --timeout 15s") // long enough for a new position
		return lacks(fmt.Sprint(err), "the last delivery of the source's mapping charge")
	})
	release()
	b.run("mirror promote orders --yes")
	b.awaitOutput("mapping status charge", "90 handled")
	for _, r := range b.awaitRecords("orders", 100) {
		if n := calls.count(r.Value); n != 1 {
			t.Errorf("%s was handled %d times", r.Value, n)
		}
	}
}

func TestSiteFenceStopsConsumersButNotTheAuditLog(t *testing.T) {
	t.Parallel()
	a, _ := newFailoverSites(t, "--audit-log", "stream:audit")
	a.run("stream create orders --shards 2")
	a.put("orders", "order", 10)
	proctest.Eventually(t, func() error { return lacks(a.operate("stream fence --all --stop-consumers"), "audit is fenced") })
	a.createConsumers([]string{"orders", "orders"}, "")
	a.awaitOutput("tail audit --from trim-horizon --no-follow", "CreateChannel")
	a.workOnQueue("orders")
	must(t, lacks(a.operate("cluster status"), "are stopped: orders", "!exit status"))
	must(t, lacks(a.operate("cluster status --consumers"), "exit status 1"))
	a.awaitOutput("mapping list", "fence has stopped it")
	a.awaitOutput("channel list", "fence has stopped it")
	if a.handled.size() > 0 || strings.Contains(a.delivered(), "order-0-") {
		t.Fatal("a stopped consumer has got records")
	}

	must(t, lacks(a.run("stream unfence --all"), "orders takes puts", "!audit"))
	must(t, lacks(a.operate("cluster status"), "!fenced streams"))
	proctest.Eventually(t, func() error {
		a.workOnQueue("orders")
		for _, r := range a.awaitRecords("orders", 10) {
			if a.handled.count(r.Value) != 2 || !strings.Contains(a.delivered(), r.Value) {
				return fmt.Errorf("a consumer lacks %s", r.Value)
			}
		}
		return nil
	})
}
