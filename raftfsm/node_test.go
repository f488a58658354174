package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	_ "shardstream/test/harness/bubble"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/testkit"
)

// openNode starts a sole voter in dir and waits until it leads. If fatal is nil,
// a fatal error fails the test.
func openNode(tb testing.TB, dir string, fatal func(error)) *Node {
	tb.Helper()
	if fatal == nil {
		fatal = func(err error) { tb.Errorf("OnFatal: %v", err) }
	}
	n, err := Open(testConfig(dir, fatal))
	must(tb, err)
	tb.Cleanup(func() { _ = n.Close() })
	must(tb, n.WaitLeader(tb.Context()))
	return n
}

func testConfig(dir string, fatal func(error)) Config {
	return Config{
		Dir: dir, NodeID: "n1", DiskID: "0123456789abcdef", Bootstrap: true, LoneVoter: true, OnFatal: fatal,
	}
}

var must = testkit.Must

func mustPropose(tb testing.TB, n *Node, c *pb.Command) *pb.CommandResult {
	tb.Helper()
	res, err := n.Propose(context.Background(), c)
	must(tb, err)
	if res.GetError() != 0 {
		tb.Fatalf("%v: %v", c, res)
	}
	return res
}

// TestLogOfLargeCommandsIsCompacted checks that bytes, not only entries, trigger a snapshot.
func TestLogOfLargeCommandsIsCompacted(t *testing.T) {
	cfg := testConfig(t.TempDir(), func(err error) { t.Errorf("OnFatal: %v", err) })
	cfg.logBytes = 1 << 20
	n, err := Open(cfg)
	must(t, err)
	defer n.Close()
	must(t, n.WaitLeader(t.Context()))
	const size = 16 << 10
	for range cfg.logBytes/size + 2*trailingLarge {
		if _, err := n.Propose(t.Context(), &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{Name: strings.Repeat("x", size)}}}); err != nil {
			t.Fatal(err)
		}
	}
	for first := uint64(1); first == 1; time.Sleep(time.Millisecond) { // the snapshot runs in the background
		if first, _, err = n.store.bounds(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNodeRestartKeepsState(t *testing.T) {
	dir := t.TempDir()
	began := time.Now()
	n := openNode(t, dir, nil)
	t.Logf("open and lead: %v", time.Since(began))
	res := mustPropose(t, n, initCmd())
	if n.State().Index() != res.GetIndex() || n.State().Cluster().GetId() != "cluster" || !n.IsLeader() {
		t.Fatalf("result %v, state at %d", res, n.State().Index())
	}
	if index, err := n.ReadIndex(t.Context()); err != nil || index != res.GetIndex() {
		t.Fatalf("read index %d, %v", index, err)
	}
	want := encode(t, n.State())
	must(t, n.Close())
	began = time.Now()
	n = openNode(t, dir, nil)
	t.Logf("reopen and lead: %v", time.Since(began))
	if !bytes.Equal(encode(t, n.State()), want) {
		t.Fatalf("state at %d after restart", n.State().Index())
	}
	if index, err := n.ReadIndex(t.Context()); err != nil || index != res.GetIndex() {
		t.Fatalf("read index %d, %v", index, err)
	}
}

// TestVerifyFindsTheLastRegistration covers registrations in the log and in a snapshot. A broker
// needs the incarnation to detect an outdated copy of its raft directory.
func TestVerifyFindsTheLastRegistration(t *testing.T) {
	dir := t.TempDir()
	check := func(want uint64) {
		t.Helper()
		if got, err := Verify(dir, "a"); err != nil || got.Incarnation != want || want > 0 && len(got.Voters) != 1 {
			t.Errorf("%+v, %v; want incarnation %d", got, err, want)
		}
	}
	check(0)
	n := openNode(t, dir, nil)
	mustPropose(t, n, initCmd())
	mustPropose(t, n, register("a", "d"))
	again := register("a", "d")
	again.GetRegisterBroker().ExpectedIncarnation = new(uint64(1))
	mustPropose(t, n, again)
	must(t, n.Close())
	check(2)
	n = openNode(t, dir, nil)
	must(t, n.raft.Snapshot().Error())
	mustPropose(t, n, register("b", "e"))
	must(t, n.Close())
	check(2)
	n = openNode(t, dir, nil)
	mustPropose(t, n, register("a", "d"))
	must(t, n.Close())
	check(3)
}

func TestPeekWritesNothing(t *testing.T) {
	dir := t.TempDir()
	if _, err := Peek(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an empty directory: %v", err)
	}
	n := openNode(t, dir, nil)
	mustPropose(t, n, initCmd())
	mustPropose(t, n, register("a", "d"))
	must(t, n.raft.Snapshot().Error())
	mustPropose(t, n, register("b", "e"))
	want := encode(t, n.State())
	must(t, n.Close())

	files := datadir.Checksums(t, dir)
	state, err := Peek(dir)
	must(t, err)
	if !bytes.Equal(encode(t, state), want) {
		t.Errorf("the metadata at index %d differs from the node's", state.Index())
	}
	if !maps.Equal(datadir.Checksums(t, dir), files) {
		t.Error("the files have changed")
	}
}

func TestNodeRestartFromSnapshot(t *testing.T) {
	dir := t.TempDir()
	n := openNode(t, dir, nil)
	mustPropose(t, n, initCmd())
	mustPropose(t, n, register("a", "d"))
	mustPropose(t, n, create("s", 3, "a"))
	must(t, n.raft.Snapshot().Error())
	mustPropose(t, n, create("t", 3, "a"))
	want := encode(t, n.State())
	must(t, n.Close())
	n = openNode(t, dir, nil)
	if !bytes.Equal(encode(t, n.State()), want) {
		t.Fatal("the state differs after a restart")
	}
	must(t, n.Close())
	snaps, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*"))
	data, err := os.ReadFile(snaps[0])
	if err != nil || len(snaps) != 1 {
		t.Fatal(err, snaps)
	}
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(snaps[0], data, 0o600))
	if _, err := Open(testConfig(dir, func(error) {})); stream.KindOf(err) != stream.Corrupt || !strings.Contains(err.Error(), filepath.Base(snaps[0])) {
		t.Errorf("with a damaged snapshot: %v", err)
	}
}

// TestNodeSnapshotGone checks that Open fails if the log is compacted and its snapshot is missing.
func TestNodeSnapshotGone(t *testing.T) {
	dir := t.TempDir()
	logs := openTestStore(t, dir)
	must(t, logs.SetUint64([]byte("CurrentTerm"), 2), logs.StoreLog(&raft.Log{Index: 50, Term: 2}), logs.Close())
	if _, err := Open(testConfig(dir, func(error) {})); stream.KindOf(err) != stream.Corrupt || !strings.Contains(err.Error(), "begins at entry 50") {
		t.Error(err)
	}
}

// TestNodeDropsOvertakenLog simulates a crash between installing a snapshot and deleting the log.
func TestNodeDropsOvertakenLog(t *testing.T) {
	dir := t.TempDir()
	logs := openTestStore(t, dir)
	defer logs.Close()
	must(t, logs.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}))
	snaps := openTestSnaps(t, filepath.Join(dir, "snapshots"))
	writeSnap(t, snaps, 50, 2, "body")
	must(t, joinUp(logs, snaps))
	if first, last, _ := logs.bounds(); first != 0 || last != 0 {
		t.Errorf("log [%d,%d]", first, last)
	}
}

