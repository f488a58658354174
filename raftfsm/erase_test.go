package raftfsm

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/testkit"
)

func TestPurgeErasesTheTextsOfDeletedChannels_I31(t *testing.T) {
	const secret, kept = "änn@example.org", "bob@example.org"
	dir := t.TempDir()
	holds := func(text string) bool {
		snapshots, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*"))
		for _, path := range append(snapshots, filepath.Join(dir, boltFile)) {
			if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
				return true
			}
		}
		return false
	}
	n := openNode(t, dir, nil)
	change := func(id uint64, c *pb.ChangeChannel) *pb.Command {
		c.StreamId, c.ChannelId = id, n.State().Stream(id).Name
		return &pb.Command{Op: &pb.Command_ChangeChannel{ChangeChannel: c}}
	}
	failingChannel := func(name, text string) uint64 {
		id := mustPropose(t, n, create(name, 1, "a")).StreamId
		replica := &pb.ReplicaRef{StreamId: id, ReplicaId: n.State().Shard(id, 0).Replicas[0].Id}
		created := &pb.ReplicasCreated{NodeId: "a", Incarnation: n.State().Broker("a").Incarnation, Replicas: []*pb.ReplicaRef{replica}}
		mustPropose(t, n, &pb.Command{Op: &pb.Command_ReplicasCreated{ReplicasCreated: created}})
		mustPropose(t, n, activate(id))
		channel := &pb.Channel{Id: name, Name: name, Settings: &pb.ChannelSettings{Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{}}}}
		mustPropose(t, n, &pb.Command{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{StreamId: id, Channel: channel}}})
		mustPropose(t, n, change(id, &pb.ChangeChannel{Change: &pb.ChangeChannel_Claim{Claim: &pb.ChannelClaim{Number: 1, Error: text}}}))
		return id
	}
	mustPropose(t, n, initCmd())
	mustPropose(t, n, register("a", "d"))
	failingChannel("other", kept)
	id := failingChannel("orders", secret)
	beforePurge := n.State()
	must(t, n.raft.Snapshot().Error())
	// The metadata refuses this command, and the log has it nevertheless.
	_, err := n.Propose(t.Context(), change(id, &pb.ChangeChannel{Change: &pb.ChangeChannel_Finish{Finish: &pb.ChannelFinish{Number: 1, UnknownNames: []byte(secret)}}}))
	must(t, err)
	mustPropose(t, n, change(id, &pb.ChangeChannel{Change: &pb.ChangeChannel_Fail{Fail: &pb.ChannelFail{Reason: secret}}}))
	mustPropose(t, n, change(id, &pb.ChangeChannel{Change: &pb.ChangeChannel_Delete{Delete: &pb.ChannelDelete{}}}))
	if len(n.State().Stream(id).Channels) > 0 {
		end := &pb.ChannelEndTransition{From: pb.ChannelStatus_CHANNEL_STATUS_DELETING}
		mustPropose(t, n, change(id, &pb.ChangeChannel{Change: &pb.ChangeChannel_EndTransition{EndTransition: end}}))
	}
	mustPropose(t, n, &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{StreamId: id}}})
	if !holds(secret) {
		t.Fatal("no file has the text before the purge")
	}

	mustPropose(t, n, &pb.Command{Op: &pb.Command_RemoveStream{RemoveStream: &pb.RemoveStream{StreamId: id}}})
	testkit.Eventually(t, "the text is erased", func() bool { return !holds(secret) })
	mustPropose(t, n, create("later", 1, "a"))
	want := encode(t, n.State())
	must(t, n.Close())
	n = openNode(t, dir, nil)
	if !bytes.Equal(encode(t, n.State()), want) {
		t.Error("the state differs after a restart")
	}
	must(t, n.Close())

	// A lagging node gets the redacted entries instead of a snapshot.
	must(t, os.RemoveAll(filepath.Join(dir, "snapshots")))
	n = openNode(t, dir, nil)
	if !bytes.Equal(encode(t, n.State()), want) || !holds(kept) {
		t.Error("the redacted log replays to another state")
	}

	// On its way, that node compares its metadata with what the others had at the same index (I26).
	lagging := newFSM(func(err error) { t.Error(err) }, defaultLogBytes)
	for index := range beforePurge.Index() {
		var log raft.Log
		must(t, n.store.GetLog(index+1, &log))
		lagging.Apply(&log)
	}
	if replayed, _ := lagging.state.load(); !bytes.Equal(new(metadata.Digester).Digest(replayed), new(metadata.Digester).Digest(beforePurge)) {
		t.Error("a node that gets the redacted entries would be outvoted")
	}
	if lagging.mayHaveTexts(beforePurge) || !lagging.mayHaveTexts(n.State()) {
		t.Error("only the deletion of a channel must make the next purge copy the log")
	}
}

// TestRewriteBesideWrites appends and compacts while the log is copied. A rewrite may then fail, but must lose nothing.
func TestRewriteBesideWrites(t *testing.T) {
	dir := t.TempDir()
	s := openTestStore(t, dir)
	var writer sync.WaitGroup
	var isDone atomic.Bool
	writer.Go(func() {
		defer isDone.Store(true)
		for index := uint64(1); index <= 120; index++ {
			err := s.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, copyBytes/20)})
			if index%40 == 0 {
				err = errors.Join(err, s.DeleteRange(1, index-30))
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	for !isDone.Load() {
		_ = s.rewrite(metadata.NewState(), os.Rename)
	}
	writer.Wait()
	must(t, s.rewrite(metadata.NewState(), os.Rename), s.Close())
	s = openTestStore(t, dir) // verifies each entry
	defer s.Close()
	if first, last, _ := s.bounds(); first != 91 || last != 120 {
		t.Errorf("the log is [%d,%d]", first, last)
	}
}
