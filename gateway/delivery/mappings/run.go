package mappings

import (
	"context"
	"crypto/rand"
	"path"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/cluster/tails"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Run delivers the records of mappings with a gateway's service, until ctx ends.
func Run(ctx context.Context, s *operation.Service, functions func() *deliveryroles.Set) {
	pump.Run(ctx, pump.Config{
		Name: s.Config.Name + "/" + rand.Text()[:8], Log: s.Log, NowMs: s.Clock.NowMs, Metadata: s.Metacache, Store: leases.OwnStore(s),
		Function:      func(name string) *function.Function { return functions().Function(name) },
		NewTailReader: func(cfg tails.ReaderConfig) pump.TailReader { return s.Tails.NewReader(cfg) },
		Reader: func(v *metadata.Stream, m *pb.Mapping, account string) reader.Reader {
			role := func() string { return s.Config.MappingRole(m.Settings, account) }
			return s.DeliveryReader(operation.Delivery{Label: "mapping/" + m.Id, Resource: permission.MappingOf(v, m), Role: role, GetsFaults: true})
		},
		Redelivers: func(stream uint64) bool {
			v := s.Metacache.Load().Stream(stream)
			return v != nil && s.Config.Faults.OfStream(v.Name).Strike(faults.Redeliver) != ""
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

// RoleOf returns a function that gives the ARN of the role with which a mapping reads.
func RoleOf(functions func() *deliveryroles.Set) func(s *pb.MappingSettings, account string) string {
	return func(s *pb.MappingSettings, account string) string {
		var role string
		if f := functions().Function(s.Function); f != nil {
			role = f.Role
		}
		return pump.RoleARN(role, s, account)
	}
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
