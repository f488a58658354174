package fileerrors

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"shardstream/test/harness/form"
)

var (
	errnos = [...]syscall.Errno{syscall.EIO, syscall.ENOSPC, syscall.EMFILE, syscall.EACCES, syscall.EROFS}
	spans  = [...]Span{Once, SameOp, Burst, AllOps}
)

// Variants is the number of faults that a point has.
const Variants = len(errnos) * len(spans)

// Outcome describes the state after a fault and a restart.
type Outcome struct {
	Acknowledged int // records
	Lost         int // acknowledged records that are not served
	Offline      int // shards
}

// Run runs the program with the injector's fault, restarts it, and fills in the outcome.
type Run func(*testing.T, *Injector, *Outcome)

// Points returns the operations of a run without a fault.
func (run Run) Points(t *testing.T) []Point {
	t.Helper()
	var in Injector
	var o Outcome
	if run(t, &in, &o); t.Failed() || o.Acknowledged == 0 || o.Lost+o.Offline > 0 || len(in.points) == 0 {
		t.Fatalf("without a fault: %+v, %d points", o, len(in.points))
	}
	return in.points
}

// defaultSeed is fixed in the short form. Each run of the long form tries other faults.
func defaultSeed() string {
	if !form.Long() {
		return "1"
	}
	return fmt.Sprint(os.Getpid())
}

// Plan returns up to n faults, which SHARDSTREAM_SEED selects. Each point gets a fault before any point
// gets another. Two faults of a point have a short and a long span, and five have all errors.
func Plan(t *testing.T, points []Point, n int) (faults []Fault) {
	t.Helper()
	seed := cmp.Or(os.Getenv("SHARDSTREAM_SEED"), defaultSeed())
	t.Logf("SHARDSTREAM_SEED=%s, %d points", seed, len(points))
	// With a hash, one more point in a run does not change the faults of the others.
	hash := func(p Point) int {
		sum := sha256.Sum256(fmt.Append(nil, seed, t.Name(), p))
		return int(binary.BigEndian.Uint32(sum[:]))
	}
	points = slices.SortedFunc(slices.Values(points), func(a, b Point) int { return cmp.Compare(hash(a), hash(b)) })
	for round := range Variants {
		for _, p := range points {
			i := hash(p) + round // the two lengths are coprime, so the rounds yield all pairs
			faults = append(faults, Fault{p, errnos[i%len(errnos)], spans[i%len(spans)]})
		}
	}
	return faults[:min(n, len(faults))]
}

// Sweep runs a subtest for each fault, up to parallel at a time, and logs the totals. A fault counts only
// if its run reaches the point, because background work differs between runs.
func (run Run) Sweep(t *testing.T, faults []Fault, parallel int) {
	t.Helper()
	var (
		mu           sync.Mutex
		total        Outcome
		runs, struck int
		points       = map[Point]bool{}
		group        errgroup.Group
	)
	group.SetLimit(parallel)
	for _, f := range faults {
		group.Go(func() error {
			t.Run(f.String(), func(t *testing.T) {
				in, o := &Injector{Fault: f}, &Outcome{}
				defer func() {
					mu.Lock()
					defer mu.Unlock()
					total = Outcome{total.Acknowledged + o.Acknowledged, total.Lost + o.Lost, total.Offline + o.Offline}
					if runs++; in.Struck() {
						points[f.Point] = true
						struck++
					}
				}()
				if run(t, in, o); o.Lost+o.Offline > 0 {
					t.Errorf("%d records are lost, and %d shards are offline", o.Lost, o.Offline)
				}
			})
			return nil
		})
	}
	_ = group.Wait() // the subtests report
	byOp := map[string]int{}
	for p := range points {
		byOp[p.Op]++
	}
	t.Logf("%s: %d errors tried at %d points; %d of %d records lost; %d shards offline", t.Name(), struck, len(points), total.Lost, total.Acknowledged, total.Offline)
	t.Logf("%d more runs did not reach their point. Points by operation: %v", runs-struck, byOp)
	if struck < runs/8 {
		t.Errorf("only %d of %d runs reached their point: this test detects too little", struck, runs)
	}
}
