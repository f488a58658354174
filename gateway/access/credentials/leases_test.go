package credentials

import (
	"slices"
	"testing"

	"shardstream/gateway/api/leases/dynamodb"
)

func TestLeaseActionsAreThoseOfTheStore(t *testing.T) {
	want := []string{"cloudwatch:PutMetricData"}
	for _, op := range dynamodb.Operations {
		want = append(want, "dynamodb:"+op)
	}
	if !slices.Equal(leaseActions, want) {
		t.Errorf("got %v, want %v", leaseActions, want)
	}
}
