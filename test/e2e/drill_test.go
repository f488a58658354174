package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck"
	"shardstream/internal/parallel"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestFailoverCostsNoMoreThanTheDrillSaid makes one change for each seed, runs the drill once, and forces a promotion.
// The source keeps running and gets the same new records, so its consumer shows what would have happened without a failover.
// No work is done between the change and the promotion, so the usual lag excuses nothing.
func TestFailoverCostsNoMoreThanTheDrillSaid(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	first, changes := proctest.Seed(t), uint64(len(drillChanges))
	parallel.Each(make([]struct{}, form.Size(6, 4*changes)), len(drillChanges), func(i int, _ struct{}) {
		seed := first + uint64(i)
		change := drillChanges[seed%changes]
		t.Run(fmt.Sprint(seed, " ", change.consumer, " ", change.name), func(t *testing.T) {
			within := func(s *failoverSite) *failoverSite {
				return &failoverSite{mirrorSite: s.in(t), handled: s.handled, lake: s.lake}
			}
			c := &drillCase{
				drillChange: change, t: t, a: within(a), b: within(b), stream: fmt.Sprint("s", i),
				rand: rand.New(rand.NewPCG(seed, 0)), variant: seed / changes % 2, ids: map[*failoverSite]string{}, records: map[string]bool{},
			}
			c.run()
		})
	})
}

// drillCase is a stream with one consumer at the site a, and its mirror at the site b.
type drillCase struct {
	drillChange
	t       *testing.T
	a, b    *failoverSite
	stream  string
	rand    *rand.Rand
	variant uint64 // 0 or 1

	ids       map[*failoverSite]string // of the consumer
	batchSize int
	records   map[string]bool // the data of all records that count
	lastPut   []string
	done      []types.PutRecordsResultEntry // finished before the mirror's creation

	resumesStandby bool // the operator knows that it is paused
}

func (c *drillCase) run() {
	drill := "mirror promote " + c.stream + " --dry-run --json"
	c.setUp()
	if c.apply != nil {
		c.b.runUntilItSucceeds(drill)
		c.apply(c)
	}
	out, err := c.b.try(drill)
	var report struct{ Risks []mirrorcheck.Risk }
	must(c.t, json.Unmarshal([]byte(out), &report))
	said := map[mirrorcheck.RiskEffect]int{}
	for _, r := range report.Risks {
		if r.Consumer != "" { // the count of all trimmed records would hide a wrong count for the consumer
			said[r.Effect] += int(r.Records)
		}
		if !r.Routine {
			c.t.Log(r)
		}
	}
	// A busy machine can make a lag unusual, and can delay the comparison. The drill says so in both cases.
	if err != nil && c.harmless || strings.Contains(out, "has not finished in time") {
		c.t.Log("repeating the drill")
		if !c.harmless {
			return
		}
		c.b.runUntilItSucceeds(drill)
	} else if err != nil && !c.counted {
		return
	}

	lost, repeated := c.failOver()
	c.t.Logf("the failover loses %d records and repeats %d; the drill said %d and %d", lost, repeated, said[mirrorcheck.RiskLoses], said[mirrorcheck.RiskRepeats])
	if lost > said[mirrorcheck.RiskLoses] || repeated > said[mirrorcheck.RiskRepeats] {
		c.t.Errorf("the failover costs more than the drill said: %s", out)
	}
}

func (c *drillCase) setUp() {
	c.batchSize = 10 + c.rand.IntN(20)
	c.a.run("stream create " + c.stream + " --shards 2")
	mirrorFlags := c.mirrorFlags
	if c.consumer == "application" {
		c.a.createLeaseTables("app-" + c.stream)
		c.a.tagTable("app-"+c.stream, c.stream)
		mirrorFlags += " --leases app-" + c.stream
	}
	c.createConsumer(c.a, "--from trim-horizon")
	c.done = c.put(c.a, "done")
	c.finishWork(c.a)
	if c.consumer == "application" || c.consumer == "queue" { // the others would not wait
		c.put(c.a, "backlog")
	}
	nextSecond()
	c.b.mirror(c.stream, mirrorFlags)
	c.createConsumer(c.b, "--standby")
}

func (c *drillCase) createConsumer(s *failoverSite, flags string) {
	command, isCreated := map[string]string{
		"mapping": "mapping create charge STREAM",
		"queue":   "queue create q-STREAM STREAM --max-receives 1 --visibility 1h",
		"channel": "channel create c-STREAM STREAM --bucket lake --role lake --format string --freshness 1s",
	}[c.consumer]
	if isCreated {
		c.ids[s] = strings.TrimSpace(s.run(strings.ReplaceAll(command, "STREAM", c.stream) + " " + flags))
	}
}

