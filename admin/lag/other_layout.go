package lag

import (
	"strconv"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/lazy"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// otherLayout stands for the tables of all libraries without a layout. Their lag is not measured, but a mirror must
// still find the streams to which they belong.
var otherLayout = &layout{}

// HasKnownLayout reports whether a table has the key of a library whose lag is measured.
func HasKnownLayout(t *pb.Table) bool { return layoutOf(t) != nil }

var (
	sequenceNumber = lazy.Regexp(`\d{56,}`)
	// springKey matches GROUP:STREAM:SHARD, the key under which Spring's binder saves a checkpoint.
	springKey = lazy.Regexp(`:([\w.-]{1,128}):shardId-\d{12}$`)
)

// parseOther treats the sequence numbers in an item as checkpoints. The item's layout is unknown, so it searches the item's whole
// protobuf encoding for runs of 56 digits, which is the length of a sequence number.
func parseOther(table string, item *pb.Item) (from source, leases []shardLease) {
	from.name = table
	for _, a := range item.Attributes {
		if match := springKey().FindSubmatch(a.Value.GetScalar()); match != nil {
			from.streamName = string(match[1])
		}
	}
	encoded, _ := proto.Marshal(item) // parsed items always encode
	for _, digits := range sequenceNumber().FindAll(encoded, -1) {
		// A match can have a leading extra digit: the encoding puts a string's length before the string, and the length 56 is the
		// ASCII code of the digit 8.
		checkpoint := string(digits[len(digits)-56:])
		if n, err := stream.ParseSequence(checkpoint); err == nil {
			leases = append(leases, shardLease{shard: n.Shard, checkpoint: checkpoint, sequence: n.SequenceNumber})
		}
	}
	if from.streamName == "" && len(leases) > 0 { // shards of different ages may belong to different streams
		from.keyPrefix = strconv.FormatInt(leases[0].sequence.Created, 10)
	}
	return from, leases
}
