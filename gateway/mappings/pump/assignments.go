package pump

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file takes, renews and frees the assignments of a gateway.

const (
	beatEvery = 3 * time.Second
	// grace is how long a gateway that gives up an assignment waits for running calls and their checkpoints.
	grace = 5 * time.Second
	// farewell is how long after the grace a gateway that exits tries to post notices and free assignments.
	farewell = 2 * time.Second
	// maxRefusals keeps a beat small.
	maxRefusals = 100
)

// assignee is a pump's state for assignments.
type assignee struct {
	// calling ends a grace after the gateway was told to stop, and leaving a farewell later.
	calling, leaving context.Context

	roster      atomic.Pointer[roster] // the newest; set before the first worker starts
	posting     sync.Map               // the epochs of the notices that workers keep up
	refusals    sync.Map               // by the mapping's id
	unannounced atomic.Bool            // a call may outlast the gateway without a notice

	// Only Run's goroutine uses these fields.
	workers     map[string]*worker   // by the mapping's id
	yielded     map[string]time.Time // when the gateway left a mapping to the others
	bans        map[string]ban       // by targetOf
	running     sync.WaitGroup
	beatAt      time.Time // zero before the first beat
	steadySince time.Time // the beat has not lapsed since
	outageAt    time.Time // when the store last kept a beat waiting or failed it
}

type roster struct {
	assignments.Roster
	at time.Time
}

type refusal struct {
	reason string
	at     time.Time
}

// enabled is a mapping that should run.
type enabled struct {
	streamID uint64
	settings *pb.MappingSettings
	wanted   bool // this gateway has the function
}

// compete makes a round for each beat until ctx ends, and then waits for the workers.
func (p *pump) compete(ctx context.Context) {
	calling, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	leaving, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	p.calling, p.leaving = calling, leaving
	p.workers, p.yielded, p.bans = make(map[string]*worker), make(map[string]time.Time), make(map[string]ban)
	for failing := false; ctx.Err() == nil; {
		m := p.Metadata.Load()
		err := p.assign(ctx, m)
		if err != nil && !failing && ctx.Err() == nil {
			p.Log.Warn("can't renew the claims of event source mappings; trying again", "error", err)
		}
		failing = err != nil
		p.awaitChange(ctx, m)
	}
	defer time.AfterFunc(grace, abort).Stop()
	defer time.AfterFunc(grace+farewell, leave).Stop()
	var beating sync.WaitGroup
	beating.Go(func() {
		for wait.For(calling, time.Second) == nil {
			_ = assignments.Store(p.Store).Beat(calling, p.Name) // keeps the assignments, and withdraws the offer
		}
	})
	p.running.Wait()
	abort()
	beating.Wait()
	if !p.beatAt.IsZero() && !p.unannounced.Load() {
		ctx, cancel := context.WithTimeout(leaving, time.Second)
		defer cancel()
		_ = assignments.Store(p.Store).Leave(ctx, p.Name) // otherwise the beat lapses
	}
}

// assign renews this gateway's assignments, and starts a worker for each mapping that is free. Without
// mappings, it makes no call, and the assignments lapse.
func (p *pump) assign(ctx context.Context, m *metadata.View) error {
	maps.DeleteFunc(p.workers, func(_ string, w *worker) bool { return w.ended.Load() })
	maps.DeleteFunc(p.yielded, func(_ string, at time.Time) bool { return time.Since(at) > grace+beatEvery })
	all, needed := make(map[string]enabled), len(p.workers) > 0
	for v, mapping := range m.Mappings {
		if metadata.MappingRuns(v.Stream, mapping) {
			wanted := p.Function(mapping.Settings.Function) != nil
			all[mapping.Id], needed = enabled{v.Id, mapping.Settings, wanted}, needed || wanted
			if w := p.workers[mapping.Id]; w != nil && !wanted {
				w.stop() // another gateway may still have the function
			}
		}
	}
	if !needed {
		return nil
	}
	if err := p.beat(ctx, all); err != nil {
		return err
	}
	held := make(map[string]*string) // a worker that takes its assignment later is not in the answer
	for id, w := range p.workers {
		held[id] = w.epoch.Load()
	}
	r, err := assignments.Store(p.Store).Roster(ctx)
	if err != nil {
		return err
	}
	p.roster.Store(&roster{r, time.Now()})
	if time.Since(p.beatAt) > beatEvery {
		p.outageAt = time.Now()
	}
	finishing := finishingStreams(m, r)
	for id, e := range all {
		switch c, w := r.Assignments[id], p.workers[id]; {
		case held[id] != nil && *held[id] != c.Epoch: // an idle worker would not notice
			w.stop()
		case w != nil || !e.wanted:
		case c.Lapsed && time.Since(p.outageAt) < 2*beatEvery: // its owner could not beat either
		case finishing[e.streamID]: // the mapping may replace a deleted one, whose notice is not there yet
		case c.Owner == p.Name, c.Owner == "" && p.yielded[id].IsZero():
			p.startWorker(ctx, e.streamID, id, c.Epoch)
		}
	}
	p.spread(all, r)
	return p.tidy(ctx, all, r)
}

