package limits

import (
	"testing"

	"shardstream/gateway/kinesis"
)

func TestCallRatesCoverAllOperations(t *testing.T) {
	others := map[kinesis.Op]bool{
		kinesis.StartStreamEncryption: true, kinesis.StopStreamEncryption: true,
		kinesis.PutRecord: true, kinesis.PutRecords: true, kinesis.GetRecords: true, kinesis.GetShardIterator: true, kinesis.SubscribeToShard: true,
	}
	for _, op := range kinesis.Ops() {
		if _, limited := rateOf(op); limited == (others[op] || op.IsDelivery()) {
			t.Errorf("%s is limited: %v", op, limited)
		}
	}
}
