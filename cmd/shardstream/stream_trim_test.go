package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestTrimNeedsThePermissionToDelete(t *testing.T) {
	n := startNode(t, append(withKeys(t, nodeKeys), "--stream", "orders:1", "--stream", "other:1", "--audit-log=-")...)
	n.fill()
	const trim, limit = "POST streams/orders/trim", "PUT streams/orders/max-size"
	now := fmt.Sprintf(`{"beforeMs":%d}`, time.Now().UnixMilli()+1)
	for _, key := range []string{"VIEWER", "ELSEWHERE"} {
		n.expect(key, trim, now, "403", "DeleteStream")
		n.expect(key, limit, `{"maxBytes":1048576}`, "403", "DeleteStream")
	}
	n.expect("ADMIN", trim, `{}`, "400")
	n.expect("ADMIN", trim, `{"beforeMs":9223372036854775807}`, "400", "in the past")
	n.expect("ADMIN", trim, `{"id":99,`+now[1:], "404")
	n.expect("ADMIN", limit, `{}`, "400")
	n.expect("ADMIN", limit, `{"maxBytes":500}`, "400", "1 MiB")
	n.expect("ADMIN", "GET stream-sizes?fresh=1", "", `"orders":{"records":3`)

	n.expect("ADMIN", trim, now, "200")
	n.expect("ADMIN", "GET stream-sizes?fresh=1&stream=orders", "", `"orders":{"records":0`)
	n.printed(`console:TrimStream.*orders/before/`)
	n.expect("ELSEWHERE", "PUT streams/other/max-size", `{"maxBytes":1048576}`, "200")
	n.expect("ELSEWHERE", "GET streams", "", `"maxBytes":1048576`)
	n.printed(`console:SetMaxSize.*other/max-size/1048576`)
}

func TestTrimAndLimitRefuseSlips(t *testing.T) {
	for line, want := range map[string]string{
		"trim s --before=6": "write 6s for an age", "trim s --before=2999-01-01": "in the past",
		"retention s --max-size=": "at least 1MiB", "retention s 48h --max-size=500": "at least 1MiB",
	} {
		if code, _, errs := runCLI(t, "", strings.Fields("stream "+line+" --yes")...); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: status %d: %s", line, code, errs)
		}
	}
}

func TestDeletionPreviewShowsOnlyWhatTheKeyMaySee(t *testing.T) {
	keys := nodeKeys + "- {access-key: NOLEASES, secret-key: s, streams: [orders]}\n"
	n := startNode(t, append(withKeys(t, keys), "--stream", "orders:1")...)
	n.fill()
	const preview, all = "POST streams/orders/deletion-preview", `{"beforeMs":9000000000000}`
	n.expect("VIEWER", preview, all, `"deleted":{"records":3`, `"name":"billing","kind":"kcl","records":3`)
	n.expect("NOLEASES", preview, all, `"deleted":{"records":3`, `"consumers":[]`)
	n.expect("ELSEWHERE", preview, all, "403")
	for _, body := range []string{`{}`, `{"maxBytes":-1}`, `{"maxBytes":1,"beforeMs":1}`, `{"retentionHours":876001}`} {
		n.expect("ADMIN", preview, body, "400")
	}
}

func TestUnknownArgumentsChangeNothing(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--stream", "orders")
	n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	const trim, all = "POST streams/orders/trim", `{"beforeMs":1000`
	for _, c := range [][3]string{
		{trim, all + `,"dryRun":true}`, `no field \"dryRun\"`},
		{trim, all + `,"beforeMs":2000}`, "duplicate"},
		{trim + "?dryRun=true", all + "}", `no query parameter \"dryRun\"`},
		{"POST consumers/rewind", `{"name":"billing","to":"latest","dry_run":true}`, `no field \"dry_run\"`},
		{"POST consumers/rewind", `{"name":"billing","to":"latest","plan":[{"shards":1}]}`, `no field \"plan/0/shards\"`},
		{"PUT streams/orders/fence", `{"fenced":true,"streams":["other"]}`, `no field \"streams\"`},
		{"POST kinesis/DeleteStream?dryRun", `{"StreamName":"orders"}`, `no query parameter \"dryRun\"`},
		{"POST reset", `{"stream":"other"}`, `no field \"stream\"`},
	} {
		n.expect("", c[0], c[1], "400 ", c[2])
	}
	table, err := os.ReadFile("../../gateway/console/routes.go")
	must(t, err)
	for _, route := range regexp.MustCompile(`pattern: "(.+?)"`).FindAllStringSubmatch(string(table), -1) {
		call := regexp.MustCompile(`{\w+}`).ReplaceAllString(route[1], "orders")
		n.expect("", call, `{"unknown":true}`, "400 ", `no field \"unknown\"`)
	}
	n.expect("", "POST streams/orders/search", `{"Key":"k"}`, "200 ", `"data":"e30="`)
	n.expect("", "POST streams/orders/later", `{"unknown":true}`, "404 ", "UnknownRoute")
}
