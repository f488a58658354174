package overview

import (
	"cmp"
	"context"
	"time"

	"shardstream/admin/lag"
)

// tablesPause is long, because each mirror of this cluster asks for the lease tables every 10 s.
const tablesPause = 10 * time.Second

// LeaseTables returns the lease tables of all streams. After an error, some tables may be missing.
func (s *Survey) LeaseTables(ctx context.Context) (lag.LeaseTables, error) {
	result, err := s.tables.Get(ctx, struct{}{}, func(ctx context.Context, _ leaseTables) (leaseTables, time.Duration) {
		began := time.Now()
		tables, err := s.LagCluster(s.cfg.Meta()).LeaseTables(ctx)
		if err != nil {
			return leaseTables{tables, err}, tablesPause
		}
		return leaseTables{tables, nil}, pauseAfter(began, tablesPause, maxPause)
	})
	return result.tables, cmp.Or(err, result.err)
}

type leaseTables struct {
	tables lag.LeaseTables
	err    error
}
