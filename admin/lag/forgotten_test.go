package lag

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func TestForgottenShards(t *testing.T) {
	// forgetful returns a world in which the streams orders and other have forgotten shard 0.
	forgetful := func(leases ...*pb.Item) *world {
		w := newWorld(t)
		w.addStream("other", 0, nil, []uint32{0})
		for _, name := range []string{"orders", "other"} {
			s := w.Meta.StreamByName(name)
			s.Shards, s.ForgottenMs = s.Shards[1:], 9000
		}
		w.put("app", KCL, "", leases...)
		return w
	}
	orders := Filter{"app", "orders"}
	forgetful(kcl(0, shardEnd), kcl(1, after(1, 4))).expect(Filter{}, "app on orders, 1 workers: 26 in 86s started unread unread")
	forgetful(kcl(1, after(1, 4))).expect(Filter{}, ": 26 in 86s started unread unread")
	forgetful(kcl(0, twin)).expect(Filter{}, "match both left and right")
	forgetful(kcl(0, after(0, 4))).expect(orders, ": 30 in 90s unread unread unread")

	w := forgetful(kcl(0, after(0, 4)))
	steps, err := w.PlanRewind(t.Context(), orders, toLatest, 0)
	if err != nil || len(steps) != 4 || steps[0].Shard != 0 || steps[0].To != shardEnd {
		t.Errorf("a rewind must end the lease of the forgotten shard: %+v, %v", steps, err)
	}
}
