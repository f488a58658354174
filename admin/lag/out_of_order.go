package lag

import pb "shardstream/proto/shardstream/v1"

// OutOfOrder describes the records that a consumer has finished beyond its position. A standby has only the position, so
// it repeats them.
type OutOfOrder struct {
	Records uint64 `json:"records"`          // an upper bound
	AgeMs   int64  `json:"ageMs,omitempty"`  // none of them was finished longer ago, unless Failed is set
	Failed  bool   `json:"failed,omitempty"` // some follow a record whose delivery has failed, such as a dead letter
}

// OutOfOrderOf converts a message, which may be nil.
func OutOfOrderOf(o *pb.OutOfOrder) *OutOfOrder {
	if o == nil {
		return nil
	}
	return &OutOfOrder{Records: o.Records, AgeMs: o.AgeMs, Failed: o.Failed}
}

// mappingOutOfOrder returns what a mapping's other lanes may have finished while one lane retries a batch.
func mappingOutOfOrder(m *pb.Mapping, saved map[uint32]*pb.MappingCheckpoint) *OutOfOrder {
	o, s := &OutOfOrder{}, m.GetSettings()
	for _, c := range saved {
		if s.GetLanes() > 1 && c.GetGeneration() == m.GetGeneration() && c.GetError().GetFailures() > 0 {
			o.Records += uint64(s.Lanes) * uint64(s.BatchSize)
			o.Failed = true
		}
	}
	return o
}
