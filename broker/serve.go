package broker

import (
	"context"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/broker/api/collectors"
	"shardstream/broker/control/controller"
	"shardstream/broker/control/sizelimit"
	"shardstream/broker/replication/gray"
	"shardstream/broker/storage/ballast"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// serve starts the background goroutines and marks the node ready.
func (b *Broker) serve(running context.Context) {
	b.running.Go(func() { b.load.Run(running, b.cfg.load) })
	trusted := running // ends if this node's metadata is wrong
	if b.group != nil {
		trusted = b.startPeerTasks(running)
	}
	if b.cfg.Registerer != nil {
		b.exportMetrics(running)
	}
	b.startStorageTasks(running)
	b.startLeaderTasks(trusted)
	if b.cfg.Lone && b.cfg.GRPCListener != nil {
		b.serveGRPC(b.cfg.GRPCListener)
	}
	b.opened = time.Now()
	close(b.ready)
}

// startPeerTasks starts what only a node with peers runs. The returned context also ends if the voters
// outvote this node's metadata (I26).
func (b *Broker) startPeerTasks(running context.Context) context.Context {
	trusted, distrust := context.WithCancel(running)
	b.running.Go(func() { b.comparer.Run(running, distrust) })
	b.running.Go(func() { b.session.Run(trusted) })
	if !b.cfg.KeepSlowBrokers {
		b.startSlowDetection(trusted)
	}
	b.running.Go(func() { b.recalls.Run(running, b.meta, b.fail) })
	return trusted
}

// exportMetrics registers the node's collectors, and starts to measure the lag of consumers.
func (b *Broker) exportMetrics(running context.Context) {
	lags := &b.cluster.lags
	lags.Leads = b.meta.IsLeader
	lags.Cluster = b.lagCluster()
	lags.Mirrors = mirrorcheck.Measure
	b.cfg.Registerer.MustRegister(
		collector{b},
		collectors.Channels{Node: b.identity.NodeID, State: b.meta.State, Clock: b.clock, Progress: b.data.Progress},
		collectors.Backups{State: b.meta.State, Clock: b.clock},
		b.queues, b.leases, b.host.Archive, lags, b.syncs.Histogram(), b.comparer.Gauge(),
	)
	b.running.Go(func() { lags.Run(running) })
}

// startStorageTasks starts the work on this node's disk, shards, queues and leases.
func (b *Broker) startStorageTasks(running context.Context) {
	b.diskLoad.OnRelief = b.syncs.ResetMedian
	b.running.Go(func() { b.watchdog.Run(running) })
	if !b.cfg.Ephemeral {
		b.running.Go(func() { ballast.Keep(running, b.cfg.DataDir, b.cfg.DiskReserve, b.logger) })
	}
	b.running.Go(func() { b.host.Run(running) })
	b.running.Go(func() { b.queues.Run(running) })
	b.running.Go(func() { b.leases.Run(running) })
}

// startLeaderTasks starts the work that decides for the cluster. It needs metadata that can be trusted.
func (b *Broker) startLeaderTasks(trusted context.Context) {
	b.running.Go(func() { b.sweepMappings(trusted) })
	b.running.Go(func() { b.replaced.Run(trusted) })
	limits := &sizelimit.Keeper{Control: b.control, Cluster: b.lagCluster(), Logger: b.logger}
	b.running.Go(func() { limits.Run(trusted) })
	controls := controller.Config{
		ReplaceAfter: b.cfg.ReplaceAfter, SpreadLeaders: b.cfg.SpreadLeaders, OnDemand: b.cfg.OnDemand,
		HighWater: b.cfg.HighWater, AutoBalance: !b.cfg.NoAutoBalance,
		Holds: b.host.Holds, Slow: b.host.Slow(), Logger: b.logger,
	}
	if b.session != nil {
		controls.Lag = b.session.Lag
	}
	b.running.Go(func() {
		b.controller.Lead(trusted, controls)
	})
}

// startSlowDetection starts to collect evidence of slow brokers, and to reach or adopt verdicts on them.
func (b *Broker) startSlowDetection(ctx context.Context) {
	detector, judge := b.host.Gray(), b.host.Slow()
	disk := gray.Disk{
		SyncTime: b.syncs.MedianWithin, Written: b.records.AppendedBytes,
		IsSaturated: b.diskLoad.IsSaturated, Probe: b.records.ProbeDisk,
	}
	b.running.Go(func() {
		detector.Run(ctx, gray.Config{
			Node: b.identity.NodeID, Network: b.probes.Brokers, Disk: disk,
			Sent: b.load.Sent, Lag: b.session.Lag, Verdicts: judge.Verdicts,
		})
	})
	b.running.Go(func() {
		var tally metadata.Tally
		leads := func() map[string]int {
			tally.Follow(b.meta.State())
			return tally.Leaders
		}
		judge.Run(ctx, gray.JudgeConfig{
			Node: b.control.Node, Evidence: detector.Evidence, Leads: leads, Logger: b.logger,
			Brokers: func() []*pb.Broker { return b.meta.State().Brokers() },
		})
	})
}

// finishUpgrade lets the cluster's level rise, unless an operator holds it. If only this node's start was missing, it
// returns after the rise, so that a script can use the new features as soon as the node is ready.
func (b *Broker) finishUpgrade(ctx, running context.Context) {
	if !b.cluster.finishesUpgrade {
		return
	}
	b.cluster.finisher.Try(ctx)
	b.running.Go(func() { b.cluster.finisher.Run(running) })
}

func (b *Broker) statusOf(ctx context.Context, node string) (*pb.NodeStatusResponse, error) {
	return b.requestStatus(ctx, node, new(pb.NodeStatusRequest))
}

func (b *Broker) requestStatus(ctx context.Context, node string, req *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	if node == b.control.Node {
		return b.cluster.NodeStatus(ctx, req)
	}
	conn, err := b.conns.To(ctx, node, b.grpcAddressOf(node))
	if err != nil {
		return nil, err
	}
	return pb.NewClusterClient(conn).NodeStatus(ctx, req)
}
