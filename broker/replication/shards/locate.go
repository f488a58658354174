package shards

import (
	"context"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Locate returns the offset of a position.
func (s *Data) Locate(ctx context.Context, req *pb.LocateRequest) (*pb.LocateResponse, error) {
	o, number, err := s.locate(ctx, req)
	if err != nil {
		return &pb.LocateResponse{Error: pb.ErrorKind(stream.KindOf(err)), Detail: err.Error(), Reason: uint32(stream.ReasonOf(err))}, nil
	}
	return &pb.LocateResponse{Offset: uint64(o), Number: number}, nil
}

func (s *Data) locate(ctx context.Context, req *pb.LocateRequest) (o stream.Offset, number string, err error) {
	h, err := s.Host.reading(shardOf(req.Shard))
	if l := s.Host.Limits; err == nil && l != nil && req.Iterator {
		err = l.iterator(shardOf(req.Shard))
	}
	if err != nil {
		return 0, "", err
	}
	switch req.Position {
	case pb.Position_POSITION_NONE:
	case pb.Position_POSITION_TRIM_HORIZON:
		o, err = s.Host.Archive.Oldest(ctx, s.Host.whole(h))
	case pb.Position_POSITION_LATEST:
		o, err = h.Latest()
	case pb.Position_POSITION_AT_TIME:
		s.Host.awaitTime(ctx, h, req.TimeMs)
		o, err = s.Host.findTime(ctx, h, req.TimeMs)
	case pb.Position_POSITION_AT_NUMBER, pb.Position_POSITION_AFTER_NUMBER:
		o, err = s.Host.findNumber(ctx, h, req.Number, req.Position == pb.Position_POSITION_AFTER_NUMBER, stream.MaxCounter)
	case pb.Position_POSITION_AT_OFFSET:
		o = stream.Offset(req.Offset)
		number, err = s.Host.numberBefore(ctx, h, o)
	case pb.Position_POSITION_END_OF_COPY:
		o, number, err = s.Host.endOfCopy(ctx, h)
	default:
		err = stream.Errorf(stream.Invalid, "broker.Locate", "unknown position %d", req.Position)
	}
	return o, number, err
}
