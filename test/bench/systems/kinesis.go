package systems

import (
	"context"
	"errors"
	"strconv"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/zones"
)

const streamName = "compare"

// Kinesis is a deployment with the Kinesis API.
type Kinesis struct {
	ownServers
	streams    [][]*bench.Stream // the same streams through each gateway
	function   *function         // nil without Setup.Mapping
	skewedKeys bool
	producers  int // that are connected
}

// streamsIn returns the streams through the gateway of a zone, or through the only gateway.
func (k *Kinesis) streamsIn(zone zones.Zone) []*bench.Stream {
	return k.streams[int(zone)%len(k.streams)]
}

// Stream returns the first of the streams in a zone.
func (k *Kinesis) Stream(zone zones.Zone) *bench.Stream { return k.streamsIn(zone)[0] }

// open creates the streams unless they exist, and waits until the target knows them.
func (k *Kinesis) open(ctx context.Context, target *client.Target, count, shards int) error {
	var streams []*bench.Stream
	for i := range count {
		name := streamName
		if i > 0 {
			name += "-" + strconv.Itoa(i+1)
		}
		stream, err := bench.Open(ctx, bench.Config{Target: target, Name: name, Shards: shards, Keep: true})
		if err != nil {
			return err
		}
		k.onClose(func() { stream.Close(ctx) })
		streams = append(streams, stream)
	}
	k.streams = append(k.streams, streams)
	return nil
}

func (k *Kinesis) dial(target *client.Target) *client.Conn {
	conn := target.NewConn()
	k.onClose(conn.Close)
	return conn
}

// StoredBytes asks the brokers, because the segments lack the batches that are still only in the journal.
func (k *Kinesis) StoredBytes(ctx context.Context) (float64, error) {
	return k.group.AppendedBytes(ctx)
}

// Emulator is a program that serves the Kinesis API from memory.
type Emulator struct{ Program string }

// Settings implements System.
func (Emulator) Settings() string { return "" }

// Start implements System.
func (e Emulator) Start(ctx context.Context, s Setup) (Deployment, error) {
	own, err := s.newServers(ctx, e.Program)
	if err != nil {
		return nil, err
	}
	k := &Kinesis{ownServers: own}
	if err := k.startEmulator(ctx, s.Shards); err != nil {
		return nil, errors.Join(err, k.Close(ctx))
	}
	return k, nil
}

func (k *Kinesis) startEmulator(ctx context.Context, shards int) error {
	port := k.group.Ports(1)
	n := k.group.Add(cluster.Other, "emulator", "--port", strconv.Itoa(port))
	n.API = proctest.Loopback(port)
	if err := n.Launch(); err != nil {
		return err
	}
	target, err := client.NewTarget(n.Endpoint())
	if err != nil {
		return err
	}
	// kinesalite has no URL that reports readiness.
	return cluster.Poll(ctx, 100*time.Millisecond, func(ctx context.Context) error { return k.open(ctx, target, 1, shards) })
}
