package mappings

import (
	"context"
	"crypto/rand"
	"path"
	"time"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/tails"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/gateway/kinesis"
)

// Run delivers the records of mappings with a gateway's service, until ctx ends.
func Run(ctx context.Context, s *operation.Service, functions func() *deliveryroles.Set) {
	pump.Run(ctx, pump.Config{
		Name: s.Config.Name + "/" + rand.Text()[:8], Log: s.Log, NowMs: s.Clock.NowMs, Metadata: s.Metacache, Pages: s.Pages(), Store: leases.OwnStore(s),
		Function:      func(name string) *function.Function { return functions().Function(name) },
		NewTailReader: func(cfg tails.ReaderConfig) pump.TailReader { return s.Tails.NewReader(cfg) },
		ChargeRead: func(mapping, stream string, bytes int) (int, time.Duration) {
			charged, delay := s.Quotas.ChargeMapping(stream, bytes)
			s.CountDelivery("mapping/"+mapping, audit.Read, stream, charged)
			return charged, delay
		},
		PutRecord: func(ctx context.Context, stream, key string, data []byte) error {
			return putFailureRecord(ctx, s, stream, key, data)
		},
		PutObject: func(ctx context.Context, function, name, key string, data []byte) error {
			bucket, err := functions().FunctionBucket(function, name)
			if err != nil {
				return err
			}
			return bucket.Put(ctx, key, data)
		},
	})
}

// putFailureRecord puts a mapping's failure record, within the quotas of the stream's tenant. key has the form MAPPING/SHARD.
func putFailureRecord(ctx context.Context, s *operation.Service, stream, key string, data []byte) error {
	if failure := s.Quotas.ChargeFailureRecord(stream, len(key)+len(data)); failure != nil {
		return failure
	}
	input := map[string]any{"StreamName": stream, "PartitionKey": key, "Data": data}
	if _, failure := s.RunOwn(ctx, kinesis.PutRecord, input, nil); failure != nil {
		return failure
	}
	s.CountDelivery("mapping/"+path.Dir(key), audit.Write, stream, len(key)+len(data))
	return nil
}
