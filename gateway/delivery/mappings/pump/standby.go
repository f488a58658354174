package pump

import (
	"context"

	pb "shardstream/proto/shardstream/v1"
)

// This file keeps a mapping's wait as a standby from counting against its records.

// tooOld applies the age limit. A record that has waited for the promotion is only as old as the promotion.
func (j *job) tooOld(s *pb.MappingSettings, entries []entry, nowMs int64) int {
	if j.mapping.ActivatedMs >= nowMs-int64(s.MaxAgeS)*1000 {
		return 0
	}
	return tooOld(s, entries, nowMs)
}

// oldestFrom returns the first offset from a start on whose record has not expired.
func (s *shard) oldestFrom(ctx context.Context, start uint64) (oldest uint64, err error) {
	err = s.retry(ctx, "read the shard", func() error {
		return s.read(ctx, query{from: start, records: 1}, func(p page) error {
			oldest = p.First()
			return nil
		})
	})
	return max(start, oldest), err
}
