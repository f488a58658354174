// Package pump calls the functions of event source mappings with their records, in competition with the
// other gateways. gateway/mappings/DESIGN.md explains why no record is skipped.
package pump

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"shardstream/gateway/mappings/function"
	"shardstream/gateway/operation"
	"shardstream/internal/membudget"
	"shardstream/internal/ownstore"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// These limit the bytes of all events and of one mapping's, and the reads of all mappings and of one (E7).
	maxEvents, maxOwnEvents = 256<<20 - maxShelved, 32 << 20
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
	Store    ownstore.Store
	Function func(name string) *function.Function // nil if this gateway lacks it
	// ChargeRead is operation.Service.ChargeMapping. If it is nil, there are no quotas.
	ChargeRead func(stream string, bytes int) (charged int, delay time.Duration)
	// PutRecord and PutObject store failure records. The bucket is one of the function's role.
	PutRecord func(ctx context.Context, stream, key string, data []byte) error
	PutObject func(ctx context.Context, function, bucket, key string, data []byte) error
}

type pump struct {
	Config
	assignee
	events  *membudget.Budget
	shelves shelves
	reads   chan struct{}
	slots   sync.Map // *slots, by the function's name
}

// Run works on mappings until ctx ends, and then frees its assignments.
func Run(ctx context.Context, cfg Config) {
	p := &pump{Config: cfg, events: membudget.New(maxEvents), reads: make(chan struct{}, maxReads)}
	p.compete(ctx)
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
