// Package pump calls the functions of event source mappings with their records, in competition with the
// other gateways.
//
// Each shard has a goroutine, which repeats a cycle. It scans records, and keeps a small entry for each. It divides the entries
// among lanes by partition key (Lambda's ParallelizationFactor), and the lanes invoke the function concurrently. Last, it
// checkpoints the first record that any lane has not finished. After a crash, the next gateway continues from that checkpoint,
// so it can repeat records, but skips none.
//
// These terms occur throughout:
//   - A worker runs one mapping while the gateway holds its assignment (see package assign). A job is the worker's run with one
//     version of the mapping's settings.
//   - A part is a user record within a KPL aggregate. The cursor is the position in a shard's checkpoint.
//   - A miss is a call that has not reached the function. It never counts as one of the batch's attempts.
//   - A slot is the permission to make one call of a function.
//   - A forwarder is a function that puts the records into another stream (function.Function.Forwards).
//   - A window is a tumbling window. Its state exists only in memory, so the cursor stays at the start of an open window.
//   - A successor is the goroutine, at any gateway, that continues a shard from its checkpoint.
package pump

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"shardstream/gateway/cluster/reader"
	"shardstream/gateway/cluster/tails"
	"shardstream/gateway/delivery/assign"
	"shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/membudget"
	"shardstream/internal/memplan"
	"shardstream/internal/ownstore"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// These limit the bytes of all events and of one mapping's, and the reads of all mappings and of one (E7).
	maxEvents, maxOwnEvents = memplan.MappingEvents, 32 << 20
	maxReads, maxOwnReads   = 64, 8
)

// Config connects a pump to its gateway.
type Config struct {
	Name     string // differs from that of each other process
	Log      *slog.Logger
	NowMs    func() int64
	Metadata assign.Metadata
	Store    ownstore.Store
	Function func(name string) *function.Function // nil if this gateway lacks it
	// NewTailReader is tails.Client.NewReader.
	NewTailReader func(tails.ReaderConfig) TailReader
	// Reader returns the reader of a mapping. account is the cluster's.
	Reader func(v *metadata.Stream, m *pb.Mapping, account string) reader.Reader
	// Redelivers reports whether an injected fault repeats a batch of the stream with this id. It may be nil.
	Redelivers func(stream uint64) bool
	// PutRecord and PutObject store failure records. The bucket is one of the function's role.
	PutRecord func(ctx context.Context, stream, key string, data []byte) error
	PutObject func(ctx context.Context, function, bucket, key string, data []byte) error
}

// pump is what all mappings of a gateway share.
type pump struct {
	cfg         *Config
	events      *membudget.Budget
	cacheBudget cacheBudget
	reads       *semaphore.Weighted
	slots       sync.Map // *slots, by the function's name
	posting     sync.Map // the epochs of the notices that workers keep up, as keys
}

// Run works on mappings until ctx ends, and then frees its assignments.
func Run(ctx context.Context, cfg Config) {
	p := &pump{cfg: &cfg, events: membudget.New(maxEvents), reads: semaphore.NewWeighted(maxReads)}
	assign.Run(ctx, assign.Config{
		Name:           cfg.Name,
		Kind:           assign.Kind{Key: "mapping", Singular: "an event source mapping", Plural: "event source mappings", Target: "the function"},
		Log:            cfg.Log,
		Metadata:       cfg.Metadata,
		Store:          cfg.Store,
		Tasks:          p.tasks,
		Changed:        mappingsChanged,
		NewWorker:      p.newWorker,
		BlockedStreams: finishingStreams,
		CleanUp:        p.deleteNotices,
	})
}

// tasks returns the mappings that should run. A gateway can run those whose function it knows.
func (p *pump) tasks(m *metadata.View) []assign.Task {
	var tasks []assign.Task
	for v, mapping := range m.Mappings {
		if !metadata.MappingRuns(v.Stream, mapping) || m.DeliveriesWait() {
			continue
		}
		f := p.cfg.Function(mapping.Settings.Function)
		tasks = append(tasks, assign.Task{
			ID:         mapping.Id,
			Name:       mapping.Id,
			Stream:     v.Id,
			CanRun:     f != nil,
			Capability: mapping.Settings.Function,
			Target:     targetOf(mapping.Settings),
			Pinned:     f != nil && f.Slots() == 1, // two gateways would call it at once
		})
	}
	return tasks
}

func targetOf(s *pb.MappingSettings) string { return s.Function + ":" + s.Qualifier }

// mappingsChanged reports whether a stream that has mappings has got other ones or new versions, or has stopped or resumed them.
func mappingsChanged(before, after *metadata.Stream) bool {
	if after == nil || len(after.Mappings) == 0 {
		return false
	}
	same := func(a, b *pb.Mapping) bool { return a.Id == b.Id && a.Version == b.Version }
	return before == nil || before.ConsumersStoppedMs != after.ConsumersStoppedMs || !slices.EqualFunc(before.Mappings, after.Mappings, same)
}
