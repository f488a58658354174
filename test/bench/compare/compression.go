//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/text"
	"shardstream/test/bench/servers"
)

const (
	manyShards = 10_000

	rowOnDisk  = "bytes on disk per record"
	rowBetween = "bytes between brokers per record"
)

// compressionTables returns the tables that show what compression gains and costs.
func compressionTables(all, two, node system, jetStreams []system) []comparison {
	old, oldNode := threeNodes("release", "the release", *release, separateGateway, "--acknowledge", "all"), oneNode("node-release", "one node, the release", *release)
	small, off := all.compressing("small", "small"), all.compressing("off", "off")
	smallNode, offNode := node.compressing("node-small", "small"), node.compressing("node-off", "off")
	settings := []system{two, small, off, smallNode, offNode}
	return []comparison{
		{
			name: "json", rounds: *rounds, measure: realPuts, kafkaLoads: []load{realBatches},
			usual:  slices.Concat([]system{old, all, small}, jetStreams, kafkas(strings.Split(*kafkaCodecs, ",")...)),
			others: []system{two, off, oldNode, node, smallNode, offNode},
			caption: fmt.Sprintf("Real JSON of %d bytes on average, with UUIDs as keys, on 4 connections. Bytes are sums over all replicas, without journals. "+
				"Shardstream's default is `fast`. For Kafka, the load compresses each batch, as a producer does.", realBatches.size),
		},
		{
			name: "random", rounds: *rounds, measure: puts, usual: []system{old, all}, others: append([]system{oldNode, node}, settings...),
			caption: "Puts of random records, beside the release.",
		},
		{
			name: "shards", rounds: *rounds, measure: widePuts, usual: []system{oldNode, node}, others: append([]system{old, all}, settings...),
			caption: "Random records in batches of 500 over " + text.Count(manyShards) + " shards.",
		},
		{
			name: "reads", rounds: *rounds, measure: reads, usual: []system{old, all, oldNode, node}, others: settings,
			caption: "GetRecords with one connection per shard, and searches that find nothing, over " + text.Count(drainRecords) + " records of real JSON in the page cache.",
		},
		{
			name: "memory", rounds: 1, measure: memory, usual: []system{node}, others: append([]system{old, all, oldNode}, settings...),
			caption: fmt.Sprintf("%d readers with a shard each read %g GB in all, which were put in batches of 4 MB.", readers, *memoryGB),
		},
	}
}

// realPuts measures puts of real records. The bytes per record include the warm-up.
func realPuts(ctx context.Context, g *servers.Group, sys system) ([]figure, error) {
	s, err := sys.start(ctx, g)
	if err != nil {
		return nil, err
	}
	before, errBefore := g.BytesBetweenBrokers(ctx)
	figures, records, err := realBatches.measure(ctx, g, sys, s)
	after, errAfter := g.BytesBetweenBrokers(ctx)
	onDisk, errDisk := s.stored(ctx, g)
	if err := cmp.Or(err, errBefore, errAfter, errDisk); err != nil {
		return figures, err
	}
	return append(figures, figure{rowOnDisk, onDisk / records}, figure{rowBetween, float64(after-before) / records}), nil
}

func widePuts(ctx context.Context, g *servers.Group, sys system) ([]figure, error) {
	if _, err := sys.start(ctx, g); err != nil {
		return nil, err
	}
	nodes := g.Nodes()
	s, err := open(ctx, g, "wide", manyShards, nodes[len(nodes)-1])
	if err != nil {
		return nil, err
	}
	figures, _, err := wideBatches.measure(ctx, g, sys, s)
	return figures, err
}

// compressionAims returns a Markdown table with a line for each aim that was measured.
func compressionAims(tables map[string][]column) string {
	var b strings.Builder
	b.WriteString("| work | figures | ratio | single rounds | aim |\n| --- | ---: | ---: | ---: | --- |\n")
	line := func(work string, values, bases []float64, aim float64) {
		v, base := median(values), median(bases)
		if v == 0 || base == 0 {
			return
		}
		var each []float64
		for i := range min(len(values), len(bases)) {
			each = append(each, values[i]/bases[i])
		}
		fmt.Fprintf(&b, "| %s | %s / %s | %.2f × | %.2f to %.2f | %g ×: %s |\n",
			work, number(v), number(base), v/base, slices.Min(each), slices.Max(each), aim, verdict(true, v >= aim*base))
	}
	ratio := func(columns []column, row, key, baseKey string, aim float64) {
		c, base := best(columns, key, row), best(columns, baseKey, row)
		line(fmt.Sprintf("%s; %s / %s", row, c.name, base.name), c.values(row), base.values(row), aim)
	}

	json, rate := tables["json"], realBatches.rate()
	ratio(json, rate, "all", "release", 1.6)
	ratio(json, rate, "all", "jetstream", 3)
	if best(json, "kafka", rate).name != "Kafka" { // the default has no codec
		ratio(slices.DeleteFunc(slices.Clone(json), func(c column) bool { return c.peer && c.name != "Kafka" }), rate, "all", "kafka", 1.2)
	}
	ratio(json, rate, "all", "kafka", 1.2)
	for _, row := range []string{rowOnDisk, rowBetween} {
		ratio(json, row, "release", "all", 3.5)
		ratio(json, row, "release", "small", 5.5)
	}
	for _, l := range []load{batches, oneConnection, sixteenConnections, wideBatches} {
		columns := slices.Concat(tables["random"], tables["shards"])
		ratio(columns, l.rate(), "all", "release", 0.97)
		ratio(columns, l.rate(), "node", "node-release", 0.97)
	}
	for _, name := range []string{drainOfJSON, searchForText, searchByCondition} {
		ratio(tables["reads"], load{name: name}.rate(), "node", "node-release", 0.9)
		ratio(tables["reads"], load{name: name}.rate(), "all", "release", 1)
	}
	for _, c := range tables["memory"] {
		line("peak memory, MB; "+c.name+"; random / zeros", c.values(peakRow(random)), c.values(peakRow(zeros)), 1)
	}
	return b.String()
}
