package link

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/rpc"
	"shardstream/internal/wait"
)

// electing is the metadata of a follower whose raft leader changes from b to c.
type electing struct {
	followerOf
	at time.Time
}

func (e *electing) Leader() (node, address string) {
	if time.Now().Before(e.at) {
		return "b", ""
	}
	return "c", ""
}

func TestSlowRaftLeaderGetsNoRetryUnlessItIsReplaced(t *testing.T) {
	for election, want := range map[time.Duration][]string{
		time.Hour:        {"b"},
		time.Millisecond: {"b", "c"},
		2 * time.Second:  {"b", "c"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &Control{Node: "a", Meta: &electing{at: time.Now().Add(election)}}
			ctx, cancel := withProposeTimeout(t.Context())
			defer cancel()
			var asked []string
			err := c.atLeader(ctx, true, func(ctx context.Context, leader string) error {
				asked = append(asked, leader)
				return rpc.FromStatus("commit", rpc.ToStatus(wait.For(ctx, 4*time.Second)))
			})
			if err != nil || !slices.Equal(asked, want) {
				t.Errorf("with an election after %v, the call went to %v and returned %v, want %v", election, asked, err, want)
			}
		})
	}
}
