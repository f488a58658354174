package e2e

import (
	"fmt"
	"strings"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// sitesAfterFailover returns two sites that both take puts, and share 10 records. Site b has the promoted mirror.
func sitesAfterFailover(t *testing.T) (a, b *failoverSite) {
	a, b = newFailoverSites(t, "--keep-deleted", "1h")
	a.run("stream create orders --shards 2")
	a.put("orders", "shared", 10)
	b.mirror("orders")
	b.awaitRecords("orders", 10)
	b.run("mirror promote orders --force --yes --accept-loss unfenced")
	return a, b
}

// createOneOfEachKind creates a mapping, a queue and a channel.
func (s *failoverSite) createOneOfEachKind(flags string) {
	s.createConsumers([]string{"orders", "orders"}, flags)
}

// consumeOnce waits until the consumers of createOneOfEachKind have processed each of the site's records at either site.
// It fails if they have repeated one.
func (s *failoverSite) consumeOnce(other *failoverSite) {
	s.t.Helper()
	all := history.MustReadAll(s.t, s.k, "orders")
	proctest.Eventually(s.t, func() error {
		s.workOnQueue("orders")
		objects := s.delivered() + other.delivered()
		for _, r := range all {
			handled, delivered := s.handled.count(r.Value)+other.handled.count(r.Value), strings.Count(objects, r.Value)
			err := fmt.Errorf("%s was handled %d times, and delivered %d times; want 2 and 1", r.Value, handled, delivered)
			if handled > 2 || delivered > 1 {
				s.t.Fatal(err)
			}
			if handled < 2 || delivered < 1 {
				return err
			}
		}
		return nil
	})
}

func (s *failoverSite) awaitFollowed() {
	s.t.Helper()
	proctest.Eventually(s.t, func() error {
		for _, standby := range s.catchUp("orders").Standbys {
			if standby.FollowedMs == 0 {
				return fmt.Errorf("the standby has no position: %+v", standby)
			}
		}
		return nil
	})
}

// diverge gives the site 20 records, and two shards whose numbers the other site may use too.
func (s *failoverSite) diverge(tag, shard string) {
	s.put("orders", tag+"-parent", 10)
	s.run("stream split orders " + shard)
	s.put("orders", tag+"-child", 10)
}

func TestReplacementKeepsPositionsThatTheSourceLacks_M12(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"failback", "abandoned failover"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			local, source := sitesAfterFailover(t)
			replace := "mirror create --all --with-settings --replace --save-diverged " + t.TempDir() + " --role " + proctest.SourceRole
			if name == "abandoned failover" { // the local sequence numbers sort above all of the source's
				local, source = source, local
				replace += " --accept-loss failover --yes"
			}
			source.diverge("source", "1")
			nextSecond()
			local.diverge("local", "0")
			local.createOneOfEachKind("")
			local.consumeOnce(source)
			local.awaitOutput("mapping status charge", "30 handled")

			local.run("stream fence --all --stop-consumers")
			local.run(replace)
			local.awaitOutput("mirror status orders", "queue q-orders: has its position from before the replacement")
			local.run("mirror promote --all --dry-run --accept-loss unchecked")
			source.run("stream fence --all --stop-consumers")
			local.fails("mirror promote --all --yes", "whether queue q-orders should resume")
			local.run("mirror promote --all --yes --accept-loss unchecked")
			local.awaitRecords("orders", 30)
			local.consumeOnce(source)
		})
	}
}

func TestUndoKeepsPositionsThatOnlyTheSourceHad_M12(t *testing.T) {
	t.Parallel()
	a, b := sitesAfterFailover(t)
	a.diverge("a", "0")
	nextSecond()
	b.diverge("b", "1")
	b.createOneOfEachKind("")
	b.consumeOnce(a)
	b.awaitOutput("mapping status charge", "30 handled")

	a.run("stream fence orders")
	a.insist(replaceOrders)
	a.createOneOfEachKind(" --standby")
	a.awaitFollowed()
	a.run("queue create new orders --standby")
	_, stderr, _ := proctest.Command(program, nil, "stream", "undelete", "orders", "--undo-replace", "--yes", "--accept-loss", "hidden", "--broker", a.GRPC)
	must(t, lacks(stderr, `queue "new" has no position in the old stream`, `!"charge"`))
	a.run("stream unfence orders")
	a.consumeOnce(b)
}

func TestStandbyFollowsInAPromotedSourceWithoutRecords(t *testing.T) {
	t.Parallel()
	a, b := sitesAfterFailover(t)
	b.put("orders", "outage", 10)
	b.createOneOfEachKind("")
	b.consumeOnce(a)
	b.awaitOutput("mapping status charge", "20 handled")
	a.run("stream fence orders")
	a.insist(replaceOrders)
	a.awaitRecords("orders", 20)

	b.trim("orders", nextSecond())
	a.createOneOfEachKind(" --standby")
	a.awaitFollowed()
	a.run("mirror promote orders --force --yes --accept-loss unfenced")
	a.put("orders", "late", 10)
	a.consumeOnce(b)
}
