package operation

import (
	"testing"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestAllowedPutBuildsNoReason(t *testing.T) {
	set, err := credentials.Parse([]byte(`keys:
  - {access-key: FREE, secret-key: s}
  - {access-key: LISTS, secret-key: s, actions: [PutRecord], streams: [orders]}`))
	if err != nil {
		t.Fatal(err)
	}
	m := &metadata.View{Cluster: &pb.ClusterInfo{AccountId: "123456789012"}}
	for key, most := range map[string]float64{"FREE": 0, "LISTS": 6} {
		c := &Call{Request: &transport.Request{Header: ownHeader(nil)}, Op: kinesis.PutRecord, who: set.Find([]byte(key))}
		if n := testing.AllocsPerRun(100, func() {
			if denied := c.authorize(m, mention{Address: Address{Name: "orders"}}); denied != nil {
				t.Fatal(denied)
			}
		}); n > most {
			t.Errorf("%s: %v allocations, want at most %v", key, n, most)
		}
	}
}
