package health_test

import (
	"slices"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestRejectionsOfAllGatewaysAreAddedUpOnce(t *testing.T) {
	v := healthtest.ThreeNodes(1)
	quota := &pb.Rejections{Tenant: "ads", Quota: "stored-bytes", Requests: 600, Seconds: 40}
	for _, n := range v.Nodes {
		n.Status.Gateways = []*pb.GatewayReport{
			{Id: "1", Number: 1, Name: "a:4567", Rejections: []*pb.Rejections{quota}},
			{Id: "2", Number: 1, Name: "b:4567", Rejections: []*pb.Rejections{
				quota,
				{Operation: "GetRecords", Code: "ServiceUnavailable", Requests: 5, Seconds: 20},
				{Operation: "none", Code: "ServiceUnavailable", Requests: 3, Seconds: 180},
			}},
		}
	}
	h := health.Examine(v)
	var got []string
	for _, f := range h.Findings {
		got = append(got, f.What)
	}
	if !h.Healthy() || !slices.Equal(got, []string{
		"requests keep failing with ServiceUnavailable: 8 in the last 3 minutes, at gateway b:4567 (GetRecords)",
		"the quota stored-bytes of tenant ads keeps rejecting requests: 1,200 in the last 40 seconds, at gateway a:4567, b:4567",
	}) {
		t.Errorf("got %v", h.Findings)
	}
}
