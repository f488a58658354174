package assign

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
)

// This file takes, renews and frees the assignments of a gateway.

const (
	// leaveTimeout is how long after the grace period the workers of a gateway that exits may still write.
	leaveTimeout = 2 * time.Second
	// freeTimeout limits each attempt to free assignments. After a failure, a later round frees them, or the heartbeat lapses.
	freeTimeout = time.Second
	// spareLapsedFor is how long after an outage of the lease store the other gateways get to heartbeat again.
	spareLapsedFor = 2 * HeartbeatEvery
)

// loop is a gateway's state for the assignments of one kind of task.
type loop struct {
	cfg   Config
	store assignments.Store

	// After the gateway was told to stop, calling ends with the grace period, and leaving ends leaveTimeout later.
	calling, leaving context.Context

	roster    atomic.Pointer[Roster] // the newest; set before the first worker starts
	refusals  sync.Map               // refusal, by the task's id
	mustLapse atomic.Bool            // a worker has called Keep

	// Only Run's goroutine uses these fields.
	held        map[string]*Assignment // by the task's id
	bans        map[string]ban         // by target
	workers     sync.WaitGroup
	heartbeatAt time.Time // zero before the first heartbeat
	steadySince time.Time // the heartbeat has not lapsed since
	outageAt    time.Time // when the lease store last kept a heartbeat waiting or failed it
}

// Run competes for tasks until ctx ends. It then waits for its workers, and frees its assignments. An outage of the
// lease store stops no worker.
func Run(ctx context.Context, cfg Config) {
	calling, endCalling := context.WithCancel(context.WithoutCancel(ctx))
	defer endCalling()
	leaving, endLeaving := context.WithCancel(context.WithoutCancel(ctx))
	defer endLeaving()
	l := &loop{
		cfg:     cfg,
		store:   assignments.Store(cfg.Store),
		calling: calling,
		leaving: leaving,
		held:    make(map[string]*Assignment),
		bans:    make(map[string]ban),
	}
	l.compete(ctx)

	graceTimer := time.AfterFunc(Grace, endCalling)
	defer graceTimer.Stop()
	leaveTimer := time.AfterFunc(Grace+leaveTimeout, endLeaving)
	defer leaveTimer.Stop()
	var heartbeating sync.WaitGroup
	heartbeating.Go(func() {
		for wait.For(calling, time.Second) == nil {
			_ = l.store.Offer(calling, cfg.Name, assignments.Offer{FeatureLevel: metadata.FeatureLevel}) // keeps the assignments, and takes no more
		}
	})
	l.workers.Wait()
	endCalling()
	heartbeating.Wait()
	l.leave()
}

// compete makes rounds until ctx ends.
func (l *loop) compete(ctx context.Context) {
	logged := "" // the last error in the log, until a round succeeds
	for ctx.Err() == nil {
		view := l.cfg.Metadata.Load()
		err := l.round(ctx, view)
		if err == nil {
			logged = ""
		} else if err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			l.cfg.Log.Warn("cannot renew the assignments of "+l.cfg.Kind.Plural, "error", err)
		}
		l.awaitChange(ctx, view)
	}
}

// awaitChange waits until the next heartbeat is due, or a task has changed since the view seen.
func (l *loop) awaitChange(ctx context.Context, seen *metadata.View) {
	ctx, cancel := context.WithTimeout(ctx, HeartbeatEvery)
	defer cancel()
	_, _ = l.cfg.Metadata.Await(ctx, func(view *metadata.View) bool {
		for before, after := range view.Changes(seen) {
			if l.cfg.Changed(before, after) {
				return true
			}
		}
		seen = view
		return false
	})
}

// leave deletes the gateway's heartbeat, which frees all its assignments.
func (l *loop) leave() {
	if l.heartbeatAt.IsZero() || l.mustLapse.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(l.leaving, freeTimeout)
	defer cancel()
	_ = l.store.Leave(ctx, l.cfg.Name) // otherwise the heartbeat lapses
}

// round renews this gateway's assignments, starts a worker for each free task, and starts the moves. Without a task that
// this gateway can run and without a worker, it makes no call, and the heartbeat lapses.
func (l *loop) round(ctx context.Context, view *metadata.View) error {
	maps.DeleteFunc(l.held, func(_ string, a *Assignment) bool { return a.ended.Load() })
	tasks := make(map[string]Task)
	needsHeartbeat := len(l.held) > 0
	for _, t := range l.cfg.Tasks(view) {
		tasks[t.ID] = t
		needsHeartbeat = needsHeartbeat || t.CanRun
	}
	l.stopUnwanted(tasks)
	if !needsHeartbeat {
		return nil
	}
	if err := l.heartbeat(ctx, tasks); err != nil {
		return err
	}
	epochs := l.heldEpochs() // before the read, whose response can lack a later take
	roster, err := l.readRoster(ctx, view)
	if err != nil {
		return err
	}
	l.stopOutdated(tasks, epochs, roster)
	l.takeFree(ctx, view, tasks, roster)
	l.spread(tasks, roster)
	return l.cleanUp(ctx, view, tasks, roster)
}