// TestNodeFinishesBootstrap simulates a crash after BootstrapCluster has written only the term.
func TestNodeFinishesBootstrap(t *testing.T) {
	dir := t.TempDir()
	logs := openTestStore(t, dir)
	must(t, logs.SetUint64([]byte("CurrentTerm"), 1), logs.Close())
	openNode(t, dir, nil)
}

func TestNodeEntriesGone(t *testing.T) {
	dir := t.TempDir()
	logs := openTestStore(t, dir)
	must(t, logs.SetUint64([]byte("CurrentTerm"), 4), logs.Close())
	if _, err := Open(testConfig(dir, func(error) {})); stream.KindOf(err) != stream.Corrupt {
		t.Errorf("bootstrapped over term 4: %v", err)
	}
}

func TestConfigReportsEveryMistake(t *testing.T) {
	_, err := Open(Config{DiskID: "short"})
	for _, want := range []string{"Dir", "NodeID", "DiskID", "OnFatal"} {
		if stream.KindOf(err) != stream.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%s is not in %v", want, err)
		}
	}
}

// TestNodeStopsAtUnknownCommand checks that the node applies no later entry, and stops again after a
// restart.
func TestNodeStopsAtUnknownCommand(t *testing.T) {
	dir := t.TempDir()
	fatalErr := make(chan error, 1)
	n := openNode(t, dir, func(err error) { fatalErr <- err })
	mustPropose(t, n, initCmd())
	at := n.State().Index()
	future := n.raft.Apply([]byte{0x98, 0x06, 1}, 0)
	must(t, future.Error())
	if err := <-fatalErr; stream.KindOf(err) != stream.Corrupt || !strings.Contains(err.Error(), fmt.Sprint("entry ", future.Index())) {
		t.Error(err)
	}
	if _, err := n.Propose(t.Context(), register("a", "d")); err == nil {
		t.Error("Propose succeeded after the unknown command")
	}
	if err := n.raft.Snapshot().Error(); err == nil {
		t.Error("a snapshot skipped the unknown command")
	}
	if n.State().Index() != at {
		t.Errorf("the state advanced to %d", n.State().Index())
	}
	must(t, n.Close())
	again, err := Open(testConfig(dir, func(err error) { fatalErr <- err }))
	must(t, err)
	defer again.Close()
	if err := <-fatalErr; stream.KindOf(err) != stream.Corrupt {
		t.Error(err)
	}
}

