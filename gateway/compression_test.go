package gateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestClientsSeeNoCompression checks which codec the settings choose. With each, a put that is throttled
// in part, the pages of a reader and the metrics must be the same.
func TestClientsSeeNoCompression(t *testing.T) {
	const off, fast, small = pb.Compression_COMPRESSION_OFF, pb.Compression_COMPRESSION_FAST, pb.Compression_COMPRESSION_SMALL
	var records []m
	var data []string
	for i := range 7 {
		data = append(data, strings.Repeat(fmt.Sprint(i), 999))
		records = append(records, m{"PartitionKey": "k", "Data": []byte(data[i])})
	}
	for name, c := range map[string]struct {
		gateway, stream pb.Compression
		encrypted       bool
		want            stream.Codec
	}{
		"default":               {want: stream.S2},
		"the gateway's setting": {gateway: small, want: stream.Zstd},
		"off at the gateway":    {gateway: off},
		"the stream's setting":  {gateway: off, stream: small, want: stream.Zstd},
		"off for the stream":    {gateway: small, stream: off},
		"encrypted":             {encrypted: true},
		"encrypted, gateway":    {encrypted: true, gateway: small},
		"encrypted, on request": {encrypted: true, stream: fast, want: stream.S2},
	} {
		t.Run(name, func(t *testing.T) {
			registry := prometheus.NewRegistry()
			e := newEnv(t, withProvider(&testProvider{}), func(cfg *Config, _ *fakeBroker) {
				cfg.Registerer, cfg.Compression = registry, c.gateway
			})
			id := e.create("s", 1)
			if e.broker.editStream(id, func(s *pb.Stream) { s.Compression = c.stream }); c.encrypted {
				e.encrypt("s", "k")
			}
			e.ok("EnableEnhancedMonitoring", m{"StreamName": "s", "ShardLevelMetrics": []string{"IncomingBytes", "OutgoingBytes"}})
			e.admit(map[uint32]int{0: 5})
			if failed := e.ok("PutRecords", m{"StreamName": "s", "Records": records})["FailedRecordCount"]; fmt.Sprint(failed) != "2" {
				t.Errorf("%v records failed, want 2", failed)
			}
			if b := e.broker.logs[stream.ShardID{Stream: stream.StreamID(id)}].batches[0]; b.Codec() != c.want || b.Encrypted() != c.encrypted {
				t.Errorf("the batch has flags %d, want codec %d", b.Flags(), c.want)
			}
			next := e.iterator("s", shard0, "TRIM_HORIZON", nil)
			for want := range slices.Chunk(data[:5], 2) {
				page := e.read(next, m{"Limit": 2})
				if next = page["NextShardIterator"].(string); dataOf(t, page) != strings.Join(want, " ") || strings.Contains(typesOf(page), "KMS") != c.encrypted {
					t.Errorf("got %.3s of types %s, want %.3s", strings.Fields(dataOf(t, page)), typesOf(page), want)
				}
			}
			mustShow(t, shown(t, registry, "shardstream_shard_"), map[string]float64{"incoming_bytes_total{0,s}": 5000, "outgoing_bytes_total{0,s}": 5000})
		})
	}
}
