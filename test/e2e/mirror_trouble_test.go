package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/lag"
	"shardstream/stream"
	"shardstream/test/harness/history"
	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// expectTrouble waits until each view of an operator shows a mirror's trouble.
func (s *mirrorSite) expectTrouble(name string, reason lag.Reason, cause string) {
	t := s.t
	t.Helper()
	s.awaitOutput("mirror status "+name, "PROBLEM", cause)
	must(t, lacks(s.run("mirror list"), cause))
	out, err := s.Operate(t.Context(), "cluster", "status", "--consumers")
	must(t, lacks(fmt.Sprint(out, err), "mirror "+name, cause, "exit status 1"))
	s.awaitMetrics(troubleMetric(name, reason))
	proctest.Eventually(t, func() error { // a trouble is only a note here, so that it stops no rolling update
		out, err := s.Operate(t.Context(), "cluster", "status")
		return errors.Join(err, lacks(out, "mirror "+name, cause))
	})
}

// expectBroken requires that a mirror breaks, keeps its records, and takes puts after a forced promotion.
func (s *mirrorSite) expectBroken(name, cause string, records []history.Read) {
	t := s.t
	t.Helper()
	s.fails("mirror status --wait "+name, "is broken", cause)
	s.expectTrouble(name, lag.Broken, cause)
	s.awaitMetrics(`shardstream_mirror_broken{stream="` + name + `"} 1`)
	s.fails("mirror promote --yes "+name, "is broken", cause)
	newCaller(t, s.Endpoint()).expect("PutRecord", `{"StreamName":"`+name+`","PartitionKey":"k","Data":"eA=="}`, "is a mirror")
	if _, reads := s.promote(name, "--force --accept-loss unfenced"); !slices.Equal(reads, records) {
		t.Errorf("%s has %v, want %v", name, reads, records)
	}
	if r := s.put(name, "new", 1)[0]; history.Compare(*r.SequenceNumber, records[len(records)-1].SequenceNumber) <= 0 {
		t.Errorf("a new record has the number %s", *r.SequenceNumber)
	}
}

// TestMirrorOfATroubledSource_M7 lets several sources fail at once, because each mirror needs seconds to be sure.
func TestMirrorOfATroubledSource_M7(t *testing.T) {
	t.Parallel()
	down, restored := startSite(t, "--stream", "down"), startSite(t, "--stream", "restored,intact")
	source := startSite(t, "--stream", "replaced,deleted,recovered,filler", "--journal-budget", "8388608", "--default-compression", "off")
	source.run("stream compression recovered off") // so that a flipped bit loses only one batch
	link := lake.NewProxy(t, source.Endpoint())
	m := startSite(t, "--delivery-roles", proctest.SourceRoles(t, link.URL,
		sourceRole("down", "dev", "dev", "us-east-1", down.Endpoint(), "*"), sourceRole("restored", "dev", "dev", "us-east-1", restored.Endpoint(), "*")))
	sources := map[string]*mirrorSite{"down": down, "restored": restored, "intact": restored, "replaced": source, "deleted": source, "recovered": source}
	roles := map[*mirrorSite]string{down: "down", restored: "restored", source: proctest.SourceRole}
	for name, s := range sources {
		s.put(name, "first", 10)
		m.mirror(name, "--role", roles[s])
	}
	restored.put("intact", "intact", 10)
	backup := restored.backUp()
	copied := make(map[string][]history.Read)
	for name, s := range sources {
		if name != "intact" {
			s.put(name, name, 10)
		}
		copied[name] = m.awaitRecords(name, 20)
	}
	m.catchUp("down")
	m.awaitOutput("mirror list", "! it ")

	link.Break(func(*http.Request) lake.Fault { return lake.LoseAnswer })
	m.awaitOutput("mirror status recovered", "cannot reach the source")
	source.put("recovered", "uncopied", 10)
	for range 4 { // moves the records from the journal to segments
		_, err := source.k.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: new("filler"), Records: batchOf("k", 0, 8, 500_000)})
		must(t, err)
	}

	down.Kill(t)
	restored.restore(backup)
	restored.put("restored", "other", 30)
	restored.put("intact", "more", 10)
	loseRecords(source, "recovered", "recovered-0-9-", "uncopied-0-9-")
	source.put("recovered", "other", 30)
	source.run("stream delete deleted --yes")
	deleteStream(t, source.k, &kinesis.DeleteStreamInput{StreamName: new("replaced")})
	proctest.CreateStream(t, source.k, "replaced", 1)
	source.put("replaced", "other", 30)
	link.Break(nil)

	for name, cause := range map[string]string{"down": "cannot reach the source", "deleted": "the source has no stream deleted"} {
		m.expectTrouble(name, lag.Failing, cause)
		m.fails("mirror status --wait --timeout 1s "+name, "has not caught up")
		if reads := history.MustReadAll(t, m.k, name); !slices.Equal(reads, copied[name]) {
			t.Errorf("%s has %v", name, reads)
		}
	}
	m.fails("mirror promote down --yes", "Nothing was changed", "cannot reach the source", "--force")
	if seconds, err := m.Metric(t.Context(), `shardstream_mirror_lag_seconds{stream="down"}`); err != nil || seconds < 1 {
		t.Errorf("the lag without a source is %v s: %v", seconds, err)
	}
	down.StartAndWait(t)
	down.put("down", "back", 10)

	broken := map[string]string{
		"replaced":  "the source is a new stream with the same name",
		"restored":  "the source no longer has the last copied record of " + shard0,
		"recovered": "the source no longer has the last copied record of " + shard0,
	}
	for name, cause := range broken { // first all, so that one measurement of the metrics has them
		m.fails("mirror status --wait "+name, "is broken", cause)
	}
	for name, cause := range broken {
		m.expectBroken(name, cause, copied[name])
	}

	// These sources still continue their copies.
	for _, name := range []string{"down", "intact"} {
		m.catchUp(name)
		m.equals(sources[name], name, time.Time{}, 30)
		m.awaitOutput("mirror status "+name, "!PROBLEM")
	}
}

