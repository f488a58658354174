package gateway

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// newBoundedEnv returns a gateway in which only the streams team-* have their own series.
func newBoundedEnv(t *testing.T) (*env, *prometheus.Registry) {
	registry := prometheus.NewPedanticRegistry()
	return newEnv(t, func(c *Config, _ *fakeBroker) { c.Registerer, c.StreamMetrics = registry, []string{"team-*"} }), registry
}

func TestOtherStreamsShareTheirCounters(t *testing.T) {
	e, registry := newBoundedEnv(t)
	all, names := e.g.service.Metrics, []string{"team-a", "unnamed-1", "unnamed-2"}
	for _, name := range names {
		e.create(name, 1)
		e.ok("EnableEnhancedMonitoring", m{"StreamName": name, "ShardLevelMetrics": []string{"ALL"}})
		e.put(name, "k", "data")
		e.read(e.iterator(name, "shardId-000000000000", "TRIM_HORIZON", nil), nil)
		e.consumer("of-"+name, e.g.service.Metacache.Load().StreamByName(name).Id)
		e.ok("ListStreams", m{})
		all.OfConsumer(name, "of-"+name).Records.Inc()
		if got := all.OfStream(name).Totals(); got.Puts != 1 || got.Gets != 1 {
			t.Errorf("the console gets %+v for %s", got, name)
		}
	}
	for range 2 { // a deletion must lower no counter
		got := shown(t, registry, "shardstream_")
		for series, want := range map[string]float64{
			"gateway_incoming_records_total{team-a}": 1, "gateway_incoming_records_total{(other)}": 2, "gateway_outgoing_bytes_total{(other)}": 10,
			"gateway_stream_records_total{PutRecord,ok,(other)}": 2, "gateway_stream_request_seconds{GetRecords,(other)}": 2,
			"gateway_subscribe_records_total{(other),(other)}": 2, "shard_incoming_records_total{0,team-a}": 1,
		} {
			if got[series] != want {
				t.Errorf("%s is %v, want %v", series, got[series], want)
			}
		}
		maps.DeleteFunc(got, func(series string, _ float64) bool { return !strings.Contains(series, "unnamed") })
		mustShow(t, got, nil)
		names = names[1:]
		e.broker.remove(e.g.service.Metacache.Load().StreamByName(names[0]).Id)
		e.ok("ListStreams", m{})
	}
}

func TestOtherStreamsKeepTheirHighestLags(t *testing.T) {
	e, registry := newBoundedEnv(t)
	const streams = 13
	for i := range streams {
		e.consumer("c", e.create(fmt.Sprint("s", i), 1))
	}
	e.ok("ListStreams", m{})
	ages, lags := map[string]float64{"{(other)}": 2}, map[string]float64{"{(other),(other)}": 2}
	for i := range streams {
		name, seconds := fmt.Sprint("s", i), float64(i)
		e.g.service.Metrics.OfStream(name).Age.Set(seconds)
		e.g.service.Metrics.OfConsumer(name, "c").Behind.Set(seconds)
		if i > 2 {
			ages["{"+name+"}"], lags["{c,"+name+"}"] = seconds, seconds
		}
	}
	mustShow(t, shown(t, registry, "shardstream_gateway_iterator_age_seconds"), ages)
	mustShow(t, shown(t, registry, "shardstream_gateway_subscribe_behind_seconds"), lags)

	for v := range e.g.service.Metacache.Load().All {
		e.broker.remove(v.Id)
	}
	e.create("s12", 1)
	e.ok("ListStreams", m{})
	mustShow(t, shown(t, registry, "shardstream_gateway_iterator_age_seconds"), map[string]float64{"{(other)}": 0})
}
