// Package assign decides which gateway works on which task, which is an event source mapping or a mirror. Its loop
// renews a gateway's assignments, takes free ones, runs a worker for each, spreads them over the gateways, and frees
// them at exit. It knows nothing of the work itself. See DESIGN.md.
//
// An assignment is an item in the lease store that names a task's owner and an epoch. Each take sets a new epoch, and a
// worker's writes must name it, which fences the previous owner. A gateway renews all its assignments with one heartbeat, and
// they are free once that heartbeat has lapsed. The roster is all assignments and heartbeats, as one round of the loop has read
// them. A ban records that a gateway could not reach a task's target, so that the task does not move back to it.
package assign

import (
	"context"
	"log/slog"
	"time"

	"shardstream/internal/ownstore"
	"shardstream/internal/ownstore/assignments"
	"shardstream/metadata"
)

const (
	// HeartbeatEvery is the longest pause between two rounds of the loop.
	HeartbeatEvery = 3 * time.Second
	// Grace is how long a gateway that gives up an assignment waits for running calls and their checkpoints.
	Grace = 5 * time.Second
	// RotateAfter is how long a task's target may be unreachable before the task moves to a gateway that could not
	// reach it either.
	RotateAfter = 2 * time.Minute
)

// Metadata is a gateway's cached metadata.
type Metadata interface {
	Load() *metadata.View
	Await(ctx context.Context, ok func(*metadata.View) bool) (*metadata.View, error)
}

// Config connects a loop to one kind of task. The loop calls the functions from its own goroutine.
type Config struct {
	Name     string // of the heartbeat; differs from that of each other loop, also in the same process
	Kind     Kind
	Log      *slog.Logger
	Metadata Metadata
	Store    ownstore.Store

	// Tasks returns the tasks that should run in the cluster, including those that this gateway can't run.
	Tasks func(*metadata.View) []Task
	// Changed reports whether a change of a stream needs a round at once. Either stream may be nil.
	Changed func(before, after *metadata.Stream) bool
	// NewWorker returns the worker for an assignment that the loop is about to take. It must not block.
	NewWorker func(*Assignment) Worker
	// Interruptible means that a worker has nothing to finish, and may overlap with the next one. The loop then stops
	// a worker whose task is gone, and replaces a worker without waiting for it. Otherwise a worker must notice by
	// itself that its task is gone.
	Interruptible bool

	// Misses reports whether this gateway's last call to a target has failed to reach it. It may be nil. A user of this package
	// that sets it must keep probing such targets: a ban then lasts as long as Misses returns true, and no task moves to a
	// gateway with a ban.
	Misses func(target string) bool
	// BlockedStreams returns the ids of the streams in which no task may start yet. It may be nil.
	BlockedStreams func(*metadata.View, assignments.Roster) map[uint64]bool
	// CleanUp runs at the end of each round that has read the roster, with the tasks that have a worker. It may be nil.
	CleanUp func(ctx context.Context, view *metadata.View, roster assignments.Roster, running []Task) error
}

// Kind names a kind of task in the log.
type Kind struct {
	Key      string // of the attribute with the task's name
	Singular string // with its article
	Plural   string
	Target   string // what a task calls, with its article
}

// Task is a piece of work that one gateway does at a time.
type Task struct {
	ID   string // of the assignment
	Name string // for the log
	// Stream is stored with the assignment, for Config.BlockedStreams. It must be 0 unless the task is a mapping.
	Stream uint64

	// CanRun means that this gateway can run the task. Its heartbeat then offers the task's capability.
	CanRun bool
	// Capability is what another gateway must offer to get the task. The kinds of tasks must use different values.
	Capability string
	// Target names what the task calls. It matters only if a worker reports its target as unreachable.
	Target string
	// Pinned means that the task must not move for balance.
	Pinned bool
}

// Worker does a task under one assignment. The loop calls Run or TakeFailed at most once, from a goroutine that it
// starts and waits for. Either must call Release, Drop or Keep on the assignment.
type Worker interface {
	// Run works until ctx ends, or the worker has a reason to stop. If the task remains, a later round starts it again.
	Run(ctx context.Context)
	// TakeFailed replaces Run after an error of the lease store, which may have stored the assignment nevertheless.
	TakeFailed(err error)
	// State may be called at any time, from another goroutine.
	State() WorkerState
}

// WorkerState is what the loop needs to know to move or restart a task.
type WorkerState struct {
	Unreachable  time.Duration // for how long all calls have missed the task's target
	OldestCall   time.Duration // the age of the oldest running call that a successor would repeat
	NeedsRestart bool          // the task must start again with a new epoch
}

// Roster is an assignments.Roster with the time at which the loop has read it.
type Roster struct {
	assignments.Roster
	ReadAt time.Time
}