// finishingStreams returns the ids of the streams in which a gateway still holds the assignment of a deleted mapping.
func finishingStreams(m *metadata.View, r assignments.Roster) map[uint64]bool {
	streams := make(map[uint64]bool)
	for id, c := range r.Assignments {
		if v := m.Stream(c.Stream); v != nil && c.Owner != "" && metadata.MappingByID(v.Stream, id) == nil {
			streams[c.Stream] = true
		}
	}
	return streams
}

// tidy frees this gateway's assignments that have no worker, and deletes its notices that have none, and those that are outlived.
func (p *pump) tidy(ctx context.Context, all map[string]enabled, r assignments.Roster) (err error) {
	limited, cancel := context.WithTimeout(ctx, time.Second) // the next beat must not wait
	defer cancel()
	for id, c := range r.Assignments {
		if c.Owner == p.Name && p.workers[id] == nil {
			if _, failure := assignments.Store(p.Store).Take(limited, id, c.Epoch, ""); !errors.Is(failure, ownstore.ErrLost) {
				err = cmp.Or(err, failure)
			}
		}
	}
	for epoch, n := range r.Notices {
		if _, kept := p.posting.Load(epoch); (n.Gateway == p.Name && !kept || p.outlived(n, all, r)) && ctx.Err() == nil {
			err = cmp.Or(err, assignments.Store(p.Store).Post(limited, epoch, assignments.Notice{}))
		}
	}
	return err
}

// outlived reports whether a lower timeout has ended the wait for a notice. A later start with the old timeout must not wait again.
func (p *pump) outlived(n assignments.Notice, all map[string]enabled, r assignments.Roster) bool {
	if _, alive := r.Gateways[n.Gateway]; alive {
		return false
	}
	for id := range p.workers {
		if e, ok := all[id]; ok && n.Work == workOf(e.streamID, e.settings) {
			f := p.Function(e.settings.Function)
			return f != nil && n.Age >= f.Timeout
		}
	}
	return false
}

func (p *pump) beat(ctx context.Context, all map[string]enabled) error {
	began := time.Now()
	if began.Sub(p.beatAt) < beatEvery/2 {
		return nil
	}
	if began.Sub(p.beatAt) >= assignments.BeatLife {
		p.steadySince = began
	}
	o := p.offer(all)
	err := assignments.Store(p.Store).Offer(ctx, p.Name, o)
	if errors.Is(err, ownstore.ErrNoTable) { // a recovery has lost it
		if err = p.Store.Create(ctx); err == nil {
			err = assignments.Store(p.Store).Offer(ctx, p.Name, o)
		}
	}
	if err == nil {
		p.beatAt = began
	} else if !p.beatAt.IsZero() {
		p.outageAt = time.Now()
	}
	return err
}

// storeFor returns the store for a mapping's worker. The next beats publish what that store refuses for lack of room.
func (p *pump) storeFor(id string) ownstore.Store {
	return func(ctx context.Context, request *pb.LeaseRequest) (*pb.LeaseResponse, error) {
		r, err := p.Store(ctx, request)
		if f := r.GetFailure(); f.GetCode() == "ValidationException" {
			p.refusals.Store(id, refusal{f.Message, time.Now()})
		}
		return r, err
	}
}