// loseRecords damages the batches of a stream that contain the texts, and gives them up with `cluster recover`.
func loseRecords(s *mirrorSite, name string, texts ...string) {
	t, segments := s.t, make(map[string]string)
	proctest.Eventually(t, func() error {
		err := filepath.WalkDir(filepath.Join(s.Dir, "shards"), func(path string, d fs.DirEntry, err error) error {
			for _, text := range texts {
				if err == nil && !d.IsDir() && holds(t, path, text) {
					segments[text] = path
				}
			}
			return err
		})
		if len(segments) < len(texts) {
			return errors.Join(err, fmt.Errorf("the segments have only %v", segments))
		}
		return nil
	})
	s.Stop(t, syscall.SIGTERM)
	for text, segment := range segments {
		flip(t, segment, text)
	}
	s.StartAndWait(t)
	proctest.Eventually(t, func() error {
		recoverJSON(t, &node{operator: s.GRPC}, "--accept-loss", "20")
		_, err := history.ReadAll(t.Context(), client(s.Endpoint(), once), name)
		return err
	})
}

// TestMirrorInARestoredCluster_M7 restores the mirror's own site, whose source is well.
func TestMirrorInARestoredCluster_M7(t *testing.T) {
	t.Parallel()
	source := startSite(t, "--stream", "orders:2")
	m := startMirrorSite(t, source.Endpoint())
	m.mirror("orders")
	source.put("orders", "saved", 20)
	saved, backup := m.awaitRecords("orders", 20), m.backUp()
	source.put("orders", "later", 20)
	m.awaitRecords("orders", 40)
	m.restore(backup)
	m.expectBroken("orders", "this cluster was recovered or restored", saved)
}

// expiringSource serves a stream with one shard. Its oldest record expires after the first read, and so do seven more.
// It returns the numbers around that gap.
func expiringSource(t *testing.T) (endpoint, after, before string) {
	now := time.Now().Unix()
	created, old, kept := now-48*3600, now-24*3600, now-3600
	after, before = stream.Origin{Counter: 1, Second: old}.Sequence(0, created).String(), stream.Origin{Counter: 9, Second: kept}.Sequence(0, created).String()
	page := func(number string, second, behind int64, next string) string {
		return fmt.Sprintf(`{"Records":[{"SequenceNumber":%q,"ApproximateArrivalTimestamp":%d,"PartitionKey":"k","Data":"eA=="}],
			"MillisBehindLatest":%d,"NextShardIterator":%q}`, number, second, behind*1000, next)
	}
	answers := map[string]string{ // by operation, and iterator or its type
		"DescribeStreamSummary": summaryOfOrders(created),
		"GetResourcePolicy":     noPolicy,
		"ListStreamConsumers":   noConsumers,
		"ListShards": fmt.Sprintf(`{"Shards":[{"ShardId":%q,"HashKeyRange":{"StartingHashKey":"0","EndingHashKey":"%v"},
			"SequenceNumberRange":{"StartingSequenceNumber":"%v"}}]}`, shard0, stream.MaxHashKey, stream.StartSequence(0, created)),
		"GetShardIterator TRIM_HORIZON":       `{"ShardIterator":"old"}`,
		"GetShardIterator AT_SEQUENCE_NUMBER": `{"ShardIterator":"kept"}`,
		"GetRecords old":                      page(after, old, now-old, "kept"),
		"GetRecords kept":                     page(before, kept, 0, "end"),
		"GetRecords end":                      `{"Records":[],"MillisBehindLatest":0,"NextShardIterator":"end"}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ ShardIteratorType, ShardIterator string }
		_ = json.NewDecoder(r.Body).Decode(&in) // a wrong request finds no answer
		_, op, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
		fmt.Fprint(w, answers[strings.TrimSpace(op+" "+in.ShardIteratorType+in.ShardIterator)])
	}))
	t.Cleanup(server.Close)
	return server.URL, after, before
}

// TestMirrorCountsAGap_M1 checks that each view shows a gap, also after a restart.
func TestMirrorCountsAGap_M1(t *testing.T) {
	t.Parallel()
	endpoint, after, before := expiringSource(t)
	m := startMirrorSite(t, endpoint)
	m.mirror("orders")
	m.awaitRecords("orders", 2)
	m.expectTrouble("orders", lag.Expired, "may lack records of "+shard0)
	m.awaitMetrics(`shardstream_mirror_gaps_total{stream="orders"} 1`)
	m.Kill(t)
	m.StartAndWait(t)
	m.fails("mirror status orders --wait", "has 1 gap", "add --accept-loss gaps")
	must(t, lacks(m.run("mirror status orders --wait --accept-loss gaps"), "COPYING", "1 place", "after "+after+", before "+before))
	must(t, lacks(m.run("mirror promote orders --force --yes --accept-loss unfenced"), "gaps: 1 place"))
}
