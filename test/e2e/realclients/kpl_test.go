package realclients

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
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

// TestKPLAcrossReshards doubles the shards three times behind the KPL's back. Its aggregates then land in shards that lack
// some of their keys, and it sends them again. A channel must drop the same copies as the KCL.
func TestKPLAcrossReshards(t *testing.T) {
	r := trial(t, "KPL (Java, native)", "JSON, HTTP/1.1, TLS with our certificate verified",
		"aggregated records through three reshards, read back once by the KCL 2 and by a channel")
	r.needs(t, "kpl")
	r.needs(t, "kcl2")
	r.version = jarVersion(t, "kpl", "amazon-kinesis-producer")
	buckets := t.TempDir()
	must(t, os.Mkdir(filepath.Join(buckets, "lake"), 0o700))
	s := startServer(t, "--tls", "--delivery-endpoint", "file://"+buckets)
	const stream, reshards, perPhase = "kpl", 3, 500
	const count = (reshards + 1) * perPhase
	c := s.client(t)
	command := func(line string) {
		t.Helper()
		argv := slices.Concat([]string{program}, strings.Fields(line), []string{"--endpoint", s.endpoint})
		launch(t, "command", clientEnv("AWS_CA_BUNDLE="+s.trust), nil, argv...).await(t)
	}
	command("stream create kpl --shards 1")
	command("channel create raw kpl --bucket lake --key-template part --format string --from trim-horizon --freshness 1s")

	var pauses, resent atomic.Int32
	env := clientEnv("ENDPOINT="+s.endpoint, "STREAM="+stream, "TRUST="+s.trust, fmt.Sprint("COUNT=", count), fmt.Sprint("PAUSE_EVERY=", perPhase))
	p := launch(t, "kpl", env, func(line string) {
		switch line {
		case "paused":
			pauses.Add(1)
		case "resent":
			resent.Add(1)
		}
	}, proctest.Java("kpl", "Producer", "-Djava.io.tmpdir="+t.TempDir())...)
	for done := range int32(reshards) {
		proctest.Eventually(t, func() error {
			if pauses.Load() == done {
				return errors.New("the KPL has not paused")
			}
			return nil
		})
		_, err := c.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{
			StreamName: new(stream), TargetShardCount: new(int32(2) << done), ScalingType: types.ScalingTypeUniformScaling,
		})
		must(t, err)
		proctest.AwaitActive(t, c, stream)
		_, err = fmt.Fprintln(p.stdin)
		must(t, err)
	}
	p.await(t)
	if resent.Load() == 0 {
		t.Fatal("the KPL has sent no record again")
	}

	a := newApplication()
	env = clientEnv("ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+stream, "RETRIEVAL=polling")
	a.startWorker(t, "w1", "kcl2", env, proctest.TrustStore(t, s.trust)...)
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		if n := len(a.processed()); n < count+1 { // Producer.java puts one extra record first
			return fmt.Errorf("%d of %d records processed", n, count+1)
		}
		return nil
	})
	a.workers["w1"].finish(t)
	var processed, delivered []string
	for _, read := range a.processed() {
		processed = append(processed, read.Value)
	}
	command("channel status raw --wait")
	objects, _ := filepath.Glob(filepath.Join(buckets, "lake", "part*"))
	for _, path := range objects {
		content, err := os.ReadFile(path)
		must(t, err)
		delivered = append(delivered, strings.Fields(string(content))...)
	}
	slices.Sort(processed)
	slices.Sort(delivered)
	if !slices.Equal(processed, delivered) {
		t.Fatalf("the KCL got %d user records, and the channel %d", len(processed), len(delivered))
	}
	r.put, r.processed = count, len(processed)-1
	t.Logf("both got %d user records, of which the KPL has sent %d again", len(processed), resent.Load())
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