// put writes records that depend only on the tag.
func (c *drillCase) put(s *failoverSite, tag string) []types.PutRecordsResultEntry {
	in := &kinesis.PutRecordsInput{StreamName: &c.stream}
	c.lastPut = nil
	for i := range c.batchSize {
		key := fmt.Sprint(tag, "-", i)
		data := "<" + c.stream + "-" + key + ">"
		in.Records = append(in.Records, types.PutRecordsRequestEntry{PartitionKey: &key, Data: []byte(data)})
		c.records[data] = true
		c.lastPut = append(c.lastPut, data)
	}
	out, err := s.k.PutRecords(c.t.Context(), in)
	if must(c.t, err); *out.FailedRecordCount > 0 {
		c.t.Fatalf("%d puts failed", *out.FailedRecordCount)
	}
	return out.Records
}

// holdOneRecord receives a record at the source, and lets the workers finish the others. Neither site owes that record.
func (c *drillCase) holdOneRecord(visibilitySeconds int) {
	var received struct{ QueueRecords []struct{ Data []byte } }
	body := fmt.Sprintf(`{"QueueARN":%q,"Limit":1,"WaitTimeSeconds":20,"VisibilityTimeoutSeconds":%d}`, c.ids[c.a], visibilitySeconds)
	must(c.t, json.Unmarshal([]byte(newCaller(c.t, c.a.Endpoint()).expect("ReceiveQueueRecords", body, "200 ")[4:]), &received))
	delete(c.records, string(received.QueueRecords[0].Data))
	c.finishWork(c.a)
}

// finishWork returns when a site's consumer has saved a position after all records that it will process.
func (c *drillCase) finishWork(s *failoverSite) {
	switch c.consumer {
	case "application":
		s.workOnLeases(c.stream)
	case "queue":
		proctest.Eventually(c.t, func() error {
			s.workOnQueue(c.stream)
			var queue struct {
				Backlog *struct {
					Visible    int
					Incomplete bool
				}
			}
			must(c.t, json.Unmarshal([]byte(s.run("queue describe --json "+c.ids[s])), &queue))
			return lacks(fmt.Sprint(queue.Backlog), "{0 false}")
		})
	default:
		proctest.Eventually(c.t, func() error {
			out, err := s.try(c.consumer + " describe --json " + c.ids[s])
			if err != nil || strings.Contains(out, `"Disabled"`) { // it is deleted or paused
				return nil
			}
			return lacks(strings.Join(strings.Fields(out), ""), `"lag":{"records":0,`)
		})
	}
}

// processed returns how often a site has processed each record.
func (c *drillCase) processed(s *failoverSite) map[string]int {
	counts, objects := map[string]int{}, s.delivered()
	for data := range c.records {
		counts[data] = s.handled.count(data) + strings.Count(objects, data)
	}
	return counts
}

// failOver counts the records that only the source's consumer processes from now on, and those that only the mirror's does.
func (c *drillCase) failOver() (lost, repeated int) {
	before := c.processed(c.a)
	c.b.run("mirror promote " + c.stream + " --force --yes --accept-loss unfenced")
	if c.resumesStandby {
		c.b.run("mapping resume " + c.ids[c.b])
	}
	if c.consumer == "mapping" {
		_, _ = c.a.try("mapping resume " + c.ids[c.a]) // a pause only postpones the work. The mapping may be deleted
	}
	for _, s := range []*failoverSite{c.a, c.b} {
		c.put(s, "probe")
		c.finishWork(s)
	}
	after, got := c.processed(c.a), c.processed(c.b)
	for data := range c.records {
		switch isOwed := after[data] > before[data]; {
		case isOwed && got[data] == 0:
			lost++
		case !isOwed && got[data] > 0:
			repeated++
		}
	}
	if probe := c.lastPut[0]; c.harmless && got[probe] == 0 {
		c.t.Errorf("the new record %s was not processed", probe)
	}
	return lost, repeated
}

func (s *mirrorSite) runUntilItSucceeds(line string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error {
		if out, err := s.try(line); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func TestPlannedPromotionPromotesAllOrNothing(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	for _, name := range []string{"busy", "quiet"} {
		a.run("stream create " + name + " --shards 1")
		b.mirror(name)
	}
	a.run("mapping create charge quiet")
	load := a.startLoad([]string{"busy"}, "a")
	b.awaitOutput("mirror status quiet", "mapping charge")
	b.fails("mirror promote --all --yes", "quiet: the promotion loses the source's mapping charge", "--accept-loss unfenced,consumers")
	const promote = "mirror promote --all --yes --accept-loss unfenced,consumers"
	b.fails(promote, "still gets records", "nothing was promoted, because 1 of 2")
	must(t, lacks(b.run("mirror list"), "busy", "quiet"))

	load.Stop()
	must(t, lacks(b.run(promote), "2 of 2 streams are promoted"))
}

func TestMirrorOfAStalledMirrorSaysSo(t *testing.T) {
	t.Parallel()
	a := startSite(t, "--stream", "orders:1")
	b := startMirrorSite(t, a.Endpoint())
	c := startMirrorSite(t, b.Endpoint())
	b.mirror("orders")
	c.mirror("orders")
	a.Kill(t)
	c.awaitOutput("mirror list", "its source is a stalled mirror")
	must(t, lacks(fmt.Sprint(c.try("mirror promote --all --dry-run --timeout 1s")), "the source is a stalled mirror", "exit status 1"))
	a.StartAndWait(t)
	c.awaitOutput("mirror list", "!stalled")
}
