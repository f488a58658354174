package main

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"testing"
)

func TestGuessedSubcommandIsNotAPath(t *testing.T) {
	expect := inEmptyDir(t)
	broker := startNode(t).broker
	t.Setenv("SHARDSTREAM_BROKER", broker)
	for _, line := range []string{"backup list", "backup Status", "backup help"} {
		expect(line, exitUsage, "shardstream restore LOCATION --list")
	}
	expect("backup create dir", exitUsage, "unexpected argument dir")
	expect("restore ls", exitFailure, "no backup")
	if made, _ := filepath.Glob("*"); len(made) > 0 {
		t.Fatalf("the guesses have created %q", made)
	}
	dir, err := filepath.Abs("list")
	must(t, err)
	expect("backup ./list", exitOK, "the cluster at "+broker+" to "+dir)
	expect("backup list --json", exitOK, `"location": "`+dir)
	expect("restore list --list", exitOK, "")
	must(t, os.RemoveAll(dir))
	expect("backup list --forget", exitOK, "has forgotten")
}

func TestPrintedIdentifiersAreAccepted(t *testing.T) {
	expect := inEmptyDir(t)
	expect("certs init", exitOK, "")
	expect("certs issue broker b", exitOK, "certs/b")
	expect("certs renew certs/b/", exitOK, "certs/b")
	expect("certs renew elsewhere/b", exitFailure, "no certificate")

	n := startNode(t, "--stream=orders:1", "--transition-delay=0s", "--queues-on-provisioned", "--keep-deleted=1h", "--archive", t.TempDir())
	cli, brokers := n.at(t), " --broker "+n.broker
	for kind, flags := range map[string]string{"queue": "", "channel": " --bucket lake"} {
		arn := n.until(kind+" create first orders"+flags, "arn:")
		id := path.Base(arn)
		for _, form := range []string{arn, id, kind + "/" + id} {
			cli(kind+" describe "+form, exitOK, kind+" first:")
		}
		cli(kind+" describe "+id[1:], exitFailure, "there is no "+kind)
		cli(kind+" delete --yes "+id, exitOK, "first deleted")
	}
	const foreignARN = "arn:aws:kinesis:us-east-1:111122223333:stream/orders"
	cli("bench put --yes -d 100ms --stream "+ordersARN, exitOK)
	cli("fault throttle "+ordersARN, exitOK, "^orders throttles")
	cli("fault throttle "+foreignARN, exitFailure, "names account")
	expect("archive check "+ordersARN+brokers, exitOK, "")
	expect("archive check "+foreignARN+brokers, exitFailure, "there is no stream")

	id := regexp.MustCompile(`\(id (\d+)\)`).FindStringSubmatch(n.until("stream describe orders", `\(id `))[1]
	expect("stream purge --id "+id+brokers, exitFailure, "keeps no deleted stream")
	cli("stream delete orders --yes", exitOK)
	expect("stream undelete --id "+id+brokers, exitOK, "stream orders is back")
	cli("stream delete orders --yes", exitOK)
	expect("stream purge --yes --id "+id+brokers, exitOK, "is purged")
}

func TestChannelDeliversBelowAPrefix(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--stream=orders:1", "--transition-delay=0s")
	cli := n.at(t)
	n.expect("", "POST kinesis/PutRecord", `{"StreamName":"orders","PartitionKey":"k","Data":"e30="}`, "200")
	cli("channel create c orders --bucket s3://lake/a/b --compression gzip --from trim-horizon --freshness 1s", exitOK)
	cli("channel status c --wait", exitOK)
	pattern := n.printed(`buckets: +(\S+)`) + "/lake/a/b/*/*/*/*/c-*.json.gz"
	if files, _ := filepath.Glob(pattern); len(files) != 1 {
		t.Errorf("%s matches %q", pattern, files)
	}
}

func TestDescribeLongShowsHashKeysAndParents(t *testing.T) {
	t.Parallel()
	n := startNode(t, "--stream=orders:1", "--transition-delay=0s")
	n.at(t)("stream split orders shardId-000000000000", exitOK)
	expectCLI(t, "stream describe orders --broker "+n.broker, exitOK, `END\n`)
	expectCLI(t, "stream describe orders --long --broker "+n.broker, exitOK, `END +HASH KEYS +PARENTS\n`, `50-100 % +shardId-000000000000\n`)
}
