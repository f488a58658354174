package e2e

import (
	"fmt"
	"testing"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// startSpringApplication creates a stream, and saves a checkpoint in the table that all of the site's applications share.
func (s *mirrorSite) startSpringApplication(stream string) {
	s.run("stream create " + stream + " --shards 1")
	s.put(stream, "r", 1)
	s.createSpringTable()
	checkpoint := history.MustReadAll(s.t, s.k, stream)[0].SequenceNumber
	item := fmt.Sprintf(`{"metadataKey":{"S":"app:%s:%s"},"metadataValue":{"S":%q}}`, stream, shard0, checkpoint)
	must(s.t, lacks(s.dynamo("PutItem", `{"TableName":"spring","Item":`+item+`}`), "200 "))
}

func (s *mirrorSite) createSpringTable() {
	s.dynamo("CreateTable", `{"TableName":"spring","BillingMode":"PAY_PER_REQUEST",
		"KeySchema":[{"AttributeName":"metadataKey","KeyType":"HASH"}],"AttributeDefinitions":[{"AttributeName":"metadataKey","AttributeType":"S"}]}`)
}

const scanSpring = `{"TableName":"spring"}`

func TestMirrorIsCreatedDespiteALocalSpringTable(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.startSpringApplication("orders")
	b.startSpringApplication("local")
	b.fails("mirror create orders --leases spring --role "+proctest.SourceRole, "exists in this cluster")
	b.run(mirrorAll)
	b.awaitOutput("mirror status orders", "--add-leases spring")
	out, err := b.try("mirror promote --all --dry-run")
	must(t, lacks(fmt.Sprint(out, err), "spring", "exit status 1"))
	must(t, lacks(b.dynamo("Scan", scanSpring), "app:local:"))
}

func TestReplacementKeepsTheCheckpointsOfUnmirroredStreams(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, fence, warning string }{
		{"all mirrored", "--all", ""},
		{"fenced", "--all", "checkpoints of stream local"},
		{"writable", "orders clicks", "a stream that takes puts"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a, b := newFailoverSites(t)
			a.startSpringApplication("orders")
			a.startSpringApplication("clicks")
			b.run(mirrorAll)
			proctest.Eventually(t, func() error { return lacks(b.dynamo("Scan", scanSpring), "app:orders:", "app:clicks:") })
			b.run("mirror promote --all --force --yes --accept-loss unfenced")
			replace := mirrorAllSettings + " --replace --save-diverged " + t.TempDir()
			if c.warning == "" {
				a.run("stream fence " + c.fence)
				must(t, lacks(a.run(replace), "with 1 lease table"))
				return
			}
			a.startSpringApplication("local")
			a.run("stream fence " + c.fence)
			a.fails(replace, "does not copy lease table spring", c.warning)
			a.awaitOutput("mirror status orders", "--add-leases spring")
			must(t, lacks(a.dynamo("Scan", scanSpring), "app:local:"))
		})
	}
}

func TestReplacementKeepsAnUnrelatedTableOfTheSameName(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.startSpringApplication("orders")
	b.run(mirrorAll)
	proctest.Eventually(t, func() error { return lacks(b.dynamo("Scan", scanSpring), "app:orders:") })
	b.run("mirror promote --all --force --yes --accept-loss unfenced")
	must(t, lacks(a.dynamo("DeleteTable", scanSpring), "200 "))
	a.createSpringTable()
	must(t, lacks(a.dynamo("PutItem", `{"TableName":"spring","Item":{"metadataKey":{"S":"unrelated"}}}`), "200 "))
	a.run("stream fence --all")
	a.fails(mirrorAllSettings+" --replace --save-diverged "+t.TempDir(), "belong to no known stream")
	must(t, lacks(a.dynamo("Scan", scanSpring), "unrelated"))
}
