//go:build linux

package cluster

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// TestLakeWithSpark delivers a flat and a nested schema through Apache's catalog and through Nessie,
// which number columns in different orders. Spark changes the four tables halfway, and reads them at the end.
func TestLakeWithSpark(t *testing.T) {
	s3 := lake.StartS3(t, "lake")
	catalogs := map[string]string{"apache": lake.StartCatalog(t, s3).URL, "nessie": lake.StartNessie(t, s3.URL).URL}
	roles, text := filepath.Join(t.TempDir(), "roles.yaml"), "roles:\n"
	for name, catalog := range map[string]string{
		"apache": catalogs["apache"] + `"`, "nessie": catalogs["nessie"] + `", default-warehouse: true`, "lost": catalogs["nessie"] + `"`,
	} {
		text += fmt.Sprintf(`  - {arn: "arn:aws:iam::000000000000:role/%s", endpoint: %q, access-key: %s, secret-key: %s, buckets: ["*"], catalog: {url: "%s}}`+"\n",
			name, s3.URL, lake.AccessKey, lake.SecretKey, catalog)
	}
	must(t, os.WriteFile(roles, []byte(text), 0o600))
	n := startLakeNode(t, t.TempDir(), 20, "--delivery-roles", roles, "--schemas", "testdata/schemas")
	create := func(role, schema string) []string {
		return []string{
			"channel", "create", role + "-" + schema, "--stream", stream, "--bucket", "lake", "--freshness", "1s", "--role", role,
			"--table", "shop." + schema, "--schema", "test/" + schema, "--partition-column", "at",
		}
	}
	if _, errs, status := proctest.Command(program, nil, append(create("lost", "flat"), "--endpoint", n.endpoint)...); status == 0 || !strings.Contains(errs, "catalog.default-warehouse") {
		t.Errorf("a channel with an unknown warehouse: status %d, %s", status, errs)
	}
	var tables, channels []string
	for catalog := range catalogs {
		for _, schema := range []string{"flat", "nested"} {
			n.run(t, create(catalog, schema)...)
			tables, channels = append(tables, catalog+".shop."+schema), append(channels, catalog+"-"+schema)
		}
	}

	const count = 20_000
	var ids []string
	deliverHalf := func() {
		for range count / 2 / recordsPerCall {
			var entries []types.PutRecordsRequestEntry
			for range recordsPerCall {
				i, id := len(ids), uuid.New().String()
				data := fmt.Appendf(nil, `{"n":%d,"id":%q,"opens":"08:%02d:00","price":%d.25,"at":"2026-01-01T0%d:00:00Z",`, i, id, i%60, i-count/2, i%2)
				data = fmt.Appendf(data, `"tags":["a","t%d"],"sizes":{"x":%d},"shop":{"staff":[{"id":%q}],"closes":"18:00:00+01:00"}}`, i, -i, id)
				ids, entries = append(ids, id), append(entries, types.PutRecordsRequestEntry{PartitionKey: &id, Data: data})
			}
			if out, err := n.sdk.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: new(stream), Records: entries}); err != nil || *out.FailedRecordCount > 0 {
				t.Fatal(out, err)
			}
		}
		for _, name := range channels {
			n.run(t, "channel", "status", name, "--wait")
		}
	}
	want := make(map[string]string) // the answers by statement
	askSpark := func() {
		statements := slices.Sorted(maps.Keys(want))
		for i, got := range lake.Spark(t, s3, catalogs, statements) {
			if !strings.HasPrefix(got, want[statements[i]]) {
				t.Errorf("%s\n got %s\nwant %s", statements[i], got, want[statements[i]])
			}
		}
		clear(want)
	}
	deliverHalf()
	for _, table := range tables {
		catalog, name, _ := strings.Cut(table, ".")
		want["ALTER TABLE "+table+" RENAME COLUMN price TO cost"] = "[]"
		want["CALL "+catalog+".system.rewrite_data_files(table => '"+name+"', options => map('rewrite-all', 'true'))"] = "[["
	}
	askSpark()
	deliverHalf()
	for _, table := range tables {
		ask := func(columns, where, rows string) {
			want[fmt.Sprintf("SELECT %s FROM %s WHERE %s", columns, table, where)] = rows
		}
		ask("count(*), count(DISTINCT id), sum(n)", "true", fmt.Sprintf("[[%d,%d,%d]]", count, count, count*(count-1)/2))
		// The least and the greatest id are the bounds of their files.
		for _, id := range []string{slices.Min(ids), slices.Max(ids), ids[77], ids[count-1]} {
			i := slices.Index(ids, id)
			ask("n, opens", "id = '"+id+"'", fmt.Sprintf("[[%d,08:%02d:00]]", i, i%60))
		}
		ask("count(*)", "cost < -9999 OR cost > 9999 OR n = 5 OR opens IS NULL", "[[4]]")
		want["SELECT min(readable_metrics.n.lower_bound), max(readable_metrics.cost.upper_bound), sum(readable_metrics.id.value_count) FROM "+table+".files"] = "[[0,9999.25,20000]]"
		if strings.HasSuffix(table, "nested") {
			ask("tags[1], sizes['x'], shop.staff[0].id, shop.closes", "n = 77", "[[t77,-77,"+ids[77]+",18:00:00+01:00]]")
		}
	}
	askSpark()
}
