package model

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
	"shardstream/test/harness/verdict"
)

// world is one run: the product's processes, the model of what they must have, and the draw.
type world struct {
	*modelSite // production
	t          *testing.T
	seed       uint64
	rand       *rand.Rand // new for each step, so that the choices of one step do not shift those of the next

	watcher *verdict.Watcher

	operations  []*operation
	guarantees  []guarantee
	endings     []func()
	detachers   []func(*stream) // each deletes a stream's consumer of one kind, if there is one
	entrySavers []func(name string) (putBack func())
	savers      []func() (putBack func())

	steps    []string    // what each step did
	began    []time.Time // by step: a time after the records of earlier steps, and before those of this step
	checking string      // the promise or the operation that a failure concerns
	names    int

	streams  table[stream]
	replaced table[replacedStream] // deleted by a failback, and not purged
	queues   table[queue]          // by stream
	apps     table[application]    // by stream
	// upstream has the sources of mirrors. It starts with the first one, and never goes back in time.
	upstream *modelSite
	met      meetings
	// returns counts the restores, recoveries and starts from old copies, and rollbacks only the last kind.
	returns, rollbacks int
	// giveUps counts how often the operator has given up lost chunks.
	giveUps int
	// trimmedRecords counts the records that production has trimmed.
	trimmedRecords int
	// sourceChanges counts the trims and the ballast at sources, after which the model can't say what a second copy would keep.
	sourceChanges int
	// arrivals has the ApproximateArrivalTimestamp of each record that a reader has seen.
	arrivals map[history.Read]time.Time
	// lost has the records whose chunks are missing from the archive, by stream.
	lost map[string][]record
	// straggler is a broker that still uses the previous copy of the archive, or nil.
	straggler *node
}

type operation struct {
	name   string
	weight float64
	can    func() bool
	run    func()
	runs   int
	took   time.Duration // with the checks after it
}

type guarantee struct {
	name  string
	check func()
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, seed: seed, checking: "start", lost: map[string][]record{}, met: meetings{}, arrivals: map[history.Read]time.Time{}}
	w.rand = w.source("setup")
	w.streams, w.replaced = newTable[stream](w), newTable[replacedStream](w)
	w.modelSite = newSite(w, "production", seed%2 == 1)
	w.watcher = w.watch()
	t.Cleanup(w.report)
	for _, add := range features {
		add(w)
	}
	return w
}

// source returns random numbers that depend only on the seed and the purpose.
func (w *world) source(purpose ...any) *rand.Rand {
	return rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Appendln(nil, w.seed, purpose))))
}

// offer adds an operation that can be drawn whenever can returns true. Each seed makes some operations
// rare and others frequent, so that it reaches states that need the same few operations many times.
func (w *world) offer(name string, weight float64, can func() bool, run func()) {
	taste := []float64{0.2, 1, 1, 3}[w.source("taste", name).IntN(4)]
	w.operations = append(w.operations, &operation{name: name, weight: weight * taste, can: can, run: run})
}

// offerOn adds an operation on a random stream that fits and is not deleted.
func (w *world) offerOn(name string, weight float64, fits func(*stream) bool, run func(*stream)) {
	w.offer(name, weight, func() bool { return slices.ContainsFunc(w.live(), fits) }, func() {
		s := pick(w, slices.DeleteFunc(w.live(), func(s *stream) bool { return !fits(s) }))
		w.note("%s", s.name)
		run(s)
	})
}

// offerDetach adds an operation that deletes a stream's consumer, and makes it a part of detach.
func (w *world) offerDetach(name string, has func(*stream) bool, remove func(*stream)) {
	w.offerOn(name, 0.3, has, remove)
	w.detachers = append(w.detachers, func(s *stream) {
		if has(s) {
			remove(s)
		}
	})
}

// guarantee adds a check that runs after each step.
func (w *world) guarantee(name string, check func()) {
	w.guarantees = append(w.guarantees, guarantee{name, check})
}

// atEnd adds work that follows the last step, such as a wait for all deliveries.
func (w *world) atEnd(f func()) { w.endings = append(w.endings, f) }

func (w *world) play(steps int) {
	w.start()
	quiet := time.Now()
	for step := range steps {
		op := w.draw(step)
		now := time.Now()
		w.began = append(w.began, quiet.Add(now.Sub(quiet)/2))
		w.begin(op.name)
		op.runs++
		op.run()
		quiet = time.Now()
		w.check()
		op.took += time.Since(now)
		if os.Getenv("SHARDSTREAM_SEED") != "" {
			w.t.Logf("%4d  %s", step, w.steps[step])
		}
	}
	const finish = "finish all work"
	w.begin(finish)
	for _, f := range w.endings {
		w.checking = finish
		f()
		w.check() // after a repair, only a read shows the outcome of the puts that have failed meanwhile
	}
}

// draw chooses by weight among the possible operations. Each one rolls its own number, so a new
// operation leaves a seed's steps as they are until it wins.
func (w *world) draw(step int) (winner *operation) {
	if script := slices.DeleteFunc(slices.Clone(scripts[w.seed]), omitted); step < len(script) {
		return w.operations[slices.IndexFunc(w.operations, func(op *operation) bool { return op.name == script[step] })]
	}
	var best float64
	for _, op := range w.operations {
		if roll := w.source("draw", step, op.name).ExpFloat64() / op.weight; op.can() && !omitted(op.name) && (winner == nil || roll < best) {
			winner, best = op, roll
		}
	}
	return winner
}

