package shards

import (
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// checkReader refuses each read of a mirrored shard to a reader that takes offsets from sequence numbers. Even
// an empty answer would be wrong. The Kind is that of forReader.
func (h *Host) checkReader(ref *pb.ShardRef, known uint32) error {
	if known&stream.FlagOrigins != 0 || !h.meta.State().Shard(ref.GetStreamId(), ref.GetShard()).GetMirrored() {
		return nil
	}
	return stream.Errorf(stream.Internal, "broker.Read", "shard %s has the records of a mirror, "+
		"which this gateway or command can't read: upgrade it to the brokers' release", shardOf(ref))
}

// forReader returns the batches in a form that a reader with the known flags understands. They end before a
// batch that has no such form. If that is the first one, forReader fails.
//
// The Kind is Internal for the sake of 1.0.0's gateways. They log its text as an error, and answer with a 500, so
// clients keep their position and retry. Invalid would blame the client's request, and they hide a retryable Kind's text.
func forReader(batches []stream.Batch, known uint32) (_ []stream.Batch, err error) {
	unknown := ^(byte(known) | stream.FlagEncrypted)
	for i, b := range batches {
		if b.Flags()&unknown == 0 {
			continue
		}
		batches[i], err = b.Plain()
		if b.HasPromotedSecond() && unknown&stream.FlagPromotedSecond != 0 {
			err = stream.Errorf(stream.Internal, "broker.Read", "shard %s has records from after a mirror's promotion, "+
				"which this gateway or command can't read: upgrade it to the brokers' release", b.Shard())
		} else if err == nil && batches[i].Flags()&unknown != 0 {
			err = stream.Errorf(stream.Internal, "broker.Read", "shard %s has records that are both compressed and encrypted, "+
				"which this gateway or command can't read: upgrade it to the brokers' release", b.Shard())
		}
		if err != nil && i > 0 {
			return batches[:i], nil
		} else if err != nil {
			return nil, err
		}
	}
	return batches, nil
}
