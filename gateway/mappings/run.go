package mappings

import (
	"context"
	"crypto/rand"

	"shardstream/gateway/deliveryroles"
	"shardstream/gateway/leases"
	"shardstream/gateway/mappings/function"
	"shardstream/gateway/mappings/pump"
	"shardstream/gateway/operation"
)

// Run delivers the records of mappings with a gateway's service, until ctx ends.
func Run(ctx context.Context, s *operation.Service, functions func() *deliveryroles.Set) {
	pump.Run(ctx, pump.Config{
		Name: s.Config.Name + "/" + rand.Text()[:8], Log: s.Log, NowMs: s.Clock.NowMs, Metadata: s.Metacache, Pages: s.Pages(), Store: leases.OwnStore(s),
		Function:   func(name string) *function.Function { return functions().Function(name) },
		ChargeRead: s.ChargeMapping,
		PutRecord:  s.PutFailureRecord,
		PutObject: func(ctx context.Context, function, name, key string, data []byte) error {
			bucket, err := functions().FunctionBucket(function, name)
			if err != nil {
				return err
			}
			return bucket.Put(ctx, key, data)
		},
	})
}
