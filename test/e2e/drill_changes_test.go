package e2e

import (
	"fmt"
	"strings"

	"shardstream/test/harness/proctest"
)

// drillChange is one change of a setting or a position.
type drillChange struct {
	consumer, name string
	// harmless means that the drill must pass. Otherwise it may pass only if it states what the failover costs.
	harmless bool
	// counted means that the drill's numbers must hold even if it fails.
	counted     bool
	mirrorFlags string // for a change that is made at the mirror's creation
	apply       func(*drillCase)
}

// drillChanges mixes the kinds, because a short run takes consecutive entries.
var drillChanges = []drillChange{
	{consumer: "queue", name: "dead letter", counted: true, apply: (*drillCase).leaveDeadLetter},
	{consumer: "mapping", name: "filter", apply: atEitherSite(`mapping update ID --filter {"partitionKey":["probe-1"]}`)},
	{consumer: "application", name: "rewind", harmless: true, apply: func(c *drillCase) { c.a.checkpoint("app-"+c.stream, c.done[c.rand.IntN(len(c.done))]) }},
	{consumer: "channel", name: "freshness", apply: atEitherSite("channel update ID --freshness 2s")},
	{consumer: "queue", name: "late start", mirrorFlags: "--from latest"},
	{consumer: "mapping", name: "rewind", apply: func(c *drillCase) { c.rewindMapping("trim-horizon") }},
	{consumer: "queue", name: "progress", harmless: true, apply: func(c *drillCase) { c.a.run(fmt.Sprint("queue receive q-", c.stream, " --ack -n ", 1+c.rand.IntN(9))) }},
	{consumer: "application", name: "trim", apply: (*drillCase).trimMirror},
	{consumer: "mapping", name: "pause", apply: atEitherSite("mapping pause ID")},
	{consumer: "channel", name: "split", harmless: true, apply: (*drillCase).splitSource},
	{consumer: "queue", name: "no standby", apply: func(c *drillCase) {
		c.recreate(c.b, "--accept-loss duplicates --from "+c.either("latest", "trim-horizon"))
	}},
	{consumer: "mapping", name: "late start", harmless: true, mirrorFlags: "--from latest"},
	{consumer: "application", name: "late start", mirrorFlags: "--from latest"},
	{consumer: "queue", name: "record in flight", counted: true, apply: (*drillCase).overtakeRecord},
	{consumer: "mapping", name: "deletion", apply: atEitherSite("mapping delete ID --yes")},
	{consumer: "queue", name: "new position", harmless: true, apply: func(c *drillCase) { c.recreate(c.a, "--from "+c.either("latest", "trim-horizon")) }},
	{consumer: "channel", name: "format", apply: func(c *drillCase) { c.recreate(c.b, "--standby --format json") }},
	{consumer: "mapping", name: "skip", harmless: true, apply: func(c *drillCase) { c.rewindMapping("latest") }},
	{consumer: "mapping", name: "pause at both sites", harmless: true, apply: (*drillCase).pauseBoth},
	{consumer: "queue", name: "trim", counted: true, apply: (*drillCase).trimMirror},
	{consumer: "application", name: "retention", apply: atEitherSite("stream retention STREAM --max-size 10GiB --yes")},
	{consumer: "queue", name: "new standby", harmless: true, apply: func(c *drillCase) { c.recreate(c.b, "--standby --from latest") }},
	{consumer: "mapping", name: "batch size", harmless: true, apply: atEitherSite("mapping update ID --batch-size 3")},
	{consumer: "application", name: "progress", harmless: true, apply: func(c *drillCase) { c.finishWork(c.a) }},
	{consumer: "mapping", name: "split", harmless: true, apply: (*drillCase).splitSource},
}

// atEitherSite returns a change that runs a command. ID stands for the consumer.
func atEitherSite(command string) func(*drillCase) {
	return func(c *drillCase) {
		s := []*failoverSite{c.a, c.b}[c.variant]
		s.run(strings.NewReplacer("ID", c.ids[s], "STREAM", c.stream).Replace(command))
	}
}

func (c *drillCase) either(choices ...string) string { return choices[c.variant] }

func (c *drillCase) recreate(s *failoverSite, flags string) {
	s.run(c.consumer + " delete --yes " + c.ids[s])
	c.createConsumer(s, flags)
}

func (c *drillCase) trimMirror() { c.b.trim(c.stream, nextSecond()) }

func (c *drillCase) splitSource() {
	c.a.run("stream split " + c.stream + " " + c.either("0", "1"))
	c.put(c.a, "child")
	c.finishWork(c.a)
	c.b.catchUp(c.stream)
}

// rewindMapping moves the source's mapping while it has a backlog. After a rewind to the start, it stays paused.
func (c *drillCase) rewindMapping(to string) {
	c.a.run("mapping pause " + c.ids[c.a])
	c.put(c.a, "backlog")
	c.a.runUntilItSucceeds("consumers rewind " + c.ids[c.a] + " --yes --to " + to)
	if to == "latest" {
		c.a.run("mapping resume " + c.ids[c.a])
	}
}

// overtakeRecord leaves one record unacknowledged, and acknowledges all others.
func (c *drillCase) overtakeRecord() { c.holdOneRecord(3600) }

func (c *drillCase) leaveDeadLetter() {
	c.holdOneRecord(1)
	proctest.Eventually(c.t, func() error {
		c.a.workOnQueue(c.stream) // only a receive turns the record into a dead letter
		return lacks(c.a.run("queue describe --json "+c.ids[c.a]), `"deadLetters": 1`)
	})
}

func (c *drillCase) pauseBoth() {
	c.a.run("mapping pause " + c.ids[c.a])
	c.b.run("mapping pause " + c.ids[c.b])
	c.resumesStandby = true
}