func (w *world) begin(name string) {
	w.steps, w.checking = append(w.steps, name), name
	w.rand = w.source("step", w.step())
}

func (w *world) step() int { return len(w.steps) - 1 }

// isDuring reports whether a time is that of the records of a step.
func (w *world) isDuring(step int, t time.Time) bool {
	return t.UnixMilli() >= w.began[step].UnixMilli() && (step+1 == len(w.began) || t.Before(w.began[step+1]))
}

// note adds a detail to the description of this step.
func (w *world) note(format string, args ...any) {
	w.steps[w.step()] += "; " + fmt.Sprintf(format, args...)
}

func (w *world) check() {
	w.checking = "the cluster serves again"
	w.settle()
	for _, p := range w.guarantees {
		if w.checking = p.name; !omitted(p.name) {
			p.check()
		}
	}
}

// omitted reports whether an operation or a promise matches the expression in SHARDSTREAM_WITHOUT.
func omitted(name string) bool {
	without := os.Getenv("SHARDSTREAM_WITHOUT")
	return without != "" && regexp.MustCompile(without).MatchString(name)
}

// failf ends the run.
func (w *world) failf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d, step %d, %s: %s", w.seed, w.step(), w.checking, shorten(fmt.Sprintf(format, args...)))
}

var paddingAndBallast = regexp.MustCompile(padding + `[\w-]*`)

// shorten removes the padding and the ballast from the values in a text.
func shorten(text string) string { return paddingAndBallast.ReplaceAllString(text, "") }

// expectAccepted fails the test if a valid request was refused. The run continues, so that the refusal can't mask a loss of records.
func (w *world) expectAccepted(err error) {
	if w.t.Helper(); err != nil {
		w.note("refused")
		w.t.Errorf("seed %d, step %d, %s: a valid request is refused: %v", w.seed, w.step(), w.checking, err)
	}
}

func (w *world) must(err error) {
	if w.t.Helper(); err != nil {
		w.failf("%v", err)
	}
}

// await calls try until it returns nil. SHARDSTREAM_PATIENCE limits that, in seconds.
func (w *world) await(try func() error) {
	w.t.Helper()
	patience := proctest.Patience(w.t)
	deadline := time.Now().Add(patience)
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		began := time.Now()
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			w.failf("after %v: %v", patience, err)
		}
		time.Sleep(proctest.Rest(pause, began))
	}
}

// report prints the steps of a run that has failed.
func (w *world) report() {
	if !w.t.Failed() {
		return
	}
	if _, wrong := w.watcher.Outages(); wrong != nil {
		w.t.Log("wrong verdicts:", wrong)
	}
	var b strings.Builder
	for i, step := range w.steps {
		fmt.Fprintf(&b, "\n%4d  %s", i, step)
	}
	w.t.Logf("the steps of seed %d:%s", w.seed, &b)
	w.t.Logf("to repeat: SHARDSTREAM_SEED=%d SHARDSTREAM_STEPS=%d go test -count=1 ./test/faults/model -run TestModel", w.seed, len(w.began))
}

// newName returns a name that this run has not used.
func (w *world) newName(kind string) string {
	w.names++
	return fmt.Sprint(kind, "-", w.names)
}

// chance returns true once in n times.
func (w *world) chance(n int) bool { return w.rand.IntN(n) == 0 }

func pick[T any](w *world, from []T) T { return from[w.rand.IntN(len(from))] }

func always() bool { return true }

// table holds, by name, things that the cluster stores. They go back in time with the cluster.
// A snapshot copies each T, but shares its slices and maps. So replace those, and never change them.
type table[T any] map[string]*T

func newTable[T any](w *world) table[T] {
	t := table[T]{}
	w.savers = append(w.savers, func() func() {
		saved := t.copyTo(table[T]{})
		return func() { saved.copyTo(t) }
	})
	w.entrySavers = append(w.entrySavers, t.saveEntry)
	return t
}

// saveEntry returns a function that takes one entry back to the present.
func (t table[T]) saveEntry(name string) (putBack func()) {
	if t[name] == nil {
		return func() { delete(t, name) }
	}
	saved := *t[name]
	return func() { t[name] = new(saved) }
}

func (t table[T]) copyTo(other table[T]) table[T] {
	clear(other)
	for name, v := range t {
		other[name] = new(*v)
	}
	return other
}

// snapshot returns a function that takes all tables back to the present.
func (w *world) snapshot() (goBack func()) {
	var putBack []func()
	for _, save := range w.savers {
		putBack = append(putBack, save())
	}
	return func() {
		w.returns++
		for _, f := range putBack {
			f()
		}
	}
}

// set is a set of strings that never changes, so that a table can hold it.
type set map[string]bool

func (s set) with(members ...string) set {
	more := set{}
	maps.Copy(more, s)
	for _, m := range members {
		more[m] = true
	}
	return more
}
