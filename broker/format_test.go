package broker

import (
	"testing"

	"shardstream/broker/identity"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func expectFormat(t *testing.T, dir string, want int) {
	t.Helper()
	if id, err := identity.Load(dir, "", "", true); err != nil || id.FormatVersion != want {
		t.Errorf("format %d, want %d: %v", id.FormatVersion, want, err)
	}
}

func TestStartRaisesTheFormat(t *testing.T) {
	dir := t.TempDir()
	id := identity.Identity{ClusterID: "c", NodeID: "test", DiskID: "disk-one", FormatVersion: 1}
	must(t, id.Save(dir))
	defer closeBroker(t, open(t, dir))
	expectFormat(t, dir, identity.CompressedFormat)
}

func TestMergedBatchRaisesTheFormat(t *testing.T) {
	dir := t.TempDir()
	b := open(t, dir)
	s := streamNamed(t, b, "orders", 1)
	put(t, b, s, 0, "alone")
	expectFormat(t, dir, identity.CompressedFormat)

	var batches []stream.Batch
	for request := range byte(2) {
		batch := stream.NewBatch(nil, stream.ShardID{Stream: stream.StreamID(s.Id)}, [16]byte{1, request}, [16]byte{}, 0)
		batch = batch.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte("merged")})
		stream.FinishBatch(batch, 1)
		batches = append(batches, batch)
	}
	r, err := b.Data().Append(t.Context(), &pb.AppendRequest{Batches: []*pb.ShardBatch{{
		Shard: &pb.ShardRef{StreamId: s.Id}, Batch: stream.Merge(nil, batches),
	}}})
	if err != nil || r.Results[0].Error != pb.ErrorKind_ERROR_KIND_NONE {
		t.Errorf("the merged batch was refused: %v, %v", r, err)
	}
	expectFormat(t, dir, identity.MergedFormat)

	closeBroker(t, b)
	closeBroker(t, open(t, dir))
	expectFormat(t, dir, identity.MergedFormat)
}

func TestRestoreChoosesTheFormatByTheLevel(t *testing.T) {
	for isHeld, want := range map[bool]int{true: identity.CompressedFormat, false: identity.MergedFormat} {
		b := open(t, t.TempDir(), func(c *Config) { c.HoldUpgrade = isHeld })
		state := b.meta.State()
		closeBroker(t, b)
		dir := t.TempDir()
		restored := metadata.SuccessorConfig{ClusterID: "restored", Founder: "test"}
		must(t, Restore(dir, "test", state, restored, func(*metadata.State) error { return nil }))
		expectFormat(t, dir, want)
	}
}
