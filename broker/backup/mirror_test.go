package backup

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"shardstream/internal/bucket"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/proctest"
)

func TestRestoredMirrorKeepsItsOrigins_M2(t *testing.T) {
	noise := make([]byte, 10_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for name, data := range map[string][]byte{"noise": noise, "zeros": make([]byte, 10_000)} {
		t.Run(name, func(t *testing.T) {
			n, location := start(t, t.TempDir()), bucket.Dir(t.TempDir())
			created, err := n.broker.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateStream{
				CreateStream: &pb.CreateStream{Name: "m", ShardCount: 1, NewMirror: &pb.NewMirror{
					Mirror: &pb.Mirror{Id: "id"}, Shards: []*pb.SourceShard{{Number: 7, CreatedS: 1, Range: metadata.NewHashRange(stream.UniformRanges(1)[0])}},
				}},
			}}})
			must(t, err)
			id, origin := stream.ShardID{Stream: stream.StreamID(created.Result.StreamId), Number: 7}, stream.Origin{Counter: 1 << 60, Second: 2, ArrivalMs: 2500}
			b := stream.NewMirroredBatch(id, [16]byte{}, 0, []stream.Origin{origin}, 0).AppendRecord(stream.Record{Data: data})
			stream.FinishBatch(b, 1)
			proctest.Eventually(t, func() error {
				r, err := n.broker.Data().Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{Shard: refOf(id), Batch: slices.Clone(b)}}})
				if must(t, err); r.Results[0].Error != 0 {
					return errors.New(r.Results[0].Detail)
				}
				return nil
			})
			backup, _ := create(t, location, n)
			if m, err := readManifest(t.Context(), location, backup); err != nil || m.Format != formatVersion {
				t.Errorf("an earlier release would accept %+v, %v", m, err)
			}

			n = restore(t, location, "", time.Time{})
			n.view()
			r, err := n.Read(t.Context(), id, 0, readBytes)
			must(t, err)
			got := stream.Batch(r.RawBatches[0])
			if plain, err := got.Plain(); err != nil || !bytes.HasSuffix(plain, data) || got.Origin(0) != origin || got.Compressed() != (name == "zeros") {
				t.Errorf("the flags are %#x, and the origin is %+v: %v", got.Flags(), got.Origin(0), err)
			}
		})
	}
}
