package realclients

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"shardstream/test/harness/history"
)

// leaseCall is what one call did to the lease of one shard.
type leaseCall struct {
	began, ended int64 // ticks of leaseHistory.clock
	worker       string
	grants       bool   // whether the call sets or removes the holder
	holder       string // the new holder
	uses         bool   // whether the call is a renewal or a checkpoint
	reads        bool
	blind        bool   // whether the call is a write without a condition
	wholeItem    bool   // whether the call replaces the whole item, including its checkpoint
	checkpoint   string // what the call wrote or read
}

// never is the end of a call with an unknown outcome, which may take effect at any later time.
const never = math.MaxInt64

// leaseHistory records the calls of workers to their lease table, except those that were refused.
type leaseHistory struct {
	clock atomic.Int64
	mu    sync.Mutex
	calls map[string][]leaseCall // by shard
}

// proxy returns a URL that forwards a worker's calls to endpoint, and records them. It keeps the
// Host header, so signatures stay valid.
func (h *leaseHistory) proxy(t *testing.T, worker, endpoint string) string {
	target, err := url.Parse(endpoint)
	must(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, err := io.ReadAll(r.Body)
		if err != nil {
			return // the worker was killed
		}
		r.Body = io.NopCloser(bytes.NewReader(request))
		call, answer := leaseCall{worker: worker, began: h.clock.Add(1), ended: never}, httptest.NewRecorder()
		forward.ServeHTTP(answer, r.WithContext(t.Context())) // learns the outcome even if the worker dies
		if answer.Code == http.StatusOK {
			call.ended = h.clock.Add(1)
		}
		if answer.Code != http.StatusBadRequest && t.Context().Err() == nil {
			_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
			if err := h.record(call, operation, request, answer.Body.Bytes()); err != nil {
				t.Errorf("%s of %s: %v", operation, worker, err)
			}
		}
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w) // the worker may be gone
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// The Java KCL and vmware-go-kcl-v2 have different names for the attributes of a lease.
func (a attributes) shard() string { return cmp.Or(a.text("leaseKey"), a.text("ShardID")) }

func (a attributes) checkpoint() string { return cmp.Or(a.text("checkpoint"), a.text("Checkpoint")) }

// holder prefers checkpointOwner, which in KCL 3 holds a lease until it has handed it over.
func (a attributes) holder() string {
	return cmp.Or(a.text("checkpointOwner"), a.text("leaseOwner"), a.text("AssignedTo"))
}

func (h *leaseHistory) record(c leaseCall, operation string, request, answer []byte) error {
	var in struct {
		Key, Item, ExpressionAttributeValues  attributes
		AttributeUpdates                      map[string]struct{ Value map[string]any }
		ConditionExpression, UpdateExpression string
	}
	if err := json.Unmarshal(request, &in); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	add := func(shard string, item attributes) {
		if strings.HasPrefix(shard, "shardId-") { // KCL 3 has other items in this table too
			c.holder, c.checkpoint = item.holder(), item.checkpoint()
			h.calls[shard] = append(h.calls[shard], c)
		}
	}
	switch operation {
	case "GetItem", "Scan":
		if c.ended == never {
			return nil
		}
		var out struct {
			Item  attributes
			Items []attributes
		}
		if err := json.Unmarshal(answer, &out); err != nil {
			return err
		}
		c.reads = true
		add(in.Key.shard(), out.Item)
		for _, item := range out.Items {
			add(item.shard(), item)
		}
	case "UpdateItem":
		item := attributes{}
		for name, update := range in.AttributeUpdates {
			item[name] = update.Value
		}
		_, setsOwner := item["leaseOwner"]
		c.grants = setsOwner || in.UpdateExpression == "remove AssignedTo"
		c.uses = !c.grants && item["leaseCounter"] != nil
		add(in.Key.shard(), item)
	case "PutItem":
		// vmware checkpoints without a condition, and renews on the condition that it is the holder.
		c.uses = in.Item.holder() != "" && (in.ConditionExpression == "" || in.ExpressionAttributeValues.text(":assigned_to") == c.worker)
		c.grants = !c.uses
		c.blind = in.ConditionExpression == ""
		c.wholeItem = true
		add(in.Item.shard(), in.Item)
	}
	return nil
}

// checkLease checks the calls on one lease against two rules.
//
// One holder: if a renewal or checkpoint succeeded, the lease had been granted to its worker, and no
// other grant succeeded entirely between that grant and the call. A worker that has lost a lease may
// still process records until it notices; the KCL permits that.
//
// Checkpoints survive: a read returns at least each checkpoint that succeeded before the read began,
// unless it returns what a takeover wrote. vmware takes a lease by writing the whole item with the
// checkpoint that it read earlier, and its condition ignores the checkpoint.
// The lease of a shard that has ended may be deleted.
func checkLease(calls []leaseCall) error {
	calls = beforeOverwrite(calls)
	grants := slices.DeleteFunc(slices.Clone(calls), func(c leaseCall) bool { return !c.grants })
	finished := slices.ContainsFunc(calls, func(c leaseCall) bool { return c.checkpoint == shardEnd })
	for _, c := range calls {
		permits := func(g leaseCall) bool {
			replaces := func(next leaseCall) bool { return g.ended < next.began && next.ended < c.began }
			return g.holder == c.worker && g.began < c.ended && !slices.ContainsFunc(grants, replaces)
		}
		if c.uses && c.ended != never && !slices.ContainsFunc(grants, permits) {
			return fmt.Errorf("a worker used a lease that it did not hold: %+v; grants: %+v", c, grants)
		}
		if !c.reads || finished && c.checkpoint == "" {
			continue
		}
		for _, w := range calls {
			reverts := func(g leaseCall) bool {
				return g.wholeItem && g.holder != "" && g.checkpoint == c.checkpoint && w.began < g.ended && g.began < c.ended
			}
			if w.uses && w.ended < c.began && history.Compare(position(c.checkpoint), position(w.checkpoint)) < 0 && !slices.ContainsFunc(grants, reverts) {
				return fmt.Errorf("a checkpoint was lost: written by %+v, then read by %+v", w, c)
			}
		}
	}
	return nil
}

// beforeOverwrite returns the calls that ended before a former holder overwrote the lease without a condition.
// DynamoDB accepts such a write too, and it can break both rules.
func beforeOverwrite(calls []leaseCall) []leaseCall {
	for _, c := range calls {
		ownSince := int64(0)
		for _, g := range calls {
			if g.grants && g.holder == c.worker && g.ended < c.began {
				ownSince = max(ownSince, g.began)
			}
		}
		takesOver := func(g leaseCall) bool {
			return g.grants && g.holder != c.worker && ownSince < g.began && g.began < c.ended
		}
		if c.blind && c.uses && c.ended != never && slices.ContainsFunc(calls, takesOver) {
			return slices.DeleteFunc(slices.Clone(calls), func(other leaseCall) bool { return other.ended > c.began && !other.grants })
		}
	}
	return calls
}

const shardEnd = "SHARD_END"

// position returns a number that orders checkpoints.
func position(checkpoint string) string {
	switch checkpoint {
	case "", "TRIM_HORIZON":
		return "0"
	case shardEnd:
		return strings.Repeat("9", 130)
	}
	return checkpoint
}

// check checks each lease, and that the history has the calls that the rules are about.
func (h *leaseHistory) check(t *testing.T) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	var uses, reads, unknown, moves int
	for shard, calls := range h.calls {
		if err := checkLease(calls); err != nil {
			t.Errorf("%s: %v", shard, err)
		}
		user := ""
		for _, c := range calls {
			switch {
			case c.ended == never:
				unknown++
			case c.reads:
				reads++
			case c.uses:
				uses++
				if user != "" && user != c.worker {
					moves++
				}
				user = c.worker
			}
		}
	}
	t.Logf("leases: %d renewals and checkpoints, %d reads, %d moves to another worker, %d unknown outcomes", uses, reads, moves, unknown)
	if moves == 0 || reads == 0 {
		t.Error("the history proves nothing without moves and reads")
	}
}

