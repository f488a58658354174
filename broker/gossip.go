package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"shardstream/broker/control/recall"
	"shardstream/broker/membership/advertise"
	"shardstream/broker/membership/founding"
	"shardstream/broker/membership/link"
	"shardstream/broker/membership/member"
	"shardstream/broker/storage/identity"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// startGossip starts gossip and returns the founding.Node, which finds the node's cluster.
// hasRaft reports whether the disk has raft state. The caller closes the group.
func startGossip(cfg Config, self advertise.Address, c *link.Conns, id *identity.Identity, hasRaft bool) (*member.Group, *founding.Node, error) {
	facts := member.Facts{
		NodeID: id.NodeID, DiskID: id.DiskID, Zone: cfg.Zone, ClusterID: id.ClusterID,
		GRPC: withPort(self.Host, cfg.GRPCListener), Raft: withPort(self.Host, cfg.RaftListener), HTTP: cfg.HTTPAddress,
		Expect: cfg.BootstrapExpect, Level: metadata.FeatureLevel,
	}
	gossip := member.Config{
		Facts: facts, Bind: cfg.GossipBind, AdvertiseIP: self.IP.AsSlice(), Seeds: cfg.Join,
		Keys: cfg.GossipKeys, TLS: cfg.TLS, Shaper: cfg.Shaper, Logger: cfg.Logger,
	}
	if cfg.gossip != nil {
		cfg.gossip(&gossip)
	}
	group, err := member.Open(gossip)
	if err != nil {
		return nil, nil, err
	}
	f, err := founding.Open(founding.Config{
		Self: facts, Dir: cfg.DataDir, Cluster: id.ClusterID, HasRaft: hasRaft, Gossip: group, Conns: c,
		SaveCluster: func(cluster string) error { return id.SetCluster(cfg.DataDir, cluster) }, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, nil, errors.Join(err, group.Close())
	}
	return group, f, nil
}

func withPort(host string, l net.Listener) string {
	if a, ok := l.Addr().(*net.TCPAddr); ok {
		return net.JoinHostPort(host, strconv.Itoa(a.Port))
	}
	return l.Addr().String()
}

// addressOf returns a function that gives raft the current address of a server, according to
// gossip. So raft's configuration need not change when a server restarts with another address.
func addressOf(members func() []member.Member) func(serverID string) (string, bool) {
	return func(serverID string) (string, bool) {
		m, found := member.Find(members(), stream.NodeID(raftfsm.NodeOf(serverID)))
		if !found || raftfsm.ServerID(string(m.NodeID), m.DiskID) != serverID {
			return "", false
		}
		return m.Raft, m.Raft != ""
	}
}

func memberMessages(members []member.Member) []*pb.Member {
	list := make([]*pb.Member, len(members))
	for i, m := range members {
		list[i] = &pb.Member{NodeId: string(m.NodeID), Address: m.Gossip, State: string(m.State), GrpcAddress: m.GRPC, Zone: m.Zone}
	}
	return list
}

const removedCheckEvery = time.Second

// endWhenRemoved fails the broker once this node has been removed from both the cluster and raft.
// Until then, raft may need its vote. Raft does not notify a removed server, so the node asks its
// peers whenever its metadata marks it as gone or it knows no raft leader.
func (b *Broker) endWhenRemoved(ctx context.Context, group *member.Group) {
	for round := 0; wait.For(ctx, removedCheckEvery) == nil; round++ {
		gone := b.meta.State().Broker(string(b.identity.NodeID)).GetState() == pb.BrokerState_BROKER_STATE_GONE
		if leader, _ := b.meta.Leader(); leader != "" && !gone {
			continue
		}
		for _, m := range whomToAsk(round, b.identity.NodeID, group.Members(), b.meta.Servers()) {
			if answer := recall.Ask(ctx, b.conns, &b.identity, m); answer.GetRemoved() {
				err := stream.Errorf(stream.Stale, "broker", "node %s was removed from the cluster: to add it again, start it with an empty data directory", b.identity.NodeID)
				b.fail(err)
				return
			}
		}
	}
}

// whomToAsk returns at most one voter and one other member, which take turns by round. Only the raft leader knows of a removal,
// and this node's list of voters can be outdated. Without a raft leader all nodes ask, so none may ask all others at once.
func whomToAsk(round int, self stream.NodeID, members []member.Member, servers []raftfsm.Server) (asked []member.Member) {
	var voters, others []member.Member
	for _, m := range members {
		isVoter := slices.ContainsFunc(servers, func(s raftfsm.Server) bool { return s.Voter && s.NodeID == string(m.NodeID) })
		switch {
		case m.NodeID == self || m.State != member.Alive:
		case isVoter:
			voters = append(voters, m)
		default:
			others = append(others, m)
		}
	}
	for _, group := range [][]member.Member{voters, others} {
		if len(group) > 0 {
			asked = append(asked, group[round%len(group)])
		}
	}
	return asked
}

// endInForeignCluster fails the broker if --join leads only to nodes of a different cluster. In
// that case, either the data directory or --join is wrong.
func (b *Broker) endInForeignCluster(group *member.Group) {
	select {
	case <-group.SeedsTried():
	case <-b.stopped:
		return
	}
	if err := group.Foreign(); err != nil {
		err = fmt.Errorf("%s belongs to another cluster than the nodes in --join: %w", b.cfg.DataDir, err)
		b.fail(err)
	}
}
