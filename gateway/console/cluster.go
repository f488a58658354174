package console

import (
	"strconv"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/overview"
	"shardstream/gateway/kinesis"
)

func (s *Console) getCluster(c *operation.Call, _ Request) (any, *kinesis.Error) {
	cluster, err := s.survey.Cluster(c.Context())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	return struct {
		*overview.Cluster
		AgeMs int64 `json:"ageMs"`
	}{cluster, time.Since(cluster.At).Milliseconds()}, nil
}

func (s *Console) listPlacements(c *operation.Call, r Request) (any, *kinesis.Error) {
	cluster, err := s.survey.Cluster(c.Context())
	if err != nil {
		return nil, c.Fail(err, operation.Subject{})
	}
	shards := cluster.ShardsByCondition(r.Query.Get("search"), r.Query.Get("leader"))
	return map[string]any{"total": len(shards), "shards": cluster.Placements(pageOf(shards, r))}, nil
}

const maxPageRows = 1000

// pageOf returns the rows that the parameters offset and limit select. It never returns nil.
func pageOf[Row any](rows []Row, r Request) []Row {
	offset, _ := strconv.Atoi(r.Query.Get("offset"))
	limit, _ := strconv.Atoi(r.Query.Get("limit"))
	if limit <= 0 || limit > maxPageRows {
		limit = maxPageRows
	}
	rows = rows[min(max(offset, 0), len(rows)):]
	return append([]Row{}, rows[:min(limit, len(rows))]...)
}