func TestNodeStoreErrorIsFatal(t *testing.T) {
	fatalErr := make(chan error, 1)
	n := openNode(t, t.TempDir(), func(err error) { fatalErr <- err })
	mustPropose(t, n, initCmd())
	n.store.writing.Lock()
	good := n.store.bolt
	n.store.bolt = &faulty{boltStore: good, from: 1}
	n.store.writing.Unlock()
	if _, err := n.Propose(t.Context(), register("a", "d")); err == nil {
		t.Error("Propose succeeded on a broken disk")
	}
	if err := <-fatalErr; !errors.Is(err, errDisk) {
		t.Error(err)
	}
	if n.State().Broker("a") != nil {
		t.Error("the node applied an entry that it could not store")
	}
}

func TestProposeRefusals(t *testing.T) {
	n := openNode(t, t.TempDir(), nil)
	if _, err := n.Propose(t.Context(), &pb.Command{}); stream.KindOf(err) != stream.Invalid {
		t.Errorf("without an op: %v", err)
	}
	if res, err := n.Propose(t.Context(), register("a", "d")); err != nil || stream.Kind(res.GetError()) != stream.Unavailable {
		t.Errorf("before InitCluster: %v, %v", res, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := n.Propose(ctx, initCmd()); stream.KindOf(err) != stream.Timeout && stream.KindOf(err) != stream.Unavailable && err != nil {
		t.Errorf("cancelled: %v", err)
	}
	if _, err := n.ReadIndex(ctx); err != nil && stream.KindOf(err) != stream.Unavailable {
		t.Errorf("cancelled: %v", err)
	}
	must(t, n.Close())
	if err := n.Close(); err != nil {
		t.Errorf("closed twice: %v", err)
	}
	if _, err := n.Propose(t.Context(), initCmd()); stream.KindOf(err) != stream.Unavailable {
		t.Errorf("closed: %v", err)
	}
	if _, err := n.ReadIndex(t.Context()); stream.KindOf(err) != stream.Unavailable {
		t.Errorf("closed: %v", err)
	}
}

func TestWatchSeesTheNewest(t *testing.T) {
	n := openNode(t, t.TempDir(), nil)
	_, changed := n.Watch()
	mustPropose(t, n, initCmd())
	for i := range 20 { // the watcher misses these states
		mustPropose(t, n, register(fmt.Sprint(i), "d"))
	}
	<-changed
	s, changed := n.Watch()
	if len(s.Brokers()) != 20 {
		t.Errorf("%d brokers", len(s.Brokers()))
	}
	select {
	case <-changed:
		t.Error("the channel closed without a change")
	default:
	}
}

func TestConcurrentProposalsAndReads(t *testing.T) {
	n := openNode(t, t.TempDir(), nil)
	mustPropose(t, n, initCmd())
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			res, err := n.Propose(t.Context(), register(fmt.Sprint(i), "d"))
			if err != nil {
				t.Error(err)
				return
			}
			index, err := n.ReadIndex(t.Context())
			if err != nil || index < res.GetIndex() || n.State().Index() < index {
				t.Errorf("read index %d after %d: %v", index, res.GetIndex(), err)
			}
		})
	}
	wg.Wait()
	if len(n.State().Brokers()) != 40 {
		t.Errorf("%d brokers", len(n.State().Brokers()))
	}
}

// TestMain tolerates the goroutines that wait for futures of a stopped raft; see Node.await.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

func TestRepeatedWarningsAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := newHclog(slog.New(slog.NewTextHandler(&out, nil)), false)
		for i := range 100 {
			l.Error("failed to heartbeat to", "peer", "n2", "error", i)
			l.Error("failed to heartbeat to", "peer", "n3", "error", i)
		}
		if n := strings.Count(out.String(), "heartbeat"); n != 2 {
			t.Errorf("%d lines:\n%s", n, out.String())
		}
		time.Sleep(repeatAfter)
		l.Error("failed to heartbeat to", "peer", "n2")
		if n := strings.Count(out.String(), "n2"); n != 2 {
			t.Errorf("%d lines after a minute:\n%s", n, out.String())
		}
	})
}
