//go:build linux

package cluster

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

// events is what a stream holds. It may include puts whose answer was lost.
type events struct {
	good map[int][]int // ids in order, by shard number
	bad  []string      // shard id and sequence number of each record that is no JSON
}

// idOf returns the id of an event, and checks all its bytes.
func idOf(t *testing.T, data []byte) int {
	digits, _, _ := bytes.Cut(bytes.TrimPrefix(data, []byte(`{"id":`)), []byte(","))
	id, err := strconv.Atoi(string(digits))
	if err != nil || !bytes.Equal(data, event(id)) {
		t.Fatalf("nobody has put %q", data)
	}
	return id
}

// readEvents reads the whole stream, and checks that it has each acknowledged record.
func readEvents(t *testing.T, k *kinesis.Client, acknowledged []int, idOf func(*testing.T, []byte) int) events {
	e := events{good: make(map[int][]int)}
	var all []int
	for number, shard := range proctest.Shards(t, k, stream) {
		first, err := k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{StreamName: new(stream), ShardId: shard.ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon})
		must(t, err)
		for next := first.ShardIterator; next != nil; {
			out, err := k.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: next})
			must(t, err)
			for _, r := range out.Records {
				id := idOf(t, r.Data)
				if all = append(all, id); isBad(id) {
					e.bad = append(e.bad, *shard.ShardId+" "+*r.SequenceNumber)
				} else {
					e.good[number] = append(e.good[number], id)
				}
			}
			if next = out.NextShardIterator; len(out.Records) == 0 && *out.MillisBehindLatest == 0 {
				break
			}
		}
	}
	lost, unacknowledged := difference(acknowledged, all)
	t.Logf("stream: %d records, %d acknowledged, %d lost, %d without an acknowledgement", len(all), len(acknowledged), len(lost), len(unacknowledged))
	if len(lost) > 0 {
		t.Errorf("the stream lacks %d acknowledged records, first %d", len(lost), lost[0])
	}
	return e
}

// difference sorts two lists, and returns what got has too seldom and too often.
func difference[T int | string](want, got []T) (missing, extra []T) {
	slices.Sort(want)
	slices.Sort(got)
	for len(want) > 0 && len(got) > 0 {
		switch {
		case want[0] < got[0]:
			missing, want = append(missing, want[0]), want[1:]
		case want[0] > got[0]:
			extra, got = append(extra, got[0]), got[1:]
		default:
			want, got = want[1:], got[1:]
		}
	}
	return append(missing, want...), append(extra, got...)
}

func eachOnce[T int | string](t *testing.T, where string, want, got []T) {
	t.Helper()
	missing, extra := difference(want, got)
	t.Logf("%s: %d records, %d missing, %d too many", where, len(got), len(missing), len(extra))
	if len(missing)+len(extra) > 0 {
		t.Errorf("%s: first missing %v, first too many %v", where, missing[:min(5, len(missing))], extra[:min(5, len(extra))])
	}
}

func flatten(byShard map[int][]int) []int {
	return slices.Concat(slices.Collect(maps.Values(byShard))...)
}

// eachObject calls f for the files below a directory, in the order of their keys.
func eachObject(t *testing.T, dir string, f func(key string, content []byte)) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if err == nil && strings.HasSuffix(path, ".gz") {
			var z io.Reader
			if z, err = gzip.NewReader(bytes.NewReader(content)); err == nil {
				content, err = io.ReadAll(z)
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		f(path, content)
		return nil
	})
	must(t, err)
}

// checkObjects requires that each shard's objects, one after the other, have the shard's records in order.
func (e events) checkObjects(t *testing.T, dir string) {
	suffix := regexp.MustCompile(`-(\d{6})-\d{20}\.gz$`)
	got, objects := make(map[int][]int), 0
	misplaced := make(map[int]bool) // by shard number
	eachObject(t, dir, func(key string, content []byte) {
		m := suffix.FindStringSubmatch(key)
		if m == nil {
			t.Fatalf("the key %s names no shard", key)
		}
		shard, _ := strconv.Atoi(m[1])
		first, want := len(got[shard]), e.good[shard]
		for line := range bytes.Lines(content) {
			got[shard] = append(got[shard], idOf(t, bytes.TrimSuffix(line, []byte("\n"))))
		}
		if end := len(got[shard]); !misplaced[shard] && (end > len(want) || !slices.Equal(got[shard][first:], want[first:end])) {
			misplaced[shard] = true
			t.Logf("%s should start with event %d of its shard's %d, and starts with event %d",
				filepath.Base(key), first, len(want), slices.Index(want, got[shard][first]))
		}
		objects++
	})
	if !maps.EqualFunc(got, e.good, slices.Equal) {
		t.Error("the objects do not have the shards' records in the shards' order")
	}
	eachOnce(t, fmt.Sprint(objects, " objects"), flatten(e.good), flatten(got))
}

// checkTable reads all rows with a script for PyIceberg, which checks their values.
func (e events) checkTable(t *testing.T, script, catalog, s3 string) {
	var report bytes.Buffer
	cmd := exec.CommandContext(t.Context(), lake.Python(t), "testdata/"+script, catalog, s3)
	cmd.Stderr = &report
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &report)
	}
	var got []int
	for id := range slices.Chunk(out, 8) {
		got = append(got, int(binary.NativeEndian.Uint64(id)))
	}
	eachOnce(t, "table with "+strings.TrimSpace(report.String()), flatten(e.good), got)
}

func (e events) checkDeadLetters(t *testing.T, dir string) {
	var got []string
	eachObject(t, dir, func(key string, content []byte) {
		for line := range bytes.Lines(content) {
			var letter struct{ ShardID, SequenceNumber string }
			if err := json.Unmarshal(line, &letter); err != nil {
				t.Fatalf("%s: %v", key, err)
			}
			got = append(got, letter.ShardID+" "+letter.SequenceNumber)
		}
	})
	eachOnce(t, "dead letters of the channel "+filepath.Base(dir), e.bad, got)
}
