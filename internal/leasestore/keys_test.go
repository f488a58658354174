package leasestore

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestBatchRewordsOnlyAMismatchOfTheTableKey(t *testing.T) {
	s := sampleStore(t, DefaultLimits)
	for text, c := range map[string]struct {
		request any
		want    pb.LeaseFailure_KeyMismatch
	}{
		wrongKey:       {del("t", 1), tableMismatch},
		missingKey:     {put("t", obj{}), tableMismatch},
		wrongKeyType:   {put("t", obj{"k": 1}), tableMismatch},
		wrongIndexKey:  {edit("a", nil, act("SET", "o", 1)), indexMismatch},
		"empty string": {put("t", obj{"k": ""}), noMismatch},
	} {
		f := refused(t, s, c.request, text)
		if f.KeyMismatch != c.want {
			t.Errorf("%q has %v, want %v", f.Message, f.KeyMismatch, c.want)
		}
		received := &pb.LeaseFailure{Message: "any text", KeyMismatch: f.KeyMismatch}
		if got := InBatch(received).Message; (got == wrongKey) != (c.want == tableMismatch) {
			t.Errorf("a batch reports %q as %q", f.Message, got)
		}
	}
}
