package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

// expectCLI runs a command line, and checks its status, and that its output matches the expressions.
func expectCLI(t *testing.T, line string, status int, want ...string) {
	t.Helper()
	got, out, errs := runCLI(t, "", strings.Fields(line)...)
	for _, expression := range append(want, "") {
		if got != status || !regexp.MustCompile(expression).MatchString(out+errs) {
			t.Errorf("%s: status %d, want %d and %q in:\n%s%s", line, got, status, expression, out, errs)
			return
		}
	}
	if strings.Contains(line, "--json") && status == exitOK && !json.Valid([]byte(out)) {
		t.Errorf("%s: not JSON: %s", line, out)
	}
}

// at returns expectCLI for commands that know only the node's endpoint.
func (n *devNode) at(t *testing.T) func(line string, status int, want ...string) {
	return func(line string, status int, want ...string) {
		t.Helper()
		expectCLI(t, line+" --endpoint "+n.endpoint, status, want...)
	}
}

func useKey(t *testing.T, key string) {
	t.Setenv("AWS_ACCESS_KEY_ID", key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
}

const ordersARN = "arn:aws:kinesis:us-east-1:000000000000:stream/orders"

func TestStreamSettingsAndShards(t *testing.T) {
	t.Parallel()
	cli := startNode(t, "--transition-delay=0s", "--console=off").at(t)
	cli("stream create orders --shards 1 --json", exitOK, `"arn": "`+ordersARN, `"status": "ACTIVE"`)
	cli("stream scale "+ordersARN+" 3", exitOK, "from 1 to 2 shards\n.*from 2 to 3", "has 3 open shards")
	cli("stream scale orders 1 --json", exitOK, "from 3 to 2", `"openShards": 1`)

	cli("stream create other --shards 3", exitOK, "created stream other")
	cli("stream merge other 0 2", exitFailure, "adjacent")
	cli("stream merge other shardId-000000000001 0", exitOK, `2 open shards`, `000003 +open +0-66.67 %`)
	cli("stream split other 3 --json", exitOK, `"shardId-000000000004"`, `"113427455640312821154458202477256070485`)
	cli("stream split other 3", exitFailure, "no open shard 3")
	cli("stream split other x", exitUsage, "x is no shard")

	cli("stream retention orders 7d", exitOK, "keeps records for 7 days")
	cli("stream retention orders 36h", exitFailure, "older than 36 hours.*add --yes")
	cli("stream retention orders --json", exitOK, `"retentionHours": 168`)
	cli("stream retention orders 36h --yes", exitOK, "36 hours")
	cli("stream retention orders 90m", exitUsage, "whole hours")
	cli("stream record-size orders 2MiB", exitOK, "up to 2MiB")
	cli("stream encryption orders ON", exitOK, "encrypts new records with alias/aws/kinesis")
	cli("stream tags orders a=1.2 b=x=y c=", exitOK, "^a=1.2\nb=x=y\nc=\n$")
	cli("stream tags orders --remove c --json", exitOK, `"b": "x=y"\s+}`)
	cli("stream mode orders ON_DEMAND", exitOK, "is on-demand")
	cli("stream scale orders 2", exitFailure, "stream mode orders provisioned")

	cli("stream describe orders", exitOK, "mode: on-demand, record size: up to 2MiB, encryption: alias", "tags: a=1.2, b=x=y",
		"open +0-100 %", "note: sizes")
	cli("stream encryption orders off", exitOK, "does not encrypt")
	cli("stream list", exitOK, `orders +ACTIVE +1 +- +- +36h +\S+ +- +- +-\n`, "note: sizes")
	cli("stream list --json", exitOK, `"protected": null`, `"a": "1.2"`)
	cli("consumers list", exitFailure, "serves the console.*--broker")
}

func TestStreamCompression(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--transition-delay=0s", "--stream=orders:1", "--default-compression=off")
	cli, atBroker := n.at(t), " --broker "+n.broker
	put := func() {
		n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"`+strings.Repeat("A", 40_000)+`"}`, "200")
	}
	put()
	cli("stream describe orders", exitOK, `compression: default \(off\), .* their own size`)
	cli("stream compression orders gzip", exitUsage, "want fast, small, off or default")
	cli("stream compression orders SMALL", exitOK, "^compression of stream orders: small\n$")
	put()
	cli("stream describe orders"+atBroker, exitOK, `size: 29\.\d KiB`, "compression: small, .* about 2.0 times smaller")
	cli("stream describe orders --json"+atBroker, exitOK, `"compression": "small"`, `"compressionRatio": 2,`)

	const warning = "warning: stream orders is encrypted and compressed"
	cli("stream encryption orders on", exitOK, warning)
	cli("stream compression "+ordersARN+" fast"+atBroker, exitOK, warning)
	cli("stream compression orders --json", exitOK, `"compression": "fast"`, warning)
	cli("stream compression orders default", exitOK, `^[^\n]*off, because the stream is encrypted\)\n$`)
	cli("stream compression none off"+atBroker, exitFailure, "there is no stream none")
}

func TestStreamDeleteNamesEachObstacle(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--transition-delay=0s", "--stream=orders:1", "--queues-on-provisioned", "--keep-deleted=1h")
	cli := n.at(t)
	n.fill()
	n.expect("", "POST kinesis/RegisterStreamConsumer", `{"StreamARN":"`+ordersARN+`","ConsumerName":"audit"}`, "200")
	cli("queue create jobs orders", exitOK)
	cli("stream protect orders", exitOK, "is protected")
	cli("stream describe orders", exitOK, "records: 3", `jobs +ACTIVE`, "protected: ")
	cli("stream delete orders --yes", exitFailure, "1 fan-out consumer: add --with-consumers")
	cli("stream delete orders --with-consumers --yes", exitFailure, "is protected")
	cli("stream unprotect "+ordersARN+" --json", exitOK, `"done":true`)
	cli("stream delete orders --with-consumers --yes", exitFailure, "has queues")
	cli("queue delete jobs --yes", exitOK)
	cli("stream delete orders --with-consumers", exitFailure, `with 3 records \(\d.*add --yes`)
	cli("stream delete orders --with-consumers --yes", exitOK, "deleted stream orders", "stream undelete orders")
	cli("stream delete orders --yes", exitFailure, "there is no stream orders at "+n.endpoint)
	cli("stream undelete "+ordersARN+" --broker "+n.broker, exitOK, "stream orders is back")
}

func TestListsNeedOnlyAKey(t *testing.T) {
	n := startNode(t, append(withKeys(t, nodeKeys), "--stream=orders:1", "--stream=other:1")...)
	cli := n.at(t)
	n.fill()
	row := `orders +ACTIVE +1 +1 +0 +24h +\S+ +no +3 +\d{3} B\n`
	expectCLI(t, "stream list --brokers "+n.broker, exitOK, row+"other")
	useKey(t, "ADMIN")
	for _, command := range []string{"stream list --json", "consumers describe billing"} {
		_, viaBroker, hints := runCLI(t, "", append(strings.Fields(command), "--broker", n.broker)...)
		hints = strings.ReplaceAll(hints, "GATEWAY_URL", n.endpoint)
		cli(command, exitOK, "^"+regexp.MustCompile(`\d+s *`).ReplaceAllString(regexp.QuoteMeta(viaBroker+hints), `\d+s *`)+"$")
	}
	useKey(t, "APP")
	cli("stream list", exitOK, row+"$")
	cli("stream protect orders", exitFailure, "AccessDenied")
	cli("consumers rewind billing --to latest --idle 0s", exitFailure, "NEW LAG", "add --yes")
	cli("consumers list --stream "+ordersARN, exitOK, `billing +kcl +orders +1 +3 `)
	cli("consumers rewind billing --to latest --idle 0s --yes --json", exitOK, `"before": 3,\s+"after": 0`)
	cli("consumers list", exitOK, `billing +kcl +orders +0 +0 `)
	cli("consumers describe none", exitFailure, "found no consumer")
}