// stopUnwanted stops the workers of the tasks that this gateway can no longer run. Another gateway may still run them.
func (l *loop) stopUnwanted(tasks map[string]Task) {
	for id, a := range l.held {
		t, exists := tasks[id]
		if (exists && !t.CanRun) || (!exists && l.cfg.Interruptible) {
			a.Stop()
		}
	}
}

// heartbeat renews all assignments of this gateway, unless it has just done that.
func (l *loop) heartbeat(ctx context.Context, tasks map[string]Task) error {
	began := time.Now()
	if began.Sub(l.heartbeatAt) < HeartbeatEvery/2 {
		return nil
	}
	if began.Sub(l.heartbeatAt) >= assignments.HeartbeatLife {
		l.steadySince = began
	}
	offer := l.offer(tasks)
	err := l.store.Offer(ctx, l.cfg.Name, offer)
	if errors.Is(err, ownstore.ErrNoTable) { // a recovery has lost it
		err = l.cfg.Store.Create(ctx)
		if err == nil {
			err = l.store.Offer(ctx, l.cfg.Name, offer)
		}
	}
	if err == nil {
		l.heartbeatAt = began
	} else if !l.heartbeatAt.IsZero() {
		l.outageAt = time.Now()
	}
	return err
}

// heldEpochs returns the epochs of the workers whose take has returned, by the task's id.
func (l *loop) heldEpochs() map[string]string {
	epochs := make(map[string]string)
	for id, a := range l.held {
		if epoch := a.Epoch(); epoch != "" {
			epochs[id] = epoch
		}
	}
	return epochs
}

// readRoster reads the roster, and publishes it to the workers.
func (l *loop) readRoster(ctx context.Context, view *metadata.View) (*Roster, error) {
	stored, err := l.store.Roster(ctx, metadata.LevelOf(view.Brokers))
	if err != nil {
		return nil, err
	}
	roster := &Roster{Roster: stored, ReadAt: time.Now()}
	l.roster.Store(roster)
	// The heartbeat or the read was slow, so the lease store may have delayed the other gateways' heartbeats too.
	if time.Since(l.heartbeatAt) > HeartbeatEvery {
		l.outageAt = time.Now()
	}
	return roster, nil
}

// stopOutdated stops the workers that need a restart, and those that have lost their assignment. An idle worker would
// not notice the loss.
func (l *loop) stopOutdated(tasks map[string]Task, epochs map[string]string, roster *Roster) {
	for id, epoch := range epochs {
		if _, exists := tasks[id]; !exists {
			continue
		}
		a := l.held[id]
		if epoch == roster.Assignments[id].Epoch && !a.worker.State().NeedsRestart {
			continue
		}
		if l.cfg.Interruptible && tasks[id].CanRun {
			a.ended.Store(true) // a release would compete with the next worker's take
			delete(l.held, id)
		}
		a.Stop()
	}
}

// takeFree starts a worker for each task that this gateway can run, if its assignment is free or names this gateway.
func (l *loop) takeFree(ctx context.Context, view *metadata.View, tasks map[string]Task, roster *Roster) {
	var blocked map[uint64]bool
	if l.cfg.BlockedStreams != nil {
		blocked = l.cfg.BlockedStreams(view, roster.Roster)
	}
	for id, t := range tasks {
		stored := roster.Assignments[id]
		switch {
		case l.held[id] != nil || !t.CanRun || blocked[t.Stream]:
		case stored.Lapsed && time.Since(l.outageAt) < spareLapsedFor: // its owner could not heartbeat either
		case stored.Owner == "", stored.Owner == l.cfg.Name: // the latter after a move, or after a take whose response was lost
			l.start(ctx, t, stored.Epoch)
		}
	}
}

// cleanUp frees this gateway's assignments that have no worker, and calls Config.CleanUp.
func (l *loop) cleanUp(ctx context.Context, view *metadata.View, tasks map[string]Task, roster *Roster) error {
	ctx, cancel := context.WithTimeout(ctx, freeTimeout) // the next heartbeat must not wait
	defer cancel()
	var firstErr error
	for id, stored := range roster.Assignments {
		if stored.Owner != l.cfg.Name || l.held[id] != nil {
			continue
		}
		_, err := l.store.Take(ctx, id, stored.Epoch, "")
		if !errors.Is(err, ownstore.ErrLost) {
			firstErr = cmp.Or(firstErr, err)
		}
	}
	if l.cfg.CleanUp == nil {
		return firstErr
	}
	var running []Task
	for id := range l.held {
		if t, exists := tasks[id]; exists {
			running = append(running, t)
		}
	}
	err := l.cfg.CleanUp(ctx, view, roster.Roster, running)
	return cmp.Or(firstErr, err)
}
