package powerfs

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
)

// raftNode is a raft node whose files are on a mount.
type raftNode struct {
	*raftfsm.Node
	failed chan error // gets the error that stops the node
}

func openRaft(t *testing.T, p *Process) raftNode {
	t.Helper()
	n := raftNode{failed: make(chan error, 1)}
	var err error
	n.Node, err = raftfsm.Open(raftfsm.Config{
		Dir: filepath.Join(p.Dir, "raft"), NodeID: "n", DiskID: "01234567", Bootstrap: true, LoneVoter: true, OnFatal: func(err error) { n.failed <- err },
	})
	must(t, err, n.WaitLeader(t.Context()))
	return n
}

// create registers a broker. The command has about size bytes.
func (n raftNode) create(i, size int) error {
	r, err := n.Propose(context.Background(), &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		Broker: &pb.Broker{NodeId: fmt.Sprint("b", i), DiskId: strings.Repeat("d", size)},
	}}})
	if err == nil && r.Error != 0 {
		err = fmt.Errorf("refused: %s", r.Detail)
	}
	return err
}

// TestRaftOnABadDisk_I15 makes the disk fail or fill up while raft writes its log. The node
// must stop with an error that names the file. After the disk is healed, a new node must have
// all committed commands.
func TestRaftOnABadDisk_I15(t *testing.T) {
	for name, c := range map[string]struct {
		breakDisk func(*Process) error
		wants     []string
	}{
		"sync of the log fails":  {func(p *Process) error { return p.Fail(Failure{Op: OpSync, Pattern: "raft.db"}) }, []string{"raft.db", "input/output error"}},
		"sync of the mark fails": {func(p *Process) error { return p.Fail(Failure{Op: OpSync, Pattern: "raft.mark"}) }, []string{"raft.mark", "input/output error"}},
		"full":                   {func(p *Process) error { return p.Full(0) }, []string{"raft.db", "no space left on device"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := mounted(t)
			n := openRaft(t, p)
			_, err := n.Propose(t.Context(), &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
				ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "000000000000",
			}}})
			must(t, err, n.create(0, 1), c.breakDisk(p))
			committed := 1
			for n.create(committed, 10_000) == nil {
				committed++
			}
			why := (<-n.failed).Error()
			for _, s := range c.wants {
				if !strings.Contains(why, s) || strings.Contains(why, "\n") {
					t.Errorf("the error is %q, want one line with %q", why, s)
				}
			}
			_ = n.Close()
			must(t, p.Heal())
			n = openRaft(t, p)
			for i := range committed {
				if n.State().Broker(fmt.Sprint("b", i)) == nil {
					t.Errorf("command %d of %d is lost", i, committed)
				}
			}
			must(t, n.create(committed+1, 1), n.Close())
		})
	}
}
