//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// A check compares one figure with its limit.
type check struct {
	name    string
	value   float64 // NaN if it was not measured
	unit    string
	limit   float64
	atLeast bool // the limit is the lowest good value, not the highest
	noisy   bool // a single round meets the limit
}

func atMost(name string, value float64, unit string, limit float64) check {
	return check{name: name, value: value, unit: unit, limit: limit}
}

// ratio checks a row's figure at one size against that at another size. More is better in rows that end with "/s".
func (t *table) ratio(name, row string, size, base int, limit float64) check {
	values, bases := t.values(row, size), t.values(row, base)
	c := check{name: name, value: median(values) / median(bases), unit: " ×", limit: limit, atLeast: strings.HasSuffix(row, "/s")}
	for i := range min(len(values), len(bases)) {
		c.noisy = c.noisy || c.meets(values[i]/bases[i])
	}
	return c
}

func (c check) meets(v float64) bool { return c.atLeast && v >= c.limit || !c.atLeast && v <= c.limit }

// verdicts returns a Markdown table with a line for each aim.
func verdicts(tables map[string]*table) string {
	shards, release, streams, queues := tables["shards"], tables["release"], tables["streams"], tables["queues"]
	age, stored := tables["age"], tables["stored"]
	handler, mirror := tables["handler"], tables["mirror"]
	ofMirror := func(shards int) []check {
		return []check{
			{name: "backlog", value: median(mirror.values(rowCopyShare, shards)), unit: " × puts", limit: 0.5, atLeast: true},
			atMost("p99", median(mirror.values(rowCopyP99, shards)), " ms", 2000),
			atMost("memory", median(mirror.values(rowCopierMemory, shards)), " MiB", 256),
			{name: "other puts", value: median(mirror.values(rowBesideMirror, shards)), unit: " ×", limit: 0.97, atLeast: true},
		}
	}
	idleMappings := median(tables["mappings"].values(rowIdleAll, 1000)) - median(tables["mappings"].values(rowIdleAll, 10))
	refused := math.NaN()
	if all := shards.values(rowRefused, 10_000); len(all) > 0 {
		refused = slices.Max(all)
	}
	brokers := tables["brokers"].ratio("processor", rowPerRecord, *most, 3, 1.5)
	if brokers.value <= 0 { // the idle use has varied by more than the puts cost
		brokers.value = math.NaN()
	}
	return "| work | figure | aim | |\n| --- | --- | --- | --- |\n" +
		verdict("puts over 10,000 active shards, beside 100",
			shards.ratio("MB/s", rowMB, 10_000, 100, 0.7), shards.ratio("p99", rowP99, 10_000, 100, 3),
			atMost("refusals in the worst round", refused, "", 0),
			atMost("bytes on disk", median(shards.values(rowOnDisk, 10_000)), "", 1.1)) +
		verdict("puts over 4 shards, beside the release",
			release.ratio("PutRecord", rowSingles, thisProgram, theRelease, 1), release.ratio("PutRecords", rowBatches, thisProgram, theRelease, 1)) +
		verdict("an empty poll in a stream older than its retention, beside a new stream",
			age.ratio("processor", rowPollTime, 100, 1, 1.1), age.ratio("bytes read", rowPollRead, 100, 1, 1.1)) +
		// A read begins at an entry of an index, so its size varies by a factor of two even if it does not grow.
		verdict("bytes read for the first record after a restart, beside shards of 4 MB",
			stored.ratio("40 MB", rowFirstRead, 40, 4, 2), stored.ratio("400 MB", rowFirstRead, 400, 4, 2)) +
		verdict("CreateStream and a tag, at 100 × the streams or 10 × the queues",
			streams.ratio("CreateStream among streams", rowCreate, 10_000, 100, 2), streams.ratio("a tag among streams", rowTag, 10_000, 100, 2),
			queues.ratio("CreateStream among queues", rowCreate, 1000, 100, 2), queues.ratio("a tag among queues", rowTag, 1000, 100, 2)) +
		verdict("1,000 idle channels", atMost("a gateway", median(tables["channels"].values(rowIdleGateway, 1000)), " % of a core", 1)) +
		verdict("1,000 idle mappings, less the cost of 10", atMost("all servers", idleMappings, " % of a core", 5)) +
		verdict("a mapping with the default BatchSize on one node",
			check{name: "backlog", value: median(handler.values(rowMapped, 100)), unit: " records/s", limit: 50_000, atLeast: true},
			atMost("p99", median(handler.values(rowMappedP99, 100)), " ms", 20)) +
		verdict("a mirror of 4 shards", ofMirror(4)...) + verdict("a mirror of 1,000 shards", ofMirror(1000)...) +
		verdict(fmt.Sprintf("a record with %d brokers, beside 3", *most), brokers) +
		verdict("puts in a new broker's first ten seconds, beside a warm broker", tables["start"].ratio("p99", rowP99, newBroker, warmBroker, 2))
}

func verdict(work string, checks ...check) string {
	var figures, aims, missed []string
	outcome := "met"
	for _, c := range checks {
		bound := "at most"
		if c.atLeast {
			bound = "at least"
		}
		if !math.IsNaN(c.value) {
			figures = append(figures, c.name+" "+number(c.value)+c.unit)
		}
		aims = append(aims, fmt.Sprintf("%s %g%s", bound, c.limit, c.unit))
		switch {
		case math.IsNaN(c.value):
			outcome = "not measured"
		case c.meets(c.value):
		case c.noisy:
			missed = append(missed, c.name+" (but met in a round)")
		default:
			missed = append(missed, c.name)
		}
	}
	if len(missed) > 0 {
		outcome = "missed: " + strings.Join(missed, ", ")
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", work, strings.Join(figures, ", "), strings.Join(slices.Compact(aims), ", "), outcome)
}
