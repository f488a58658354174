package faults

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/wait"
	"shardstream/stream"
)

const (
	maxFaults   = 100
	maxEnded    = 1000 // a Set forgets the faults that ended first
	expireEvery = 100 * time.Millisecond
)

// Nodes is the gateway's access to the playground's brokers. It is zero outside the playground.
type Nodes struct {
	Names []string
	// Apply replaces the fault of Spec.Node. A Spec without a Kind ends the fault.
	Apply func(Spec) error
}

// Set holds a gateway's faults. A gateway that allows no faults has a nil Set, on which Add, Clear and Run do not work.
// While no fault is active, a query costs one atomic load, except for IsRecent.
type Set struct {
	nodes Nodes
	log   *slog.Logger
	index atomic.Pointer[index] // of active; nil if that is empty
	added chan struct{}         // wakes Run

	mu         sync.Mutex
	active     []*entry // oldest first
	ended      []*entry // in the order of their ends
	lastID     int
	lastActive map[string]time.Time // by stream; see IsRecent
}

// NewSet returns an empty set. The caller must call Run.
func NewSet(nodes Nodes, log *slog.Logger) *Set {
	return &Set{nodes: nodes, log: log, added: make(chan struct{}, 1), lastActive: make(map[string]time.Time)}
}

// Any reports whether a fault is active.
func (s *Set) Any() bool { return s != nil && s.index.Load() != nil }

func (s *Set) load() index {
	if s == nil {
		return index{}
	}
	if x := s.index.Load(); x != nil {
		return *x
	}
	return index{}
}

// OfStream returns a stream's faults.
func (s *Set) OfStream(name string) Active { return s.load().streams[name] }

// OfTable returns a lease table's faults.
func (s *Set) OfTable(name string) Active { return s.load().tables[name] }

// CountAtNodes counts a call for the fault of each node that the call depends on.
func (s *Set) CountAtNodes(dependsOn func(node string) bool) {
	for _, e := range s.load().nodes {
		if dependsOn(e.fault.Node) {
			e.calls.Add(1)
		}
	}
}

// IsRecent reports whether a stream has a fault, or had one within stream.RepeatWindow. A fault can make the attempts of a put
// send different batches, so a retry then needs a more thorough check for duplicates.
func (s *Set) IsRecent(name string) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.OfStream(name) != nil || time.Since(s.lastActive[name]) < stream.RepeatWindow
}

// Status shows what a gateway can break, and what it has broken.
type Status struct {
	Allowed bool     `json:"allowed"`
	AtMs    int64    `json:"atMs"`
	Nodes   []string `json:"nodes"`
	Faults  []Fault  `json:"faults"` // only the active ones
	Ended   []Fault  `json:"ended"`
}

// Status returns the current status.
func (s *Set) Status() Status {
	status := Status{Allowed: s != nil, AtMs: time.Now().UnixMilli(), Nodes: []string{}, Faults: []Fault{}, Ended: []Fault{}}
	if s == nil {
		return status
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	status.Nodes = append(status.Nodes, s.nodes.Names...)
	for _, e := range s.active {
		status.Faults = append(status.Faults, e.current())
	}
	for _, e := range s.ended {
		status.Ended = append(status.Ended, e.current())
	}
	return status
}

// Add injects a fault. The fault replaces the node's fault, or its target's fault of the same kind.
func (s *Set) Add(spec Spec) (Fault, error) {
	if err := spec.validate(s.nodes.Names); err != nil {
		return Fault{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	replaced := slices.IndexFunc(s.active, func(old *entry) bool { return spec.replaces(old.fault.Spec) })
	if replaced < 0 && len(s.active) >= maxFaults {
		return Fault{}, fmt.Errorf("%d faults are active: clear some first", maxFaults)
	}
	if err := s.applyToNode(spec); err != nil {
		return Fault{}, err
	}
	if replaced >= 0 {
		s.end(s.active[replaced])
	}
	s.lastID++
	f := Fault{ID: s.lastID, Spec: spec, Text: spec.String()}
	if d := spec.duration(); d > 0 {
		f.EndsMs = time.Now().Add(d).UnixMilli()
	}
	s.active = append(s.active, &entry{fault: f})
	s.publish()
	s.log.Warn("injected a fault", "id", f.ID, "fault", f.Text, "duration", spec.duration())
	wait.Wake(s.added)
	return f, nil
}

// Clear ends the faults that match, and returns them. A fault that it cannot end stays active.
func (s *Set) Clear(matches func(Fault) bool) (ended []Fault, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range slices.Clone(s.active) {
		if !matches(e.fault) {
			continue
		}
		if failed := s.applyToNode(Spec{Node: e.fault.Node}); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		s.end(e)
		ended = append(ended, e.current())
	}
	if len(ended) > 0 {
		s.publish()
	}
	return ended, err
}

// Run ends the faults that expire, until ctx ends. Without faults, it sleeps.
func (s *Set) Run(ctx context.Context) {
	for {
		var due <-chan time.Time
		if s.Any() {
			due = time.After(expireEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.added:
		case now := <-due:
			// After an error, the next round tries again.
			_, _ = s.Clear(func(f Fault) bool { return f.EndsMs != 0 && f.EndsMs <= now.UnixMilli() })
		}
	}
}

func (s *Set) applyToNode(spec Spec) error {
	if spec.Node == "" {
		return nil
	}
	return s.nodes.Apply(spec)
}

// end moves a fault from s.active to s.ended. The caller holds s.mu, and must publish the change.
func (s *Set) end(e *entry) {
	now := time.Now()
	maps.DeleteFunc(s.lastActive, func(_ string, at time.Time) bool { return now.Sub(at) >= stream.RepeatWindow })
	s.lastActive[e.fault.Stream] = now
	e.fault.EndedMs = now.UnixMilli()
	e.forget()
	s.active = slices.DeleteFunc(s.active, func(other *entry) bool { return other == e })
	s.ended = append(s.ended, e)
	s.ended = slices.Delete(s.ended, 0, max(0, len(s.ended)-maxEnded))
	s.log.Info("an injected fault has ended", "id", e.fault.ID, "fault", e.fault.Text, "calls", e.calls.Load())
}

// publish lets calls see s.active. The caller holds s.mu.
func (s *Set) publish() {
	if len(s.active) == 0 {
		s.index.Store(nil)
		return
	}
	s.index.Store(newIndex(s.active))
}
