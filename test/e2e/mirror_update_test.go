package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

func (s *mirrorSite) putLease(table, key, checkpoint string) string {
	return s.dynamo("PutItem", `{"TableName":"`+table+`","Item":{"leaseKey":{"S":"`+key+`"},"checkpoint":{"S":"`+checkpoint+`"}}}`)
}

func (s *mirrorSite) awaitItem(table, text string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error { return lacks(s.dynamo("Scan", `{"TableName":"`+table+`"}`), text) })
}

// TestMirrorUpdateUndoesARelease adds a table, releases it for a drill, takes it back, and removes it.
func TestMirrorUpdateUndoesARelease(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders")
	source.createLeaseTables("billing")
	must(t, lacks(source.putLease("billing", shard0, "TRIM_HORIZON"), "200 "))
	needs := []string{"CreateStream", "iam:PassRole", "dynamodb:CreateTable", "dynamodb:DeleteTable"}
	keys := map[string]string{}
	for _, permission := range needs {
		keys[keyWithout(permission)] = actionsWithout(needs, permission)
	}
	m := startMirrorSite(t, source.Endpoint(), signedFlags(t, keys)...)
	m.mirror("orders")

	const add = "mirror update orders --add-leases billing"
	m.fails("mirror update orders --add-leases absent", "the source has no table absent")
	for range 2 {
		must(t, lacks(m.run(add+" --rate 1MiB --poll 300ms --covers-role=true --json"), `"shardRate": 1048576`, `"pollMs": 300`, `"coversRole": true`, `"billing"`))
	}
	must(t, lacks(m.run("mirror update orders --covers-role=false --resume --json"), `"pollMs": 300`, "!coversRole"))
	m.awaitItem("billing", "TRIM_HORIZON")

	m.insist("mirror release orders billing --force")
	must(t, lacks(m.putLease("billing", shard0, "drill"), "200 "))
	const arn = `"ResourceArn":"arn:aws:dynamodb:us-east-1:000000000000:table/billing"`
	must(t, lacks(m.dynamo("TagResource", `{`+arn+`,"Tags":[{"Key":"team","Value":"money"}]}`), "200 "))
	m.fails(add, "add --replace")
	m.fails(add+" --replace", "add --yes")
	for _, permission := range needs {
		m.as(keyWithout(permission)).fails(add+" --replace --yes", "not authorized", permission)
	}

	// A refusal restores the table that the request has replaced by then.
	source.createLeaseTables("kept")
	m.createLeaseTables("kept")
	must(t, lacks(m.dynamo("UpdateTable", `{"TableName":"kept","DeletionProtectionEnabled":true}`), "200 "))
	m.fails(add+",kept --replace --yes", "protected against deletion")
	m.awaitItem("billing", "drill")

	m.run(add + " --replace --yes")
	must(t, lacks(m.putLease("billing", shard0, "drill"), "400 ", "read-only"))
	m.awaitItem("billing", "TRIM_HORIZON")
	must(t, lacks(m.dynamo("ListTagsOfResource", `{`+arn+`}`), "money"))

	for range 2 {
		must(t, lacks(m.run("mirror update orders --remove-leases billing --json"), "!billing"))
	}
	must(t, lacks(m.putLease("billing", shard0, "LATEST"), "200 "))
}

// TestMirrorsShareATable creates the mirrors of one table's streams at the same time.
func TestMirrorsShareATable(t *testing.T) {
	t.Parallel()
	count := 50
	if !form.Long() {
		count = 6
	}
	source := startSite(t)
	source.createLeaseTables("shared")
	var names []string
	for i := range count {
		name := fmt.Sprint("stream-", i)
		names = append(names, name)
		proctest.CreateStream(t, source.k, name, 1)
		must(t, lacks(source.putLease("shared", "0:"+name+":1:"+shard0, "TRIM_HORIZON"), "200 "))
	}
	m := startMirrorSite(t, source.Endpoint())
	outputs := make([]string, count)
	var creations sync.WaitGroup
	for i, name := range names {
		creations.Go(func() {
			var err error
			if outputs[i], err = m.try("mirror create " + name + " --leases shared --json --role " + proctest.SourceRole); err != nil {
				t.Error(err)
			}
		})
	}
	creations.Wait()
	copies := func(output string) bool { return strings.Contains(output, `"name": "shared"`) }
	i := slices.IndexFunc(outputs, copies)
	if i < 0 || slices.ContainsFunc(outputs[i+1:], copies) {
		t.Fatalf("want one mirror that copies the table: %s", outputs)
	}
	owner, other := names[i], names[(i+1)%count]
	m.awaitItem("shared", fmt.Sprintf(`"Count":%d`, count))
	must(t, lacks(m.run("mirror update "+other+" --add-leases shared --json"), `!"name": "shared"`))
	m.fails("mirror release "+other+" shared", "shardstream mirror release "+owner+" shared")
	m.fails("mirror update "+other+" --remove-leases shared", "shardstream mirror update "+owner+" --remove-leases shared")
}
