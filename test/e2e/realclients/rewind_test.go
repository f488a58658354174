package realclients

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

// TestRewind rewinds a KCL application to a time before a split, after the parent's lease is gone.
// The next worker must process exactly the records from that time on. A second rewind skips one KPL aggregate.
func TestRewind(t *testing.T) {
	for _, c := range []struct{ version, retrieval string }{{"1", "polling"}, {"2", "fanout"}, {"3", "polling"}} {
		t.Run(c.version, func(t *testing.T) {
			module := "kcl" + c.version
			r := trial(t, "KCL "+c.version+" (Java)", "CBOR", retrievals[c.retrieval]+": `consumers rewind` to a time before a split")
			r.needs(t, module)
			r.version = jarVersion(t, module, "amazon-kinesis-client")
			runRewind(t, module, c.retrieval)
		})
	}
}

func runRewind(t *testing.T, module, retrieval string) {
	s, broker := startWithOperator(t, t.TempDir())
	c := s.client(t)
	await := func(want string, args ...string) {
		t.Helper()
		awaitOutput(t, want, slices.Concat([]string{"consumers"}, args, []string{"--broker", broker})...)
	}
	put := func(value string) {
		for i := range 10 {
			if _, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: aws.String("orders"), PartitionKey: aws.String(fmt.Sprint(i)), Data: []byte(value)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	work := func(worker, want string) {
		a := newApplication()
		a.startWorker(t, worker, module, clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM=orders", "RETRIEVAL="+retrieval))
		await("kcl orders 1 0 0s", "describe", a.name)
		await("holds the lease", "rewind", a.name, "--to", "latest", "--yes")
		a.workers[worker].finish(t)
		got := map[string]int{}
		for _, r := range a.processed() {
			got[r.Value]++
		}
		if fmt.Sprint(got) != want {
			t.Fatalf("%s processed %v, want %s", worker, got, want)
		}
	}
	const parent = "shardId-000000000000"
	proctest.CreateStream(t, c, "orders", 1)
	put("early")
	target := time.Now().Add(100 * time.Millisecond)
	time.Sleep(200 * time.Millisecond) // separates the arrival times
	put("late")
	proctest.Split(t, c, "orders", parent, "170141183460469231731687303715884105728")
	put("child")
	work("w1", "map[child:10 early:10 late:10]")

	// The KCL itself deletes the lease only after minutes.
	s.call(t, "DeleteItem", map[string]any{"TableName": "application", "Key": attributes{"leaseKey": {"S": parent}}}, &struct{}{})
	rewind := []string{"rewind", "application", "--to", target.Format(time.RFC3339Nano), "--idle", "1s"}
	await("add --yes", rewind...)
	await("Set 3 checkpoints", append(rewind, "--yes")...)
	await("kcl orders 0 20", "list")
	work("w2", "map[child:10 late:10]")

	putAggregate := func(value string) (sequence string) {
		data := []byte(pack.Aggregate("k="+value, "k="+value))
		out, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("orders"), PartitionKey: new("k"), Data: data})
		if err != nil {
			t.Fatal(err)
		}
		return *out.SequenceNumber
	}
	bad := putAggregate("bad")
	putAggregate("good")
	put("last")
	await("Set 1 checkpoint", "rewind", "application", "--to", "after:"+bad, "--idle", "1s", "--yes")
	work("w3", "map[good:2 last:10]")
}

// startWithOperator starts a node on a directory, and also returns its address for operators.
func startWithOperator(t *testing.T, dir string) (*server, string) {
	node := launch(t, "shardstream", clientEnv(), nil, program, "dev", "--data-dir", dir, "--listen", "127.0.0.1:0",
		"--grpc-listen", "127.0.0.1:0", "--auth", "sigv4", "--credentials", writeKeys(t))
	return &server{endpoint: node.Banner(t, "endpoint")}, node.Banner(t, "operator")
}

// awaitOutput repeats a command until it prints want.
func awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if out, _ := exec.Command(program, args...).CombinedOutput(); !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
			time.Sleep(500 * time.Millisecond) // each attempt starts a process
			return fmt.Errorf("%v: want %q in:\n%s", args, want, out)
		}
		return nil
	})
}