func TestCheckLeaseFindsSecondHoldersAndLostCheckpoints(t *testing.T) {
	before := []leaseCall{
		{began: 1, ended: 2, grants: true, holder: "w1"},
		{began: 3, ended: 5, uses: true, worker: "w1", checkpoint: "20"},
		{began: 6, ended: 8, grants: true, holder: "w2"},
	}
	for call, legal := range map[leaseCall]bool{
		{began: 9, ended: 10, uses: true, worker: "w2"}:              true,
		{began: 7, ended: 10, uses: true, worker: "w1"}:              true,
		{began: 9, ended: never, uses: true, worker: "w1"}:           true,
		{began: 9, ended: 10, uses: true, worker: "w1"}:              false,
		{began: 9, ended: 10, uses: true, worker: "w1", blind: true}: true,
		{began: 3, ended: 4, uses: true, worker: "w2"}:               false,
		{began: 4, ended: 10, reads: true, checkpoint: "10"}:         true,
		{began: 9, ended: 10, reads: true, checkpoint: "10"}:         false,
		{began: 9, ended: 10, reads: true}:                           false,
	} {
		if err := checkLease(append(before, call)); (err == nil) != legal {
			t.Errorf("%+v: got %v, want legal: %v", call, err, legal)
		}
	}
}

func TestCheckLeasePermitsATakeoverThatWritesAnOlderCheckpoint(t *testing.T) {
	before := []leaseCall{
		{began: 1, ended: 2, grants: true, holder: "w1"},
		{began: 5, ended: 6, uses: true, worker: "w1", checkpoint: "20"},
		{began: 9, ended: 10, reads: true, checkpoint: "10"},
	}
	for takeover, legal := range map[leaseCall]bool{
		{began: 7, ended: 8, grants: true, holder: "w2", wholeItem: true, checkpoint: "10"}:   true,
		{began: 7, ended: 8, grants: true, holder: "w2", wholeItem: true, checkpoint: "20"}:   false,
		{began: 7, ended: 8, grants: true, holder: "w2", wholeItem: true, checkpoint: "5"}:    false,
		{began: 7, ended: 8, grants: true, wholeItem: true, checkpoint: "10"}:                 false, // recreates a lost lease
		{began: 7, ended: 8, grants: true, holder: "w2"}:                                      false,
		{began: 3, ended: 4, grants: true, holder: "w1", wholeItem: true, checkpoint: "10"}:   false,
		{began: 11, ended: 12, grants: true, holder: "w2", wholeItem: true, checkpoint: "10"}: false,
	} {
		if err := checkLease(append(before, takeover)); (err == nil) != legal {
			t.Errorf("%+v: got %v, want legal: %v", takeover, err, legal)
		}
	}
}
