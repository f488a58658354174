package broker

import (
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestKeptStreamTakesNoRecords puts like a gateway that has not heard of the deletion. Such a put
// must fail, because readers would look for its records in the next stream of that name.
func TestKeptStreamTakesNoRecords(t *testing.T) {
	b := open(t, t.TempDir(), func(c *Config) { c.KeepDeleted = time.Hour })
	defer closeBroker(t, b)
	s := streamNamed(t, b, "s", 1)
	put(t, b, s, 0, "before")
	propose(t, b, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: s.Id}}})
	if r := put(t, b, s, 0, "meanwhile"); stream.Kind(r.Error) != stream.NotFound {
		t.Errorf("a put to a deleted stream: %v", r)
	}
	awaitRead(t, b, s, 0, "[before]") // as a backup does
	propose(t, b, &pb.Command{Op: &pb.Command_UndeleteStream{UndeleteStream: &pb.UndeleteStream{StreamId: s.Id, Name: "s"}}})
	put(t, b, s, 0, "after")
	awaitRead(t, b, s, 0, "[before after]")
}
