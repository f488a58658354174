package shardread

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"shardstream/stream"
)

// TestGatewayOpensBatchesOnlyHere finds code that asks a leader for batches, or looks into stored batches, by itself.
// Such code would skip a step of Open.
func TestGatewayOpensBatchesOnlyHere(t *testing.T) {
	around := regexp.MustCompile(`pb\.Read(Request|Response)\b|stream\.(CheckBatch|Batch\()|\.RawBatches\b`)
	root := os.DirFS("../..")
	err := fs.WalkDir(root, "gateway", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		if strings.HasPrefix(path, "gateway/cluster/brokers/") || strings.HasPrefix(path, "gateway/cluster/zoneread/") {
			return nil // these implement the client that Read calls
		}
		if strings.HasPrefix(path, "gateway/delivery/channels/fieldnames/") {
			return nil // its batches are in the metadata, and no leader has stored them
		}
		source, err := fs.ReadFile(root, path)
		for _, found := range around.FindAll(source, -1) {
			t.Errorf("%s has %s: use shardread.Read and Answer.Open", path, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestOpenAllocatesOnlyTheListOfBatches(t *testing.T) {
	b := stream.NewBatch(nil, stream.ShardID{Stream: 1}, [16]byte{1}, [16]byte{}, 1).AppendRecord(stream.Record{PartitionKey: []byte("k")})
	stream.FinishBatch(b, 1)
	b.Stamp(1, 0, 1)
	a := Response{RawBatches: [][]byte{b}}
	if n := testing.AllocsPerRun(10, func() {
		p, err := a.Open(0, Limits{}, func(stream.Batch) (stream.Batch, error) { return b, nil })
		if err != nil || p.Records != 1 || &p.Batches[0][0] != &b[0] {
			t.Fatalf("want the batch itself, got %+v, %v", p, err)
		}
	}); n != 1 {
		t.Errorf("%v allocations", n)
	}
}
