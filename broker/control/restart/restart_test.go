package restart

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// world is a cluster whose metadata comes from real commands.
type world struct {
	t       *testing.T
	state   *metadata.State
	servers []raftfsm.Server
}

// newWorld returns a cluster with one shard. Each letter of the arguments is a broker.
func newWorld(t *testing.T, brokers, voters, replicas string) *world {
	w := &world{t: t, state: metadata.NewState()}
	w.apply(&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), Limits: &pb.Limits{Shards: 10}}}})
	for node := range strings.SplitSeq(brokers, "") {
		w.start(node, "disk")
		w.servers = append(w.servers, raftfsm.Server{ID: raftfsm.ServerID(node, "disk"), NodeID: node, Voter: strings.Contains(voters, node)})
	}
	id := w.apply(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{
		Name: "s", ShardCount: 1, Mode: pb.StreamMode_STREAM_MODE_PROVISIONED, Placement: []*pb.ReplicaNodes{{NodeIds: strings.Split(replicas, "")}},
	}}}).StreamId
	for _, r := range w.state.Shard(id, 0).Replicas {
		w.apply(&pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: &pb.ReplicasCreated{
			NodeId: r.NodeId, Incarnation: 1, Replicas: []*pb.ReplicaRef{{StreamId: id, ReplicaId: r.Id}},
		}}})
	}
	return w
}

func (w *world) apply(c *pb.Command) (result *pb.CommandResult) {
	w.t.Helper()
	if w.state, result = w.state.Apply(w.state.Index()+1, c); result.Error != pb.ErrorKind_ERROR_KIND_NONE {
		w.t.Fatalf("%v: %v", c, result)
	}
	return result
}

func (w *world) start(node, disk string) *world {
	w.apply(&pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{NodeId: node, DiskId: disk, FeatureLevel: metadata.FeatureLevel}, LastIncarnation: w.state.Broker(node).GetIncarnation(),
	}}})
	return w
}

func (w *world) fence(node string) *world {
	w.apply(&pb.Command{Op: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{NodeId: node, Incarnation: 1}}})
	return w
}

func (w *world) stop(node string) *world {
	w.apply(&pb.Command{Op: &pb.Command_StopBroker{StopBroker: &pb.StopBroker{NodeId: node, Incarnation: 1}}})
	return w
}

func (w *world) maintain(node string) *world {
	w.apply(&pb.Command{Op: &pb.Command_EnterMaintenance{EnterMaintenance: &pb.EnterMaintenance{NodeId: node}}})
	return w
}

// spare lets the shard commit on any two disks.
func (w *world) spare() *world {
	s := w.state.Shard(1, 0)
	w.apply(&pb.Command{Op: &pb.Command_AlterInSync{AlterInSync: &pb.AlterInSync{
		NodeId: metadata.LeaderNode(s), Incarnation: 1, Changes: []*pb.InSyncChange{{StreamId: 1, Epoch: s.Epoch, Version: s.Version, InSync: s.InSync, Spare: 1}},
	}}})
	return w
}

func (w *world) facts(node string) Facts {
	return Facts{Node: node, State: w.state, Servers: w.servers}
}

func restoring(f Facts, nodes ...string) Facts {
	f.Restoring = nodes
	return f
}

// summary formats risks, such as "majority:b writes:b,c".
func summary(risks []Risk) string {
	var parts []string
	for _, r := range risks {
		parts = append(parts, strings.TrimSuffix(fmt.Sprint(r.Kind, ":", strings.Join(r.WaitsFor, ",")), ":"))
	}
	return strings.Join(parts, " ")
}

