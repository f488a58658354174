package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"shardstream/broker/membership/link"
	"shardstream/broker/storage/datadir"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// initCluster creates the metadata of a new cluster. All founders try. The first succeeds, and the
// others find the cluster that it created.
func (b *Broker) initCluster(ctx context.Context) error {
	tokenKey := make([]byte, 32) // encrypts iterators and page tokens
	rand.Read(tokenKey)          // never fails
	for {
		state, changed := b.meta.Watch()
		if known := state.Cluster().GetId(); known != "" {
			if known != b.identity.ClusterID {
				return fmt.Errorf("the metadata belongs to cluster %s, but identity.json to cluster %s: these files do not belong together", known, b.identity.ClusterID)
			}
			if account := state.Cluster().GetAccountId(); b.cfg.Account != "" && b.cfg.Account != account {
				return fmt.Errorf("--account-id %s: the cluster was created with account %s, and that can't change. Remove the flag, or create a new cluster with the same --account-id on all nodes", b.cfg.Account, account)
			}
			if state.Cluster().GetOriginId() != "" && !b.identity.Successor { // this node has joined a successor
				b.identity.Successor = true
				return b.identity.Save(b.cfg.DataDir)
			}
			return nil
		}
		if b.cfg.Lone && len(b.records.Replicas()) > 0 {
			return fmt.Errorf("the metadata in raft/ is empty but the record log is not: restore raft/ from a backup of this directory")
		}
		result, err := b.control.Propose(ctx, &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{
			ClusterId: b.identity.ClusterID, TokenKey: tokenKey, AccountId: cmp.Or(b.cfg.Account, b.identity.Account, defaultAccount),
			Limits: &pb.Limits{Shards: defaultShardLimit, OnDemandStreams: defaultOnDemandLimit},
		}}})
		switch {
		case lacksLeader(ctx, b.logger, err):
			continue // if the command was applied, the metadata refuses the retry
		case err != nil:
			return fmt.Errorf("can't form the cluster: %w", err)
		case result.Error != pb.ErrorKind_ERROR_KIND_NONE && result.Error != pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS:
			return fmt.Errorf("can't form the cluster: %s", result.Detail)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("can't form the cluster: %w", ctx.Err())
		}
	}
}

// register registers this process in the metadata and returns its incarnation. Before that,
// the node must not lead or follow any shard.
func (b *Broker) register(ctx context.Context) (incarnation uint64, err error) {
	if err := b.raiseToMinLevel(ctx); err != nil {
		return 0, err
	}
	if err := b.outlastStartingSecond(ctx); err != nil {
		return 0, err
	}
	grpcAddress, raftAddress, gossipAddress := b.addresses()
	_, frame := b.records.Position()
	mark, err := registerBroker(ctx, b.control, b.logger, b.cfg, frame, &pb.Broker{
		NodeId: string(b.identity.NodeID), DiskId: b.identity.DiskID, Zone: b.cfg.Zone,
		GrpcAddress: grpcAddress, RaftAddress: raftAddress, GossipAddress: gossipAddress, HttpAddress: b.cfg.HTTPAddress,
		ShardLimits: b.cfg.ShardLimits,
	})
	switch {
	case err != nil:
	case mark.Hold.Level != 0:
		b.cluster.heldSinceMs = mark.Hold.SinceMs
		b.logger.Info("this node holds the upgrade until `shardstream cluster upgrade finish`", "metadata_level", mark.Hold.Level)
	case b.cfg.HoldUpgrade:
		b.logger.Info("--hold-upgrade has no effect until the next upgrade, because the upgrade to this release is finished")
	case !b.meta.State().AllHave(metadata.FeatureLevel):
		b.cluster.heldSinceMs, b.cluster.finishesUpgrade = b.clock.Wall(), true
	}
	return mark.Confirmed, err
}

// outlastStartingSecond keeps a lone node from using a second of its previous process again. If its disk was rolled back, a new
// record would otherwise get the very sequence number of a lost one. The elections of a cluster take long enough.
func (b *Broker) outlastStartingSecond(ctx context.Context) error {
	if !b.cfg.Lone || len(b.records.Replicas()) == 0 {
		return nil
	}
	nextSecond := time.UnixMilli(b.cluster.startedMs).Truncate(time.Second).Add(time.Second)
	return wait.For(ctx, min(time.Until(nextSecond), time.Second))
}

