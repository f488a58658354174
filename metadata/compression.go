package metadata

import (
	"cmp"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// CodecOf returns the codec for a stream's new batches. standard is the operator's default. It does not apply to
// encrypted records, because their compressed size would tell something about their content.
func CodecOf(s *pb.Stream, brokers []*pb.Broker, standard pb.Compression, encrypted bool) stream.Codec {
	if encrypted {
		standard = pb.Compression_COMPRESSION_OFF
	}
	switch setting := cmp.Or(s.GetCompression(), standard); {
	case setting == pb.Compression_COMPRESSION_OFF || Lacking(brokers, FeatureCompression) != nil:
		return stream.NoCodec
	case setting == pb.Compression_COMPRESSION_SMALL:
		return stream.Zstd
	}
	return stream.S2
}
