package realclients

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// TestKPL puts records with the Kinesis Producer Library (KPL), which aggregates them. The KCL must
// read back each original record.
func TestKPL(t *testing.T) {
	r := trial(t, "KPL (Java, native)", "JSON, HTTP/1.1, TLS with our certificate verified",
		"aggregated records, read back one by one with the KCL 2 over TLS")
	runKPL(t, r, false, "kcl2", "polling")
}

// TestKPLWithoutKeys uses an AUTO stream. The KPL detects the strategy, and does not aggregate.
func TestKPLWithoutKeys(t *testing.T) {
	r := trial(t, "KPL (Java, native)", "JSON, HTTP/1.1, TLS with our certificate verified",
		"records without keys on an AUTO stream, read back with the KCL 3 by fan-out")
	runKPL(t, r, true, "kcl3", "fanout")
}

func runKPL(t *testing.T, r *row, auto bool, kcl, retrieval string) {
	r.needs(t, "kpl")
	r.needs(t, kcl)
	r.version = jarVersion(t, "kpl", "amazon-kinesis-producer")
	s := startServer(t, "--tls")
	const stream = "kpl"
	c := s.client(t)
	in := &kinesis.CreateStreamInput{StreamName: new(stream)}
	if auto {
		in.RecordDistributionStrategy = types.RecordDistributionStrategyAuto
	}
	if _, err := c.CreateStream(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	proctest.AwaitActive(t, c, stream)

	const count = 2000
	var put []history.Read
	packed := map[history.Place]bool{} // the places of the stream's records
	p := launch(t, "kpl", clientEnv("ENDPOINT="+s.endpoint, "STREAM="+stream, "TRUST="+s.trust, "COUNT="+strconv.Itoa(count), "KEYLESS="+strconv.FormatBool(auto)), func(line string) {
		if f := strings.Fields(line); len(f) == 5 && f[0] == "put" {
			at := history.Place{ShardID: f[1], SequenceNumber: f[2]}
			put = append(put, history.Read{Place: at, Key: f[3], Value: f[4]})
			packed[at] = true
		}
	}, proctest.Java("kpl", "Producer", "-Djava.io.tmpdir="+t.TempDir())...) // the KPL unpacks a native program there
	p.await(t)
	if len(put) != count || !auto && len(packed) > count/10 {
		t.Fatalf("%d user records were put, in %d records of the stream; want %d, in at most %d", len(put), len(packed), count, count/10)
	}

	a := newApplication()
	env := clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+stream, "RETRIEVAL="+retrieval)
	a.startWorker(t, "w1", kcl, env, proctest.TrustStore(t, s.trust)...)
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		if n := len(a.processed()); n < count+1 { // Producer.java puts one extra record first
			return fmt.Errorf("%d of %d records processed", n, count+1)
		}
		return nil
	})
	a.workers["w1"].finish(t)
	got := map[string]history.Read{}
	for _, read := range a.processed() {
		number, _, _ := strings.Cut(read.SequenceNumber, ".")
		read.SequenceNumber = number
		got[read.Value] = read
	}
	r.put = len(put)
	for _, want := range put {
		if got[want.Value] != want {
			t.Errorf("%s was put as %v and read as %v", want.Value, want, got[want.Value])
			continue
		}
		r.processed++
	}
	t.Logf("%d user records in %d records of the stream", count, len(packed))
}
