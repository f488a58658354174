package realclients

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// TestStreamRestore restores a purged stream twice beside its application's lease table. The first time, the checkpoint is
// within the backup. The second time, it is at a record that the backup lacks.
func TestStreamRestore(t *testing.T) {
	for _, retrieval := range []string{"polling", "fanout"} {
		t.Run(retrieval, func(t *testing.T) {
			r := trial(t, "KCL 3 (Java)", "CBOR", retrievals[retrieval]+": continues from its checkpoints after `shardstream stream restore`")
			r.needs(t, "kcl3")
			r.version = jarVersion(t, "kcl3", "amazon-kinesis-client")
			runStreamRestore(t, retrieval)
		})
	}
}

func runStreamRestore(t *testing.T, retrieval string) {
	s, broker := startWithOperator(t, t.TempDir())
	c, backups := s.client(t), t.TempDir()
	put := func(values ...string) {
		for _, value := range values {
			_, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: []byte(value)})
			must(t, err)
		}
	}
	work := func(worker, want string) {
		a := newApplication()
		a.startWorker(t, worker, "kcl3", clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM=orders", "RETRIEVAL="+retrieval))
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
	loseAndRestore := func() {
		_, err := c.DeleteStream(t.Context(), &kinesis.DeleteStreamInput{StreamName: new("orders"), EnforceConsumerDeletion: new(true)})
		must(t, err)
		awaitOutput(t, "restored stream orders", "stream", "restore", "orders", "--from", backups, "--broker", broker)
	}
	proctest.CreateStream(t, c, "orders", 1)
	put("parent")
	proctest.Split(t, c, "orders", "shardId-000000000000", "1000")
	put("done")
	work("w1", "parent done")
	put("waiting")
	awaitOutput(t, "3 records", "backup", backups, "--broker", broker)

	loseAndRestore()
	put("new-1", "new-2", "new-3")
	work("w2", "waiting new-1 new-2 new-3")

	loseAndRestore()
	put("newer")
	work("w3", "newer")
}
