package sites

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// Only meters gets size limits, and only orders gets saved records loaded back. So the ids of a limited stream's records are
// in the order of their arrival.
const (
	meters = "meters"
	orders = "orders"
)

var streamNames = []string{meters, orders}

// world is the run of one seed.
type world struct {
	t     *testing.T
	seed  uint64
	sites []*observedSite

	playbook playbook
	plans    *rand.Rand // chooses the steps
	details  *rand.Rand // new for each step, so that the outcome of one step does not shift the choices of the next

	exports  string    // the parent of the directories for --save-diverged
	exported recordSet // what those directories had after the last replacement
	lastID   recordID

	step       int
	event      string  // the last thing that the operator or a producer did
	accepted   consent // by that event
	transcript strings.Builder
	violations []string
}

func newWorld(t *testing.T, program string, seed uint64, p playbook) *world {
	w := &world{t: t, seed: seed, playbook: p, exports: t.TempDir(), plans: rand.New(rand.NewPCG(seed, 0))}
	a, b := newSite(t, program, "site-a"), newSite(t, program, "site-b")
	w.sites = []*observedSite{a, b}

	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	a.MustRun("keyring", "init", keyring)

	a.connect(b, keyring)
	b.connect(a, keyring)
	a.start()
	b.start()
	return w
}

// play runs the seed's first steps, and returns the violations of the guarantees.
func (w *world) play(steps int) []string {
	w.t.Cleanup(func() {
		if w.t.Failed() || testing.Verbose() {
			w.t.Logf("the steps of seed %d:\n%s", w.seed, &w.transcript)
			w.t.Logf("to repeat: SHARDSTREAM_SEED=%d SHARDSTREAM_STEPS=%d go test -count=1 ./test/faults/model/sites -run %s", w.seed, steps, w.t.Name())
		}
	})
	primary := w.sites[0]
	pending := []step{{createStreams, atPrimary}, {protect, atSecondary}}
	for w.step = 1; w.step <= steps; w.step++ {
		for len(pending) == 0 {
			primary = w.primary()
			pending = w.withMistakes(append([]step{{repair, atPrimary}}, pick(w.plans, w.playbook.procedures)...))
		}
		w.details = rand.New(rand.NewPCG(w.seed, uint64(w.step)))
		pending[0].runFor(w, primary)
		pending = pending[1:]
	}

	for _, s := range w.sites {
		bringBack(w, s)
	}
	w.begin("read all records again")
	for _, s := range w.sites {
		s.forgetReads()
	}
	w.audit(result{})
	return w.violations
}

// primary returns the site that an operator would consider the primary one.
func (w *world) primary() *observedSite {
	a, b := w.sites[0], w.sites[1]
	if len(b.writable()) > len(a.writable()) || a.isLost || a.hasMirror() && !b.hasMirror() {
		return b
	}
	return a
}

// begin adds an event to the transcript.
func (w *world) begin(format string, args ...any) {
	w.event = fmt.Sprintf(format, args...)
	fmt.Fprintf(&w.transcript, "%3d %s %s\n", w.step, time.Now().Format(time.TimeOnly), w.event)
}

// note adds details to the transcript's last event.
func (w *world) note(text string) {
	for line := range strings.Lines(text) {
		fmt.Fprintln(&w.transcript, "\t\t"+strings.TrimSpace(line))
	}
}

// violate records a violation. The run continues, so that one fault does not mask another.
func (w *world) violate(rule string, of *stream, records recordSet) {
	text := fmt.Sprintf("%s: %v of %s at %s", rule, records, of.Name, of.site.name)
	w.note("VIOLATION: " + text)
	w.violations = append(w.violations, fmt.Sprintf("seed %d, step %d, %s: %s", w.seed, w.step, w.event, text))
}

// pollInterval is long, because many seeds share the CPUs.
const pollInterval = 500 * time.Millisecond

// await calls try until it returns nil.
func await(t *testing.T, try func() error) {
	t.Helper()
	timeout := proctest.Patience(t)
	deadline := time.Now().Add(timeout)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", timeout, err)
		}
		time.Sleep(pollInterval)
	}
}

func oneIn(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }
