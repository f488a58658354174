package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"uuid"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/datadir"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// shipLogs creates the stream "logs", and puts lines of 200 bytes with random keys. It returns the bytes of their data and keys.
func shipLogs(t *testing.T, endpoint, compression string, h *history.History) (put float64) {
	c := client(endpoint, once)
	proctest.CreateStream(t, c, "logs", 8)
	succeeds(t, "stream", "compression", "logs", compression, "--endpoint", endpoint)
	for call := range 600 {
		var entries []types.PutRecordsRequestEntry
		for i := range 25 {
			key, line := uuid.New().String(), fmt.Appendf(nil, `{"call":%d,"line":%d,"level":"info","msg":"%-150s"}`, call, i, "request completed")
			entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: &key, Data: line})
			put += float64(len(key) + len(line))
		}
		if !putOnce(t.Context(), c, "logs", h, entries) {
			t.Fatal("a put failed")
		}
	}
	return put
}

func segmentBytes(dir string) (bytes float64) {
	names, _ := filepath.Glob(filepath.Join(dir, "shards/*/*/*.seg")) // the pattern is valid
	for _, name := range names {
		if info, err := os.Stat(name); err == nil { // a running node deletes files
			bytes += float64(info.Size())
		}
	}
	return bytes
}

// killDuringCompression expects plain segments that shrink, and keep their records through a kill.
func killDuringCompression(t *testing.T, n *node, h *history.History, put, plain float64) {
	if plain < put/2 {
		t.Fatalf("the plain segments have %.0f bytes for %.0f bytes put", plain, put)
	}
	proctest.Eventually(t, func() error {
		if len(datadir.Rewritten(n.dir)) == 0 {
			return errors.New("no segment is rewritten")
		}
		return nil
	})
	n.Kill(t)
	n.restart(t)
	proctest.Eventually(t, func() error {
		if stored := segmentBytes(n.dir); stored > plain/2 {
			return fmt.Errorf("the segments have %.0f of %.0f bytes", stored, plain)
		}
		return nil
	})
	h.Verify(t, client(n.endpoint), "logs")

	var size struct{ Bytes, CompressionRatio float64 }
	proctest.Eventually(t, func() error {
		must(t, json.Unmarshal([]byte(succeeds(t, "stream", "describe", "logs", "--json", "--endpoint", n.endpoint)), &size))
		if said := size.Bytes * size.CompressionRatio; size.Bytes > plain/2 || said < 0.9*put || said > 1.1*put {
			return fmt.Errorf("%+v for %.0f bytes put", size, put)
		}
		return nil
	})
	n.Stop(t, syscall.SIGTERM)
	succeeds(t, "log", "verify", n.dir)
}

// smallJournal gives the records several journal files, so that a clean stop flushes them.
const smallJournal = "--journal-budget=16MiB"

func TestSegmentsShrinkOnceCompressionIsOn(t *testing.T) {
	t.Parallel()
	n, h := startIn(t, t.TempDir(), "--transition-delay=0s", smallJournal), history.New()
	put := shipLogs(t, n.endpoint, "off", h)
	n.Stop(t, syscall.SIGTERM)
	plain := segmentBytes(n.dir)
	n.restart(t)
	succeeds(t, "stream", "compression", "logs", "default", "--endpoint", n.endpoint)
	killDuringCompression(t, n, h, put, plain)
}

func TestPreviousReleaseSegmentsShrink(t *testing.T) {
	before := os.Getenv("SHARDSTREAM_BEFORE")
	if before == "" {
		t.Skip("run `make test ONLY=upgrade`, or set SHARDSTREAM_BEFORE to the full path of the previous release's binary")
	}
	t.Parallel()
	dir, h := t.TempDir(), history.New()
	old, endpoint := startBinary(t, before, "--data-dir", dir, smallJournal, "--default-compression=off")
	put := shipLogs(t, endpoint, "default", h)
	old.Stop(t, syscall.SIGTERM)
	plain := segmentBytes(dir)
	killDuringCompression(t, startIn(t, dir), h, put, plain)
}
