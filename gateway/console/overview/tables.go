package overview

import (
	"context"
	"time"

	"shardstream/admin/lag"
)

// tablesPause is long, because each mirror of this cluster asks for the lease tables every 10 s.
const tablesPause = 10 * time.Second

// LeaseTables returns the lease tables of all streams. After an error, some tables may be missing.
func (s *Survey) LeaseTables(ctx context.Context) (lag.LeaseTables, error) {
	tables, _, err := s.tables.Get(ctx, struct{}{}, func(ctx context.Context) (lag.LeaseTables, error) {
		return s.LagCluster(s.cfg.Meta()).LeaseTables(ctx)
	})
	return tables, err
}
