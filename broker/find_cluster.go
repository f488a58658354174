package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"shardstream/broker/control/recall"
	"shardstream/broker/membership/advertise"
	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	"shardstream/raftfsm"
	"shardstream/stream"
)

// findCluster returns raft's configuration. On a node with peers, it first waits until the node's
// cluster is known, which can take a long time.
func (b *Broker) findCluster(ctx context.Context) (raftfsm.Config, error) {
	c := raftfsm.Config{
		Dir: b.raftDir(), NodeID: string(b.identity.NodeID), DiskID: b.identity.DiskID, Logger: b.cfg.Logger, OnFatal: b.fail,
		OnSync: b.syncs.ObserveRaft, SyncTolerance: b.diskLoad.Tolerance, Replace: b.dir.Replace,
	}
	if b.cfg.Lone {
		c.Bootstrap, c.LoneVoter = true, true
		c.Ephemeral = b.cfg.Ephemeral
		return c, nil
	}
	if err := b.contactPeers(ctx); err != nil {
		return c, err
	}
	c.DiskID = b.identity.DiskID // contactPeers may have renewed it
	place, err := b.founding.Find(ctx)
	if err != nil {
		return c, err
	}
	b.identity.ClusterID = place.ClusterID
	c.Listener = b.cfg.TLS.Listener(b.cfg.RaftListener, mtls.Broker)
	c.Advertise = b.group.Self().Raft
	c.AddressOf = addressOf(b.group.Members)
	c.Dial = b.cfg.dial
	for _, f := range place.Bootstrap {
		id := raftfsm.ServerID(f.NodeId, f.DiskId)
		c.Founders = append(c.Founders, raftfsm.Server{ID: id, NodeID: f.NodeId, Addr: f.RaftAddress, Voter: true})
	}
	return c, nil
}

// contactPeers starts gossip and gRPC, and asks the peers whether this disk is an old copy. If the
// disk is old or its metadata is damaged, and other voters exist, the node continues as a new disk.
func (b *Broker) contactPeers(ctx context.Context) error {
	local, err := b.inspectLocalMetadata()
	if err != nil {
		return err
	}
	self, err := advertise.Choose(ctx, advertise.Config{
		Host: b.cfg.Advertise, GRPCBind: b.cfg.GRPCListener.Addr().String(), GossipBind: b.cfg.GossipBind,
		Seeds: b.cfg.Join, Registered: b.recovery.disk.GRPCAddress, Logger: b.logger,
	})
	if err != nil {
		return err
	}
	if err := b.refuseRegisteredDuplicate(ctx, self.Host); err != nil {
		return err
	}
	if err := b.joinGossip(self, local.hasRaft); err != nil {
		return err
	}
	b.serveWhileStarting(local)
	renew, err := b.mustRenewDisk(ctx, local)
	if err != nil || !renew {
		return err
	}
	return b.rejoinAsNewDisk(self)
}

// localMetadata is what a start finds in raft/ and incarnation.json.
type localMetadata struct {
	registered      incarnationMark // the last registration that both know
	hasRaft         bool
	neverRegistered bool  // this is the first start, or that start was interrupted
	corruption      error // nil if both are intact
}

// inspectLocalMetadata reads and verifies raft/ and incarnation.json. It returns corruption in local.corruption, and not as an
// error, because the node may still continue as a new disk.
//
// If raft/ lacks the last registration that incarnation.json confirms, raft/ is an old copy. The result then has raft/'s older
// incarnation, so that the peers recognise the disk as old, and raft/'s list of voters is not used.
func (b *Broker) inspectLocalMetadata() (local localMetadata, err error) {
	local.registered, local.corruption = loadIncarnation(b.cfg.DataDir)
	if local.corruption != nil && !errors.Is(local.corruption, stream.Corrupt) {
		return local, local.corruption
	}
	if local.hasRaft, err = raftfsm.HasState(b.raftDir()); err != nil {
		return local, fmt.Errorf("can't open the metadata: %w", err)
	}
	if local.corruption != nil {
		return local, nil
	}
	local.neverRegistered = local.registered == incarnationMark{}
	if !local.hasRaft {
		if !local.neverRegistered {
			local.corruption = stream.Errorf(stream.Corrupt, "broker.Open", "%s is empty, although this node has registered", b.raftDir())
		}
		return local, nil
	}
	b.recovery.disk, local.corruption = raftfsm.Verify(b.raftDir(), string(b.identity.NodeID))
	if local.corruption != nil && !errors.Is(local.corruption, stream.Corrupt) {
		return local, fmt.Errorf("can't open the metadata: %w", local.corruption)
	}
	if newest := b.recovery.disk.Incarnation; newest < local.registered.Confirmed { // only raft/ was restored from an old copy
		local.registered = incarnationMark{Confirmed: newest}
	} else {
		b.recalls.CorrectVoters(nodesOf(b.recovery.disk.Voters))
	}
	return local, nil
}

