package console

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/console/traffic"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// This file has the routes for the current load of streams and shards, and for the history of their traffic.

// trafficRight is the right that a key needs to see a stream's traffic.
const trafficRight = kinesis.DescribeStreamSummary

// SampleTraffic records the history of all traffic until ctx ends.
func (s *Console) SampleTraffic(ctx context.Context) {
	if _, err := s.service.Metacache.Await(ctx, func(m *metadata.View) bool { return len(m.Brokers) > 0 }); err == nil {
		s.traffic.Run(ctx)
	}
}

func (s *Console) getLoad(c *operation.Call, _ Request) (any, *kinesis.Error) {
	sample, view := s.traffic.Load(), c.Metacache.Load()
	loads := make(map[string]traffic.StreamLoad)
	for _, name := range view.StreamNames() {
		if load := sample.StreamLoad(view.StreamByName(name).Id); load != (traffic.StreamLoad{}) && c.May(trafficRight, name) {
			loads[name] = load
		}
	}
	return map[string]any{"atMs": sample.AtMs, "windowMs": sample.WindowMs, "streams": loads}, nil
}

func (s *Console) getStreamLoad(c *operation.Call, r Request) (any, *kinesis.Error) {
	v, failure := measuredStream(c, r)
	if failure != nil {
		return nil, failure
	}
	return s.traffic.Load().ShardLoads(v), nil
}

func (s *Console) getTraffic(_ *operation.Call, r Request) (any, *kinesis.Error) {
	afterMs, failure := parseAfterMs(r)
	if failure != nil {
		return nil, failure
	}
	return s.traffic.OfCluster(afterMs), nil
}

type streamTraffic struct {
	traffic.Series
	OpenShards int                 `json:"openShards"`
	Load       traffic.StreamLoad  `json:"load"`
	ShardLoad  *traffic.StreamLoad `json:"shardLoad,omitempty"`
	WindowMs   int64               `json:"windowMs"` // of both loads
	Mean       traffic.Mean        `json:"mean"`     // of the history's subject
}

func (s *Console) getStreamTraffic(c *operation.Call, r Request) (any, *kinesis.Error) {
	v, failure := measuredStream(c, r)
	if failure != nil {
		return nil, failure
	}
	afterMs, failure := parseAfterMs(r)
	if failure != nil {
		return nil, failure
	}
	load := s.traffic.Load()
	answer := streamTraffic{OpenShards: v.OpenShards(), Load: load.StreamLoad(v.Id), WindowMs: load.WindowMs}
	if !r.Query.Has("shard") {
		answer.Series = s.traffic.OfStream(v.Id, afterMs)
		answer.Mean = load.StreamMean(v.Id)
		return answer, nil
	}
	number, err := strconv.ParseUint(r.Query.Get("shard"), 10, 32)
	if err != nil {
		return nil, kinesis.InvalidArgument("shard must be a shard's number.")
	}
	if v.Shard(uint32(number)) == nil {
		return nil, refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "Stream %s has no shard %d.", v.Name, number)
	}
	answer.Series = s.traffic.OfShard(v.Id, uint32(number), afterMs)
	answer.ShardLoad = new(load.ShardLoad(v.Id, uint32(number)))
	answer.Mean = load.ShardMean(v.Id, uint32(number))
	return answer, nil
}

// measuredStream returns the stream that the path names. It treats a ledger, which is an internal stream, as missing.
func measuredStream(c *operation.Call, r Request) (*metadata.Stream, *kinesis.Error) {
	name := r.Path["stream"]
	v := c.Metacache.Load().StreamByName(name)
	if v == nil || metadata.IsLedger(v.Stream) {
		return nil, refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "Stream %s does not exist.", name)
	}
	return v, nil
}

func parseAfterMs(r Request) (int64, *kinesis.Error) {
	ms, err := strconv.ParseInt(cmp.Or(r.Query.Get("afterMs"), "0"), 10, 64)
	if err != nil {
		return 0, kinesis.InvalidArgument("afterMs must be a time in Unix milliseconds.")
	}
	return ms, nil
}