func TestCheck(t *testing.T) {
	three := func() *world { return newWorld(t, "abc", "abc", "abc") }
	five := func() *world { return newWorld(t, "abcde", "abcde", "abc") }
	for _, c := range []struct {
		name               string
		facts              Facts
		risks, unavoidable string
	}{
		{"healthy", three().facts("a"), "", ""},
		{"starting", Facts{}, "", ""},
		{"stale", Facts{Node: "a", State: three().state, Stale: true}, "doubt", ""},
		{"another is down", three().fence("b").facts("a"), "majority:b writes:b", ""},
		{"another is stopping", three().stop("b").facts("a"), "majority:b writes:b", ""},
		{"another is in maintenance", three().maintain("b").facts("a"), "majority:b writes:b", ""},
		{"this broker is in maintenance", three().maintain("b").facts("b"), "", ""},
		{"another catches up", three().start("b", "disk").facts("a"), "writes:b", ""},
		{"this broker catches up", three().start("b", "disk").facts("b"), "", ""},
		{"a successor restores", restoring(three().facts("a"), "b"), "retries:b", ""},
		{"a successor restores, and a third broker is down", restoring(newWorld(t, "abcde", "abcde", "abcd").fence("c").facts("a"), "b", "c"), "retries:b", ""},
		{"another restores, and this broker leads nothing", restoring(three().facts("c"), "b"), "", ""},
		{"this broker restores", restoring(three().facts("a"), "a"), "", ""},
		{"a broker without a shared shard restores", restoring(five().facts("a"), "d"), "", ""},
		{"another has a new disk", three().start("b", "new").facts("a"), "majority:b writes:b", ""},
		{"two others are down", five().fence("b").fence("c").facts("a"), "majority:b,c unavailable:b,c", ""},
		{"two others have new disks", newWorld(t, "abcdef", "def", "abc").start("b", "new").start("c", "new").facts("a"), "only-copy:b,c", ""},
		{"a broker without a shared shard is down", five().fence("d").facts("a"), "", ""},
		{"the shard is down without this broker", newWorld(t, "abcdefg", "def", "abc").fence("a").fence("b").fence("c").facts("d"), "", ""},
		{"this broker is fenced", five().fence("b").fence("a").facts("a"), "", ""},
		{"a nonvoter", newWorld(t, "abcd", "abc", "abc").fence("b").facts("d"), "", ""},
		{"one broker", newWorld(t, "a", "a", "a").facts("a"), "", "majority only-copy"},
		{"two brokers", newWorld(t, "ab", "a", "ab").facts("a"), "", "majority writes"},
		{"two brokers, and the other is down", newWorld(t, "ab", "a", "ab").fence("b").facts("a"), "unavailable:b", "majority"},
		{"a spare", three().spare().facts("a"), "", ""},
		{"a spare, and another is down", five().spare().fence("b").facts("a"), "unavailable:b", ""},
		{"a spare, and another has a new disk", five().spare().start("b", "new").facts("a"), "only-copy:b", ""},
		{"a third broker has just joined", newWorld(t, "abc", "a", "ab").facts("a"), "majority writes", ""},
	} {
		v := Check(c.facts)
		if summary(v.Risks) != c.risks || summary(v.Unavoidable) != c.unavoidable || v.Safe != (c.risks == "") {
			t.Errorf("%s: got %+v, want the risks %q and the unavoidable risks %q", c.name, v, c.risks, c.unavoidable)
		}
	}
}

func get(h *Handler, query string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	h.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/v1/restart-check"+query, nil))
	return answer
}

func TestHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "abc", "abc", "abc").start("b", "disk")
		checks, stopping := 0, make(chan struct{})
		h := &Handler{Stopping: stopping, Facts: func() Facts { checks++; return w.facts("a") }}
		const want = `{"safe":false,"risks":[{"kind":"writes","what":"1 shard would have too few in-sync replicas to accept puts",` +
			`"shards":1,"examples":["s/shardId-000000000000"],"waitsFor":["b"]}],"unavoidable":[]}` + "\n"
		for range 100 {
			if got := get(h, ""); got.Code != http.StatusServiceUnavailable || got.Body.String() != want || checks != 1 {
				t.Fatalf("status %d after %d checks: %s", got.Code, checks, got.Body)
			}
		}
		for _, query := range []string{"?wait", "?wait=300", "?wait=-1s", "?wait=2h"} {
			if got := get(h, query); got.Code != http.StatusBadRequest {
				t.Errorf("%s: status %d", query, got.Code)
			}
		}
		began := time.Now()
		if got := get(h, "?wait=30s"); got.Code != http.StatusServiceUnavailable || time.Since(began) != 30*time.Second {
			t.Errorf("status %d after %v", got.Code, time.Since(began))
		}
		time.AfterFunc(time.Second, func() { close(stopping) })
		if get(h, "?wait=30s"); time.Since(began) != 31*time.Second {
			t.Errorf("the stop did not end the wait: %v", time.Since(began))
		}
	})
}

// TestBrokersTakeTurns asks three brokers at about the same moment. A broker that gets a 200 begins to
// stop a second later, and is in sync again after 20 s. No two brokers may be away together.
func TestBrokersTakeTurns(t *testing.T) {
	for _, apart := range []time.Duration{0, 700 * time.Millisecond, turnLength} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "abc", "abc", "abc")
			healthy := w.state
			var state atomic.Pointer[metadata.State]
			var away atomic.Int32
			state.Store(healthy)
			var hooks sync.WaitGroup
			for i, node := range []string{"c", "b", "a"} {
				stopped := (&world{t: t, state: healthy}).stop(node).state
				h := &Handler{Facts: func() Facts {
					return Facts{Node: node, State: state.Load(), Servers: w.servers, NowMs: time.Now().UnixMilli()}
				}}
				hooks.Go(func() {
					time.Sleep(time.Duration(i) * apart)
					if got := get(h, "?wait=300s"); got.Code != http.StatusOK || away.Add(1) > 1 {
						t.Errorf("%v apart: broker %s gets status %d, and %d brokers are away", apart, node, got.Code, away.Load())
					}
					time.Sleep(time.Second)
					state.Store(stopped)
					time.Sleep(20 * time.Second)
					away.Add(-1)
					state.Store(healthy)
				})
			}
			hooks.Wait()
		})
	}
}

func TestWaitLastsWhileABrokerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "abc", "abc", "abc").start("b", "disk")
		for stale, want := range map[bool]time.Duration{false: time.Hour + 30*time.Second, true: 30 * time.Second} {
			facts := w.facts("a")
			facts.Stale = stale // as when the whole cluster stops
			began := time.Now()
			got := get(&Handler{Facts: func() Facts { return facts }}, "?wait=30s&catch-up=1h")
			if got.Code != http.StatusServiceUnavailable || time.Since(began) != want {
				t.Errorf("status %d after %v, want %v", got.Code, time.Since(began), want)
			}
		}
	})
}
