package realclients

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// TestKCLFollowsAScaling scales a new stream from six shards to nine while records are put. One new boundary
// is one key away from an old one, so the KCL must follow splits after merges as well as merges after splits.
func TestKCLFollowsAScaling(t *testing.T) {
	r := trial(t, "KCL 2 (Java)", "CBOR, HTTP/2 (h2c)", "UpdateShardCount with passing shards while records are put; every record processed")
	r.needs(t, "kcl2")
	r.version = jarVersion(t, "kcl2", "amazon-kinesis-client")
	s := startServer(t)
	c := s.client(t)
	const stream = "kcl"
	proctest.CreateStream(t, c, stream, 6)
	a := newApplication()
	l := startLoad(t, c, stream)
	a.startWorker(t, "w1", "kcl2", clientEnv("AWS_ACCESS_KEY_ID="+workerKey, "ENDPOINT="+s.endpoint, "DYNAMODB="+s.endpoint, "STREAM="+stream, "RETRIEVAL=polling"))
	a.awaitProgress(t)
	if _, err := c.UpdateShardCount(t.Context(), &kinesis.UpdateShardCountInput{
		StreamName: new(stream), TargetShardCount: new(int32(9)), ScalingType: types.ScalingTypeUniformScaling,
	}); err != nil {
		t.Fatal(err)
	}
	proctest.AwaitShards(t, c, stream, 9)
	l.History.AwaitMore(t, 200)
	a.checkAll(t, r, c, stream, l)
	a.workers["w1"].finish(t)
}