// joinGossip starts gossip under the disk's current id, and points the gRPC services at it.
func (b *Broker) joinGossip(self advertise.Address, hasRaft bool) (err error) {
	if b.group, b.founding, err = startGossip(b.cfg, self, b.conns, &b.identity, hasRaft); err != nil {
		return err
	}
	b.controller.Founding.Store(b.founding)
	b.recovery.group.Store(b.group)
	return nil
}

// serveWhileStarting starts gRPC for the calls in servedWhileStarting, and watches for seeds of another cluster.
func (b *Broker) serveWhileStarting(local localMetadata) {
	if !b.identity.Successor {
		group := b.group // rejoinAsNewDisk replaces b.group
		b.running.Go(func() { b.endInForeignCluster(group) })
	}
	b.recovery.recalls = b.recalls
	b.controller.Remembered = b.recalls.Respond
	if local.corruption != nil {
		b.recalls.SetCorrupt(true)
	}
	b.serveGRPC(b.cfg.GRPCListener)
}

// mustRenewDisk reports whether the node must continue as a new disk, because its metadata is corrupt or the disk is an old copy.
// It fails if the metadata is corrupt and no other voter is known to have it, or if a duplicate of this node runs.
//
// Only the peers can tell that a disk is an old copy, because they remember its later state. A node with intact metadata does not
// ask them if it has no Raft state or no cluster yet. Nor does it ask if it has never registered and knows no other voter, unless
// it comes from a restore.
func (b *Broker) mustRenewDisk(ctx context.Context, local localMetadata) (bool, error) {
	self := string(b.identity.NodeID)
	corrupt, hasOtherVoters := local.corruption != nil, b.recalls.HasOtherVoters(self)
	// A restore leaves one voter. That node asks its peers, because an operator may have repeated the
	// restore of a cluster that already runs.
	restored := slices.Equal(b.recovery.disk.Voters, []string{raftfsm.ServerID(self, b.identity.DiskID)})
	switch {
	case corrupt && !hasOtherVoters:
		return false, fmt.Errorf("can't open the metadata, and no other node is known to have it: %w", local.corruption)
	case corrupt:
		b.logger.Error("the metadata on this disk is corrupt; when a quorum of the voters responds, the node joins as a new, empty disk, and gets all data again",
			"damage", local.corruption)
	case !local.hasRaft || b.identity.ClusterID == "":
		return false, nil
	case local.neverRegistered && !hasOtherVoters && !restored:
		return false, nil // the peers can remember only a previous disk
	}
	if !hasOtherVoters {
		dns.System.Await(ctx, b.cfg.Join...) // such a node waits only briefly for its seeds
	}
	copied, err := b.isOldCopy(ctx, local.registered, corrupt)
	if err != nil {
		return false, err
	}
	if !local.neverRegistered {
		if err := b.refuseMovedDuplicate(ctx); err != nil {
			return false, err
		}
	}
	return copied || corrupt, nil
}

// rejoinAsNewDisk gives the disk a new id, and starts gossip again under that id.
func (b *Broker) rejoinAsNewDisk(self advertise.Address) error {
	if err := b.startAnew(); err != nil {
		return fmt.Errorf("can't make this disk a new one: %w", err)
	}
	if err := b.group.Close(); err != nil {
		return err
	}
	if err := b.joinGossip(self, false); err != nil {
		return err
	}
	b.recovery.oldCopy.Store(false)
	b.recalls.SetCorrupt(false)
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
