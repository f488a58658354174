// Package pump calls the functions of event source mappings with their records, in competition with the
// other gateways. gateway/mappings/DESIGN.md explains why no record is skipped.
package pump

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/mappings/function"
	"shardstream/gateway/operation"
	"shardstream/gateway/transport"
	"shardstream/internal/checkpoints"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	beatEvery = 3 * time.Second
	// grace is how long a running call and its checkpoint may take after their mapping has to stop.
	grace = 5 * time.Second
	// These limit the bytes of all events and of one mapping's, and the reads of all mappings and of one (E7).
	maxEvents, maxOwnEvents = 256 << 20, 32 << 20
	maxReads, maxOwnReads   = 64, 8
)

// Config connects a pump to its gateway.
type Config struct {
	Name     string // differs from that of each other process
	Log      *slog.Logger
	NowMs    func() int64
	Metadata interface {
		Load() *metadata.View
		Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error)
	}
	Pages    operation.PageReader
	Store    checkpoints.Store
	Function func(name string) *function.Function // nil if this gateway lacks it
	// PutRecord and PutObject store failure records. The bucket is one of the function's role.
	PutRecord func(ctx context.Context, stream, key string, data []byte) error
	PutObject func(ctx context.Context, function, bucket, key string, data []byte) error
}

type pump struct {
	Config
	events *transport.Budget
	reads  chan struct{}
	slots  sync.Map // *slots, by the function's name

	// Only Run's goroutine uses these fields.
	workers map[string]*worker // by the mapping's id
	running sync.WaitGroup
	beatAt  time.Time // zero before the first beat
}

// Run works on mappings until ctx ends, and then frees its claims.
func Run(ctx context.Context, cfg Config) {
	p := &pump{Config: cfg, events: transport.NewBudget(maxEvents), reads: make(chan struct{}, maxReads), workers: make(map[string]*worker)}
	for failing := false; ctx.Err() == nil; {
		m := p.Metadata.Load()
		err := p.claim(ctx, m)
		if err != nil && !failing && ctx.Err() == nil {
			p.Log.Warn("can't renew the claims of event source mappings; trying again", "error", err)
		}
		failing = err != nil
		p.awaitChange(ctx, m)
	}
	p.running.Wait()
	if !p.beatAt.IsZero() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = p.Store.Leave(ctx, p.Name) // otherwise the beat lapses
	}
}

// claim renews this gateway's claims, and starts a worker for each mapping that is free. Without
// mappings, it makes no call.
func (p *pump) claim(ctx context.Context, m *metadata.View) error {
	wanted := make(map[string]uint64) // the ids of the streams
	for v, mapping := range m.Mappings {
		switch w := p.workers[mapping.Id]; {
		case !metadata.MappingRuns(v.Stream, mapping):
		case p.Function(mapping.Settings.Function) != nil:
			wanted[mapping.Id] = v.Id
		case w != nil:
			w.stop() // another gateway may still have the function
		}
	}
	for id, w := range p.workers {
		if w.ended.Load() {
			delete(p.workers, id)
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	if err := p.beat(ctx); err != nil {
		return err
	}
	held := make(map[string]*string) // a worker that takes its claim later is not in the answer
	for id, w := range p.workers {
		held[id] = w.epoch.Load()
	}
	claims, err := p.Store.Claims(ctx)
	if err != nil {
		return err
	}
	for id, streamID := range wanted {
		switch c, w := claims[id], p.workers[id]; {
		case held[id] != nil && *held[id] != c.Epoch: // an idle worker would not notice
			w.stop()
		case w == nil && (c.Owner == "" || c.Owner == p.Name):
			ctx, stop := context.WithCancel(ctx)
			w = &worker{pump: p, streamID: streamID, id: id, stop: stop}
			p.workers[id] = w
			p.running.Go(func() { w.run(ctx, c.Epoch) })
		}
	}
	return nil
}

func (p *pump) beat(ctx context.Context) error {
	began := time.Now()
	if began.Sub(p.beatAt) < beatEvery/2 {
		return nil
	}
	err := p.Store.Beat(ctx, p.Name)
	if errors.Is(err, checkpoints.ErrNoTable) { // a recovery has lost it
		if err = p.Store.Create(ctx); err == nil {
			err = p.Store.Beat(ctx, p.Name)
		}
	}
	if err == nil {
		p.beatAt = began
	}
	return err
}

// awaitChange waits until the next beat is due, or a mapping has changed since the view seen.
func (p *pump) awaitChange(ctx context.Context, seen *metadata.View) {
	ctx, cancel := context.WithTimeout(ctx, beatEvery)
	defer cancel()
	same := func(a, b *pb.Mapping) bool { return a.Id == b.Id && a.Version == b.Version }
	_, _ = p.Metadata.Await(ctx, func(m *metadata.View) bool {
		for before, after := range m.Changes(seen) {
			if after != nil && len(after.Mappings) > 0 && (before == nil || !slices.EqualFunc(before.Mappings, after.Mappings, same)) {
				return true
			}
		}
		seen = m
		return false
	})
}

// acquire adds a value to a channel. The caller must take one out again, unless acquire fails.
func acquire(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
