//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/bench/report"
	"shardstream/test/harness/cluster"
)

const (
	emptyStreamShards = 1000
	liveShards        = 4
	repairTimeout     = 10 * time.Minute
)

var repairDimension = dimension{
	name: "repair", sizes: []int{2000, 20_000},
	caption: "Empty shards on three brokers, of which one is killed, so that a fourth gets its replicas. " +
		"Meanwhile, another stream takes 500 PutRecord calls a second.",
	measure: func(ctx context.Context, s *system, shards int) error {
		ctx, cancel := context.WithTimeout(ctx, repairTimeout)
		defer cancel()
		if err := s.startCluster(ctx, 3, smallJournal, "--replace-after=5s"); err != nil {
			return err
		}
		if err := s.createEmptyShards(ctx, shards); err != nil {
			return err
		}
		target := s.group.Add(cluster.Broker, "node-4")
		if err := cmp.Or(cluster.Up(ctx, target), wait.For(ctx, seconds(9))); err != nil { // the shard leaders settle
			return err
		}
		stopPuts := s.timePuts(ctx)
		alone := period{from: time.Now()}
		err := wait.For(ctx, seconds(6))
		alone.to = time.Now()
		repair, errRepair := s.repairOnto(ctx, target, shards+liveShards)
		puts := stopPuts()
		p99Alone, errAlone := alone.p99(puts)
		p99Repair, errPuts := repair.p99(puts)
		if err := cmp.Or(err, errRepair, errAlone, errPuts); err != nil {
			return err
		}
		s.note("empty replicas moved per second", float64(shards+liveShards)/repair.to.Sub(repair.from).Seconds())
		s.note("put p99 alone, ms", p99Alone)
		s.note("put p99 during the repair, ms", p99Repair)
		s.note("put p99 during the repair, relative", p99Repair/p99Alone)
		return nil
	},
}

func (s *system) createEmptyShards(ctx context.Context, shards int) error {
	if err := s.createStream(ctx, liveShards); err != nil {
		return err
	}
	err := s.inParallel(ctx, shards/emptyStreamShards, func(c caller, i int) error {
		return c.call(ctx, "CreateStream", object{"StreamName": fmt.Sprint("s", i), "ShardCount": emptyStreamShards}, nil)
	})
	if err != nil {
		return err
	}
	return awaitShards(ctx, s.group.Brokers[0], shards+liveShards, func(shard *pb.Shard) bool { return len(shard.InSync) == 3 })
}

// repairOnto kills a broker that does not lead Raft. It returns the period from the first new replica on the target
// until all are in sync.
func (s *system) repairOnto(ctx context.Context, target *cluster.Node, shards int) (repair period, err error) {
	status, err := s.group.Status(ctx)
	if err != nil {
		return repair, err
	}
	isFollower := func(n *cluster.Node) bool { return n.Name != status.Raft.Leader }
	s.group.Brokers[slices.IndexFunc(s.group.Brokers, isFollower)].End()
	err = awaitShards(ctx, target, shards, func(shard *pb.Shard) bool {
		r := metadata.ReplicaOn(shard, stream.NodeID(target.Name))
		if r != nil && repair.from.IsZero() {
			repair.from = time.Now()
		}
		return r != nil && slices.Contains(shard.InSync, r.Id)
	})
	repair.to = time.Now()
	return repair, err
}

// awaitShards watches a broker's metadata until isDone has been true for so many shards.
func awaitShards(ctx context.Context, broker *cluster.Node, shards int, isDone func(*pb.Shard) bool) error {
	conn, err := grpc.NewClient(broker.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	events, err := pb.NewClusterClient(conn).WatchMetadata(ctx, &pb.WatchMetadataRequest{FeatureLevel: metadata.FeatureLevel})
	if err != nil {
		return err
	}
	done := make(map[stream.ShardID]bool)
	for len(done) < shards {
		event, err := events.Recv()
		if err != nil {
			return fmt.Errorf("after %d of %d shards: %w", len(done), shards, err)
		}
		for _, shard := range event.Shards {
			if isDone(shard) {
				done[metadata.ShardID(shard)] = true
			}
		}
	}
	return nil
}

type timedPut struct {
	due  time.Time
	took time.Duration
	err  error
}

// timePuts calls PutRecord at a fixed rate until stop, which returns all calls.
func (s *system) timePuts(ctx context.Context) (stop func() []timedPut) {
	pacing, cancel := context.WithCancel(ctx)
	load, began := bench.Load{Connections: 4, Rate: 500}, time.Now()
	puts, data := make([][]timedPut, load.Connections), make([]byte, recordSize)
	var putting sync.WaitGroup
	for i := range puts {
		putting.Go(func() {
			c := s.dial()
			defer c.Close()
			for due := range load.Starts(pacing, began, i, 1) {
				err := c.call(ctx, "PutRecord", object{"StreamName": streamName, "PartitionKey": fmt.Sprint(len(puts[i])), "Data": data}, nil)
				puts[i] = append(puts[i], timedPut{due, time.Since(due), err})
			}
		})
	}
	return func() []timedPut {
		cancel()
		putting.Wait()
		return slices.Concat(puts...)
	}
}

type period struct{ from, to time.Time }

// p99 returns that percentile of the puts that were due in the period, in ms. It fails if any of them has failed.
func (p period) p99(puts []timedPut) (float64, error) {
	var ms []float64
	for _, put := range puts {
		if put.due.Before(p.from) || put.due.After(p.to) {
			continue
		}
		if put.err != nil {
			return 0, put.err
		}
		ms = append(ms, put.took.Seconds()*1000)
	}
	if len(ms) == 0 {
		return 0, fmt.Errorf("no put was due in %v", p.to.Sub(p.from))
	}
	return report.Quantile(ms, 0.99), nil
}
