// Package rounds plans and runs the rounds of all channels, in competition with the other gateways.
//
// A round delivers one range of offsets for each of some shards. A gateway proposes these ranges as a plan, and the first plan
// that the metadata commits never changes. An attempt reads the ranges, and passes their records to a sink, which writes to a
// bucket or a table. One command then advances the channel's cursors. After a failure, any gateway can repeat the same plan.
// Each record is still delivered once: the keys of objects depend only on the plan and are never overwritten, and a table's
// commit names its round, so a repeat finds what an earlier attempt has written.
//
// A gateway has one worker, with one runner for each channel. An attempt holds an assignment, which is a lease on the round in
// the metadata. It only avoids duplicate work: concurrent attempts are safe. A channel's freshness is the longest time that a
// record waits for a round.
package rounds

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/delivery/channels/fieldnames"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// metacache is the part of the gateway's metacache that a worker uses.
type metacache interface {
	Load() *metadata.View
	Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error)
	Propose(ctx context.Context, c *pb.Command) (*pb.CommandResult, error)
}

// worker delivers for one gateway.
type worker struct {
	Name         string // differs from that of each other process
	Region       string // for the ARNs in dead letters
	Timeout      time.Duration
	Log          *slog.Logger
	Metadata     metacache
	NowMs        func() int64
	Broker       func(m *metadata.View, node string) (pb.DataClient, error)
	Decrypt      func(context.Context, *metadata.View, *metadata.Stream, stream.Batch) (stream.Batch, error) // of the names of unknown fields
	Encrypt      fieldnames.Cipher
	Destinations func() *deliveryroles.Set
	Reader       func(*metadata.Stream, *pb.Channel) reader.Reader

	slots      slots
	idlePoller idlePoller
	channels   atomic.Int32 // how many channels the worker follows
}

// Run delivers until ctx ends, and then releases its assignments.
func Run(ctx context.Context, s *operation.Service, destinations func() *deliveryroles.Set) {
	w := &worker{
		Name: s.Config.Name + "/" + rand.Text()[:8], Region: cmp.Or(s.Config.SigningRegion, "us-east-1"), Timeout: s.Config.RequestTimeout,
		Log: s.Log, Metadata: s.Metacache, NowMs: s.Clock.NowMs, Broker: s.Leaders.Broker,
		Destinations: destinations, slots: newSlots(s.Config.DeliverJobs),
		Decrypt: s.Keys.Decrypt, Encrypt: s.Keys.Encrypt,
		Reader: func(v *metadata.Stream, c *pb.Channel) reader.Reader {
			channel := permission.Stream(v.Name)
			channel.Channel = c.Id
			return s.DeliveryReader(operation.Delivery{Label: "channel/" + c.Name, Resource: channel, Role: c.Settings.GetRoleArn, NoQuota: true})
		},
	}
	w.run(ctx)
}

// run keeps one goroutine for each channel that needs a gateway.
func (w *worker) run(ctx context.Context) {
	var runners sync.WaitGroup
	defer runners.Wait()
	runners.Go(func() { w.runIdlePoller(ctx) })
	type key struct {
		stream  uint64
		channel string
	}
	stops := make(map[key]context.CancelFunc)
	for seen := new(metadata.View); ; {
		m, err := w.Metadata.Await(ctx, func(now *metadata.View) bool { return now != seen })
		if err != nil {
			return
		}
		for before, after := range m.Changes(seen) {
			needed := followed(after)
			for _, id := range followed(before) {
				if k := (key{before.Id, id}); !slices.Contains(needed, id) {
					stops[k]()
					delete(stops, k)
				}
			}
			for _, id := range needed {
				if k := (key{after.Id, id}); stops[k] == nil {
					ctx, stop := context.WithCancel(ctx)
					stops[k] = stop
					runners.Go(func() { (&runner{worker: w, streamID: k.stream, id: k.channel}).run(ctx) })
				}
			}
		}
		seen = m
		w.channels.Store(int32(len(stops)))
	}
}

// followed returns the ids of a stream's channels that need a gateway. A standby needs one only for its first check. v may be nil.
func followed(v *metadata.Stream) (ids []string) {
	if v == nil {
		return nil
	}
	for _, c := range v.Channels {
		if metadata.ChannelRuns(v.Stream, c) || c.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING {
			ids = append(ids, c.Id)
		}
	}
	return ids
}
