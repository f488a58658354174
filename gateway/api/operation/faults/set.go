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
	expireEvery = 100 * time.Millisecond
)

// Nodes is the gateway's access to the playground's brokers. It is zero outside the playground.
type Nodes struct {
	Names []string
	// Apply replaces the fault of Spec.Node. A Spec without a Kind ends the fault.
	Apply func(Spec) error
}

// Set holds a gateway's active faults. A gateway that allows no faults has a nil Set, on which only
// OfStream, IsRecent and Status work.
type Set struct {
	nodes Nodes
	log   *slog.Logger
	rates atomic.Pointer[map[string]Rates] // by stream; nil without faults
	added chan struct{}                    // wakes Run

	mu         sync.Mutex
	active     []Fault // oldest first
	lastID     int
	lastActive map[string]time.Time // by stream; see IsRecent
}

// NewSet returns an empty set. The caller must call Run.
func NewSet(nodes Nodes, log *slog.Logger) *Set {
	return &Set{nodes: nodes, log: log, added: make(chan struct{}, 1), lastActive: make(map[string]time.Time)}
}

// OfStream returns a stream's API faults. Without faults, it costs one atomic load.
func (s *Set) OfStream(name string) Rates {
	if s == nil {
		return nil
	}
	if all := s.rates.Load(); all != nil {
		return (*all)[name]
	}
	return nil
}

// IsRecent reports whether a stream has a fault, or had one during a put that leaders may still remember.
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
	Faults  []Fault  `json:"faults"`
}

// Status returns the current status.
func (s *Set) Status() Status {
	status := Status{Allowed: s != nil, AtMs: time.Now().UnixMilli(), Nodes: []string{}, Faults: []Fault{}}
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		status.Nodes, status.Faults = append(status.Nodes, s.nodes.Names...), append(status.Faults, s.active...)
	}
	return status
}

// Add injects a fault. The fault replaces the node's fault, or the stream's fault of the same kind.
func (s *Set) Add(spec Spec) (Fault, error) {
	if err := spec.validate(s.nodes.Names); err != nil {
		return Fault{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(s.active), func(old Fault) bool { return spec.replaces(old.Spec) })
	if len(others) >= maxFaults {
		return Fault{}, fmt.Errorf("%d faults are active: clear some first", maxFaults)
	}
	if err := s.applyToNode(spec); err != nil {
		return Fault{}, err
	}
	s.lastID++
	f := Fault{ID: s.lastID, Spec: spec, Text: spec.String()}
	if d := spec.duration(); d > 0 {
		f.EndsMs = time.Now().Add(d).UnixMilli()
	}
	s.publish(append(others, f))
	s.log.Warn("injected a fault", "id", f.ID, "fault", f.Text, "duration", spec.duration())
	wait.Wake(s.added)
	return f, nil
}

// Clear ends the faults that match, and returns them. A fault that it cannot end stays active.
func (s *Set) Clear(matches func(Fault) bool) (ended []Fault, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var kept []Fault
	for _, f := range s.active {
		if !matches(f) {
			kept = append(kept, f)
		} else if failed := s.applyToNode(Spec{Node: f.Node}); failed != nil {
			kept, err = append(kept, f), errors.Join(err, failed)
		} else {
			ended = append(ended, f)
			s.log.Info("an injected fault has ended", "id", f.ID, "fault", f.Text)
		}
	}
	s.publish(kept)
	return ended, err
}

// Run ends the faults that expire, until ctx ends. Without faults, it sleeps.
func (s *Set) Run(ctx context.Context) {
	for {
		var due <-chan time.Time
		if s.rates.Load() != nil {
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

// publish replaces the active faults. The caller holds s.mu.
func (s *Set) publish(active []Fault) {
	maps.DeleteFunc(s.lastActive, func(_ string, at time.Time) bool { return time.Since(at) >= stream.RepeatWindow })
	for _, f := range s.active {
		s.lastActive[f.Stream] = time.Now()
	}
	if s.active = active; len(active) == 0 {
		s.rates.Store(nil)
		return
	}
	all := make(map[string]Rates)
	for _, f := range active {
		if f.Stream == "" {
			continue
		}
		if all[f.Stream] == nil {
			all[f.Stream] = make(Rates)
		}
		all[f.Stream][f.Kind] = f.Rate
	}
	s.rates.Store(&all)
}
