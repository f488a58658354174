package main

import (
	"crypto/md5"
	"encoding/base64"
	"path/filepath"
	"testing"

	"shardstream/internal/payload"
)

func TestDryRunExplainsFiltersAndCreatesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	writeFile(t, path, nodeKeys+`- {access-key: BLIND, secret-key: s, actions: ["lambda:*", "kinesis:List*", "kinesis:Describe*"]}`+"\n")
	n := startNode(t, append(startFunction(t), "--auth=sigv4", "--credentials", path)...)
	useKey(t, "ADMIN")
	const parts = "\x0a\x01k\x1a\x06\x08\x00\x1a\x02{}"
	sum := md5.Sum([]byte(parts))
	for _, data := range []string{
		"ERROR 1", "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03\x03\x00\x00\x00\x00\x00\x00\x00\x00\x00",
		payload.AggregateMagic + parts + string(sum[:]), `{}`, `{"a":{"b":2}}`, `{"a":{"b":3}}`, `{"a":{"b":1}}`,
	} {
		data = base64.StdEncoding.EncodeToString([]byte(data))
		n.expect("ADMIN", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"`+data+`"}`, "200")
	}
	cli := n.at(t)
	const filter, text = ` --filter {"data":{"a.b":[1]}}`, ` --filter {"data":[{"prefix":"ERROR"}]}`
	const try = "mapping create charge orders --dry-run"
	cli(try+filter, exitOK, "1 of the newest 7 records of orders would pass", `1 +2 +data.a.b differs +\d{56}`, "1 +1 +data.a.b is missing",
		"1 +1 +the data is not JSON", "1 +1 +the data is gzip", "1 +1 +the data is a KPL aggregate")
	cli(try+filter+text+" --json", exitOK, `"passed": 2,\s+"filtered": 5`, `"warnings": \[\]`,
		`"filter": 2,\s+"cause": "differs",\s+"member": "data",\s+"records": 3`)
	cli(try+filter+" --last 2", exitOK, "1 of the newest 2 records")
	cli(try+" --filter nonsense", exitFailure, "a pattern is a JSON object")
	cli(try+` --filter {"partitionKey":[7]}`, exitOK, "always a string", "none of these records")
	cli("mapping create typo other --dry-run", exitOK, "no records to try", "would fail.*--function typo=URL")
	cli("mapping create charge absent --dry-run --create-stream", exitFailure, "no stream absent")
	cli("mapping create charge orders --last 2", exitUsage, "--dry-run")
	cli("mapping list", exitOK, "no mappings")

	// The mapping does what the dry run has said. Its function fails, so the records that pass are discarded.
	cli("mapping create charge orders --from trim-horizon --retries 0"+filter+text, exitOK)
	n.until("mapping describe charge --json", `(?s)"filtered": 5,.*"discarded": 2,`)
	cli(try+filter, exitOK, "would fail: the function has a mapping of this stream")
	cli(`mapping create charge other --filter {"partitionKey":{"id":["7"]}}`, exitOK, "warning: filter 1 .*always a string")

	useKey(t, "BLIND")
	cli(try+filter, exitFailure, "reads the stream's records.*not authorized")
}