// registerBroker registers the broker whose journal ends at frame, and returns the saved mark.
// If an attempt gets no answer, it may still be applied later. So each attempt names the
// incarnation that it replaces. Only one attempt can then succeed, and none of them looks like the
// registration of an older disk.
//
// The mark in incarnation.json is saved twice: with the attempted incarnation before the proposal, and as confirmed after it.
func registerBroker(
	ctx context.Context, c *link.Control, logger *slog.Logger, cfg Config, frame uint64, broker *pb.Broker,
) (incarnationMark, error) {
	dir := cfg.DataDir
	mark, err := loadIncarnation(dir)
	if err != nil {
		return mark, err
	}
	for {
		state, err := c.Newest(ctx)
		if lacksLeader(ctx, logger, err) {
			continue
		}
		if err != nil {
			return mark, err
		}
		known := state.Broker(broker.NodeId).GetIncarnation()
		last := mark.lastIncarnation(known)
		var held hold
		if cfg.HoldUpgrade || mark.Hold.Level == state.HeldLevel() { // a forgotten flag must not prevent a rollback
			held = mark.Hold.next(state, c.Clock.Wall())
		}
		broker.FeatureLevel = state.HeldLevel() // only FinishUpgrade raises the level of an existing cluster
		if len(state.Brokers()) == 0 {
			broker.FeatureLevel = cmp.Or(held.Level, metadata.FeatureLevel)
		}
		mark = incarnationMark{Confirmed: last, Attempted: known + 1, Level: broker.FeatureLevel, Hold: held}
		if err := mark.save(dir); err != nil {
			return mark, err
		}
		result, err := c.Propose(ctx, &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			Broker: broker, LastIncarnation: last, JournalFrame: frame, ExpectedIncarnation: &known,
		}}})
		switch {
		case lacksLeader(ctx, logger, err):
			continue // the command may have been applied, or may be applied later
		case err != nil:
			return mark, err
		case result.Error == pb.ErrorKind(stream.Stale):
			continue // an earlier attempt was applied after the metadata was read
		case result.Error != pb.ErrorKind_ERROR_KIND_NONE:
			if broker.FeatureLevel < metadata.FeatureLevel {
				if now, err := c.Await(ctx, result.Index); err == nil && now.HeldLevel() != broker.FeatureLevel {
					continue // the level has risen since the metadata was read
				}
			}
			return mark, errors.New(result.Detail)
		}
		// Wait until this node's metadata has the registration, because until then the metadata
		// shows the replicas as the previous process left them. The registration must also be in
		// raft/ before the incarnation is confirmed: if raft/ lacks a confirmed incarnation, the
		// next start treats raft/ as an old copy.
		if _, err := c.Await(ctx, result.Index); err != nil {
			return mark, err
		}
		mark.Confirmed, mark.Attempted = result.Incarnation, result.Incarnation
		return mark, mark.save(dir)
	}
}

// lacksLeader reports whether a call failed because there is no raft leader, and logs a warning if
// so. The start then repeats the call.
func lacksLeader(ctx context.Context, logger *slog.Logger, err error) bool {
	noLeader := errors.Is(err, stream.Timeout) || errors.Is(err, stream.Unavailable) || errors.Is(err, stream.NotLeader)
	if ctx.Err() != nil || !noLeader {
		return false
	}
	logger.Warn("this broker can't start yet, because no raft leader responds; will retry", "error", err)
	return true
}

const incarnationFile = "incarnation.json"

// incarnationMark records the incarnations of this disk's last registrations. If the metadata has a
// different incarnation, the disk was emptied, replaced or restored from an old copy, and the
// metadata considers all its replicas lost (I8, I11). The node saves each attempt beforehand,
// because the process may crash after the registration.
type incarnationMark struct {
	Confirmed uint64 `json:"confirmed"` // incarnation of the last registration known to have succeeded
	Attempted uint64 `json:"attempted"` // incarnation that the newest registration gets if it succeeds
	// Level is the feature level of that registration. Releases before 2.0.0 drop the field.
	Level uint32 `json:"level,omitempty"`
	Hold  hold   `json:"hold,omitzero"`
}

// loadIncarnation reads the mark. It returns the zero mark if the disk was never registered.
func loadIncarnation(dir string) (m incarnationMark, err error) {
	path := filepath.Join(dir, incarnationFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return m, nil
	case err != nil:
		return m, fmt.Errorf("can't read the node's incarnation: %w", err)
	}
	if err := json.Unmarshal(text, &m); err != nil {
		return m, stream.Errorf(stream.Corrupt, "broker.Open", "%s is corrupt: %w; restore it from a backup of this directory", path, err)
	}
	return m, nil
}

func (m incarnationMark) save(dir string) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := datadir.WriteFile(filepath.Join(dir, incarnationFile), append(text, '\n')); err != nil {
		return fmt.Errorf("can't write the node's incarnation: %w", err)
	}
	return nil
}

// lastIncarnation returns the incarnation that this disk reports as its last, given the incarnation that the metadata knows. If
// the two are equal, the disk keeps its replicas. The metadata's incarnation counts if this disk has attempted it, because the
// process may have crashed before it could save the confirmation.
func (m incarnationMark) lastIncarnation(known uint64) uint64 {
	if known == m.Attempted {
		return known
	}
	return m.Confirmed
}
