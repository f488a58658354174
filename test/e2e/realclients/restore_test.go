package realclients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// TestRestore restores a node with an application's checkpoints. The next worker must process the
// rest of the closed shard, and then the shard that replaces it (I24).
func TestRestore(t *testing.T) {
	for _, c := range []struct{ version, retrieval string }{{"1", "polling"}, {"2", "fanout"}, {"3", "polling"}} {
		t.Run(c.version, func(t *testing.T) {
			module := "kcl" + c.version
			r := trial(t, "KCL "+c.version+" (Java)", "CBOR", retrievals[c.retrieval]+": continues from its checkpoints after `shardstream restore`, and follows a rewind")
			r.needs(t, module)
			r.version = jarVersion(t, module, "amazon-kinesis-client")
			runRestore(t, module, c.retrieval)
		})
	}
}

func runRestore(t *testing.T, module, retrieval string) {
	s, broker := startWithOperator(t, t.TempDir())
	put := func(value string) {
		if _, err := s.client(t).PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: aws.String("orders"), PartitionKey: aws.String("k"), Data: []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
	work := func(worker, want string) {
		a := newApplication()
		a.startWorker(t, worker, module, clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM=orders", "RETRIEVAL="+retrieval))
		awaitOutput(t, "kcl orders 1 0 0s", "consumers", "describe", a.name, "--broker", broker)
		a.workers[worker].finish(t)
		var got []string
		for _, r := range a.processed() {
			got = append(got, r.Value)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("%s processed %v, want %s", worker, got, want)
		}
	}
	proctest.CreateStream(t, s.client(t), "orders", 1)
	put("done")
	work("w1", "done")
	put("waiting")
	backups, dir := t.TempDir(), t.TempDir()
	awaitOutput(t, "2 records", "backup", backups, "--broker", broker)
	awaitOutput(t, "restored", "restore", backups, "--data-dir", dir)
	s, broker = startWithOperator(t, dir)
	restored := time.Now().Format(time.RFC3339Nano)
	put("new")
	work("w2", "waiting new")
	// The two shards between the closed shard and its replacement never had a leader.
	for i, c := range []struct{ to, want string }{{"trim-horizon", "done waiting new"}, {restored, "new"}} {
		awaitOutput(t, "Set 4 checkpoints", "consumers", "rewind", "application", "--to", c.to, "--idle", "1s", "--yes", "--broker", broker)
		work(fmt.Sprint("w", 3+i), c.want)
	}
}
