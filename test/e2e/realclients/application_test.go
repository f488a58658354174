package realclients

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// application holds the worker processes of a consumer application and the events that they have
// printed. test/clients/java/kcl/src/main/java/Worker.java describes the format of events.
type application struct {
	name       string
	workers    map[string]*process // by name, excluding killed workers; owned by the test's goroutine
	tellsEnds  bool                // whether the workers print which shards have ended
	valuesOnly bool                // whether the workers print only the data of records, without their places

	// mu guards the fields below, because each worker's output has its own goroutine.
	mu         sync.Mutex
	reads      map[history.Place]history.Read // the processed records, without duplicates
	sequence   []string                       // the value of each processed record, in the order of processing and with repeats
	deliveries int                            // how many records were processed, with repeats
	perWorker  map[string]int                 // the deliveries of each worker
	ended      map[string]string              // for each shard that has ended, the worker that read its end
	lostLeases int                            // how often a worker has lost a lease
	unknown    []string                       // lines that are not events
	values     map[string]bool                // with valuesOnly: processed values that findPlaces has not placed yet
}

func newApplication() *application {
	return &application{
		name: "application", workers: map[string]*process{}, tellsEnds: true, reads: map[history.Place]history.Read{},
		perWorker: map[string]int{}, ended: map[string]string{}, values: map[string]bool{},
	}
}

// startWorker starts the program Worker of a Java module as a worker.
func (a *application) startWorker(t *testing.T, worker, module string, env []string, options ...string) {
	t.Helper()
	env = append(env, "APPLICATION="+a.name, "WORKER="+worker)
	a.workers[worker] = launch(t, worker, env, func(line string) { a.recordEvent(worker, line) }, proctest.Java(module, "Worker", options...)...)
}

func (a *application) recordEvent(worker, line string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := strings.Fields(line)
	switch {
	case len(f) == 6 && f[0] == "record":
		at := history.Place{ShardID: f[1], SequenceNumber: f[2]}
		if f[3] != "0" { // the record was part of an aggregated record
			at.SequenceNumber += "." + f[3]
		}
		a.reads[at] = history.Read{Place: at, Key: f[4], Value: f[5]}
		a.sequence = append(a.sequence, f[5])
		a.deliveries++
		a.perWorker[worker]++
	case len(f) == 2 && f[0] == "value":
		a.values[f[1]] = true
		a.sequence = append(a.sequence, f[1])
		a.deliveries++
		a.perWorker[worker]++
	case len(f) == 2 && f[0] == "ended":
		a.ended[f[1]] = worker
	case len(f) == 2 && f[0] == "lost":
		a.lostLeases++
	case len(f) == 2 && f[0] == "leased":
	default:
		a.unknown = append(a.unknown, worker+": "+line)
	}
}

// checkAlive ends the test if a worker in a.workers has exited.
func (a *application) checkAlive(t *testing.T) {
	t.Helper()
	for name, p := range a.workers {
		if err := p.Err(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
}

// processed returns the processed records, sorted by shard and sequence number.
func (a *application) processed() []history.Read {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.reads), func(x, y history.Read) int {
		return cmp.Or(cmp.Compare(x.ShardID, y.ShardID), history.Compare(x.SequenceNumber, y.SequenceNumber))
	})
}

// awaitProgress waits until every worker has processed another record.
func (a *application) awaitProgress(t *testing.T) {
	t.Helper()
	a.mu.Lock()
	before := maps.Clone(a.perWorker)
	a.mu.Unlock()
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		a.mu.Lock()
		defer a.mu.Unlock()
		for w := range a.workers {
			if a.perWorker[w] == before[w] {
				return fmt.Errorf("worker %s processes no records; processed so far: %v", w, a.perWorker)
			}
		}
		return nil
	})
}

// checkAll waits until the application has read the closed shards to their end and a record of each
// open shard. Then it stops the load, waits until as many records are processed as the load has
// put, and checks that the records match the load's history. It writes both counts into the
// client's row, also after a failure.
func (a *application) checkAll(t *testing.T, r *row, c *kinesis.Client, stream string, l *history.Load) {
	t.Helper()
	defer func() {
		r.put, _ = l.History.Counts()
		r.processed = len(a.processed())
	}()
	open, closed := listShards(t, c, stream)
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		a.findPlaces(l)
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, shard := range closed {
			if a.ended[shard] == "" && a.tellsEnds {
				return fmt.Errorf("shard %s is closed, but the application hasn't read to its end; ended: %v", shard, a.ended)
			}
		}
		read := map[string]bool{}
		for at := range a.reads {
			read[at.ShardID] = true
		}
		for _, shard := range open {
			if !read[shard] {
				return fmt.Errorf("no record of shard %s has been processed", shard)
			}
		}
		return nil
	})
	l.NoErrors(t)
	put, _ := l.History.Counts()
	proctest.Eventually(t, func() error {
		a.checkAlive(t)
		a.findPlaces(l)
		if n := len(a.processed()); n < put {
			return fmt.Errorf("%d of %d records processed", n, put)
		}
		return nil
	})
	history.Report(t, stream, l.History.Check(a.processed()))
}

// order is the order in which a consumer promises to process records.
type order int

const (
	anyOrder   order = iota
	shardOrder       // each shard in order, but a child possibly before its parent has ended
	keyOrder         // each shard in order, and parents before their children
)

// checkOrder checks the order in which the application first processed each record. Call it after
// checkAll.
func (a *application) checkOrder(t *testing.T, promised order, l *history.Load) {
	t.Helper()
	if promised == anyOrder {
		return
	}
	byValue := map[string]history.Read{}
	for _, read := range a.processed() {
		byValue[read.Value] = read
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var reads []history.Read
	for _, value := range a.sequence {
		if read, first := byValue[value]; first {
			reads = append(reads, read)
			delete(byValue, value)
		}
	}
	if promised == shardOrder { // parents have lower IDs than their children
		slices.SortStableFunc(reads, func(x, y history.Read) int { return cmp.Compare(x.ShardID, y.ShardID) })
	}
	history.Report(t, "the order of processing", l.History.Check(reads))
}

// findPlaces moves each processed value to reads once the load has its acknowledgement. It does
// nothing unless valuesOnly is set.
func (a *application) findPlaces(l *history.Load) {
	if !a.valuesOnly {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, read := range l.History.Acknowledgements() {
		if a.values[read.Value] {
			a.reads[read.Place] = read
			delete(a.values, read.Value)
		}
	}
}
