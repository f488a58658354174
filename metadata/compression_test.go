package metadata

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func compress(name string, c pb.Compression) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetCompression{SetCompression: &pb.SetCompression{Name: name, Compression: c}}}
}

func TestCompressionStaysWithItsStream(t *testing.T) {
	const small = pb.Compression_COMPRESSION_SMALL
	w := newWorld(t, "a")
	w.active("s", 1, "a")
	id := w.must(compress("s", small)).StreamId
	if res := w.do(compress("s", small+1)); stream.Kind(res.Error) != stream.Invalid {
		t.Errorf("an unknown setting: %v", res)
	}
	w.keep(id)
	if res := w.do(compress(w.s.Stream(id).Name, 0)); stream.Kind(res.Error) != stream.NotFound {
		t.Errorf("a deleted stream: %v", res)
	}
	w.must(undelete(id, "t"))
	if got := w.s.Stream(id).Compression; got != small {
		t.Errorf("the stream came back with %v", got)
	}
}
