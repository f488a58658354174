package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"shardstream/broker/founding"
	"shardstream/broker/recall"
	"shardstream/internal/mtls"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// findPlace returns raft's configuration. On a node with peers, it first waits until the node's
// cluster is known, which can take a long time.
func (b *Broker) findPlace(ctx context.Context) (raftfsm.Config, error) {
	c := raftfsm.Config{
		Dir: b.raftDir(), NodeID: string(b.identity.NodeID), DiskID: b.identity.DiskID, Logger: b.cfg.Logger, OnFatal: b.fail,
		OnSync: b.syncs.ObserveRaft,
	}
	if b.cfg.Lone {
		c.Bootstrap, c.LoneVoter, c.Ephemeral = true, true, b.cfg.Ephemeral
		return c, nil
	}
	if err := b.contactPeers(ctx); err != nil {
		return c, err
	}
	c.DiskID = b.identity.DiskID
	place, err := b.founding.Find(ctx)
	if err != nil {
		return c, err
	}
	b.identity.ClusterID = place.ClusterID
	host, _, err := advertised(b.cfg)
	if err != nil {
		return c, err
	}
	c.Listener = b.cfg.TLS.Listener(b.cfg.RaftListener, mtls.Broker)
	c.Advertise, c.AddressOf, c.Dial = withPort(host, b.cfg.RaftListener), addressOf(b.group.Members), b.cfg.dial
	for _, f := range place.Bootstrap {
		c.Founders = append(c.Founders, raftfsm.Server{ID: raftfsm.ServerID(f.NodeId, f.DiskId), NodeID: f.NodeId, Addr: f.RaftAddress, Voter: true})
	}
	return c, nil
}

// contactPeers starts gossip and gRPC, and asks the peers whether this disk is an old copy. If the
// disk is old or its metadata is damaged, and other voters exist, the node continues as a new disk.
func (b *Broker) contactPeers(ctx context.Context) (err error) {
	registered, damage := loadIncarnation(b.cfg.DataDir)
	if damage != nil && !errors.Is(damage, stream.Corrupt) {
		return damage
	}
	resumes, err := raftfsm.HasState(b.raftDir())
	if err != nil {
		return fmt.Errorf("can't open the metadata: %w", err)
	}
	neverRegistered := registered == incarnationMark{} && damage == nil // the first start was interrupted
	switch {
	case damage != nil:
	case resumes:
		b.recovery.disk, damage = raftfsm.Verify(b.raftDir(), string(b.identity.NodeID))
		if damage != nil && !errors.Is(damage, stream.Corrupt) {
			return fmt.Errorf("can't open the metadata: %w", damage)
		}
		if newest := b.recovery.disk.Incarnation; newest < registered.Confirmed { // only raft/ was restored from an old copy
			registered = incarnationMark{Confirmed: newest}
		} else {
			b.recalls.CorrectVoters(nodesOf(b.recovery.disk.Voters))
		}
	case registered != incarnationMark{}:
		damage = stream.Errorf(stream.Corrupt, "broker.Open", "%s is empty, although this node has registered", b.raftDir())
	}
	if err := b.refuseRegisteredTwin(ctx); err != nil {
		return err
	}
	if b.group, b.founding, err = startGossip(b.cfg, b.conns, &b.identity, resumes); err != nil {
		return err
	}
	group := b.group
	if !b.identity.Successor {
		b.running.Go(func() { b.endInForeignCluster(group) })
	}
	b.recovery.recalls = b.recalls
	b.recovery.group.Store(group)
	gate := &promiseGate{}
	gate.Store(b.founding)
	b.controller.Founding, b.controller.Remembered = gate, b.recalls.Respond
	if damage != nil {
		b.recalls.SetDamaged(true)
	}
	b.serveGRPC(b.cfg.GRPCListener)
	// A restore leaves one voter. That node asks its peers, because an operator may have repeated the
	// restore of a cluster that already runs.
	restored := slices.Equal(b.recovery.disk.Voters, []string{raftfsm.ServerID(string(b.identity.NodeID), b.identity.DiskID)})
	switch {
	case damage != nil && !b.recalls.HasOtherVoters(string(b.identity.NodeID)):
		return fmt.Errorf("can't open the metadata, and no other node is known to have it: %w", damage)
	case damage != nil:
		b.logger.Error("the metadata on this disk is damaged; when a majority of the voters answers, the node joins as a new, empty disk, and gets all data again",
			"damage", damage)
	case !resumes || b.identity.ClusterID == "":
		return nil
	case neverRegistered && !b.recalls.HasOtherVoters(string(b.identity.NodeID)) && !restored:
		return nil // the peers can remember only a previous disk
	}
	copied, err := b.isOldCopy(ctx, registered, damage != nil)
	if err == nil && !neverRegistered {
		err = b.refuseMovedTwin(ctx)
	}
	if err != nil || !copied && damage == nil {
		return err
	}
	if err := b.startAnew(); err != nil {
		return fmt.Errorf("can't make this disk a new one: %w", err)
	}
	if err := b.group.Close(); err != nil {
		return err
	}
	if b.group, b.founding, err = startGossip(b.cfg, b.conns, &b.identity, false); err != nil {
		return err
	}
	gate.Store(b.founding)
	b.recovery.group.Store(b.group)
	b.recovery.oldCopy.Store(false)
	b.recalls.SetDamaged(false)
	return nil
}

// isOldCopy asks the peers whether they remember a newer state of this disk.
func (b *Broker) isOldCopy(ctx context.Context, registered incarnationMark, corrupt bool) (bool, error) {
	_, frame := b.records.Position()
	inquiry := recall.Inquiry{
		Disk: recall.Disk{
			Dir: b.cfg.DataDir, Identity: b.identity, Confirmed: registered.Confirmed, Attempted: registered.Attempted,
			Frame: frame, CorruptMetadata: corrupt,
		},
		Memory: b.recalls, Group: b.group, Conns: b.conns, Logger: b.logger,
		OnOldCopy: func() { b.recovery.oldCopy.Store(true) },
	}
	return inquiry.IsOldCopy(ctx)
}

// promiseGate passes requests to the current founding.Node, because contactPeers may
// replace it.
type promiseGate struct{ atomic.Pointer[founding.Node] }

func (g *promiseGate) Promise(ctx context.Context, req *pb.PromiseRequest) (*pb.PromiseResponse, error) {
	return g.Load().Promise(ctx, req)
}
