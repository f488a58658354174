package sweep

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/datadir"
	"shardstream/test/harness/fileerrors"
	"shardstream/test/harness/form"
	"shardstream/test/harness/mutants"
	"shardstream/test/harness/proctest"
)

var (
	program = os.Getenv("SHARDSTREAM_PROGRAM")
	long    = form.Long()
)

// parallel is the number of runs at a time. A run mostly waits for syncs and timers.
const parallel = 8

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == filteredRole {
		fmt.Println(execFiltered(os.Args[2:]))
		os.Exit(1)
	}
	form.SlowSuite()
	if program == "" {
		dir, err := os.MkdirTemp("", "shardstream-sweep-")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		if program, err = build(dir); err != nil {
			panic(err)
		}
	}
	m.Run()
}

// earlySnapshots is the only difference from the shipped program. No flag makes raft take a snapshot within a short run.
var earlySnapshots = mutants.Edit{"raftfsm/compact.go", "defaultLogBytes = 64 << 20", "defaultLogBytes = 4 << 10"}

func build(dir string, edits ...mutants.Edit) (program string, err error) {
	overlay, err := mutants.Mutant{Name: "sweep", Edits: append(edits, earlySnapshots)}.Overlay(proctest.Repository(), dir)
	if err != nil {
		return "", err
	}
	program = filepath.Join(dir, "shardstream")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-tags=invariants", "-overlay", overlay, "-o", program, "shardstream/cmd/shardstream").CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return program, nil
}

func never() bool { return false }

// used returns a stopped cluster whose first node has every kind of file, and records in its journal.
func used(t *testing.T, brokers int) *cluster {
	c := newCluster(t, brokers, nil)
	proctest.Eventually(t, func() error {
		c.start(nil)
		c.do(never, slices.Concat([]step{c.ready, c.create(kept, shards)}, c.fill(), c.fill())...)
		unblock, err := datadir.BlockFinalCheckpoint(c.nodes[0].Dir)
		c.stop()
		must(t, err, unblock())
		// With two snapshots, the next one removes a file.
		for pattern, want := range map[string]int{"raft/snapshots/*.snap": 2, "shards/1/*/*.seg": 1, "shards/shared/*.tails": 1} {
			if found, _ := filepath.Glob(filepath.Join(c.nodes[0].Dir, pattern)); len(found) < want {
				return fmt.Errorf("the work does not create %s", pattern)
			}
		}
		return nil
	})
	for _, n := range c.nodes {
		n.End()
	}
	return c
}

// wrongVerdict matches what a node must not say of intact files.
var wrongVerdict = regexp.MustCompile(`.*(panic: |corrupt data|records are corrupt|is an old copy;|in use by another).*`)

// life returns a run in which the first node starts, works and stops. The run begins with a copy of from, which may be nil.
func life(brokers int, from *cluster, options ...func(*cluster)) fileerrors.Run {
	return func(t *testing.T, in *fileerrors.Injector, o *fileerrors.Outcome) {
		c := newCluster(t, brokers, from)
		for _, apply := range options {
			apply(c)
		}
		first := c.nodes[0]
		in.Phase("start")
		c.start(in)
		if err := c.retry(c.patience(), c.ready); err != nil && first.Err() == nil {
			t.Fatalf("the node neither becomes ready nor ends: %v\n%s", err, first.LastLines(20))
		}
		in.Phase("work")
		c.do(in.Struck, c.work()...)
		in.Phase("stop")
		c.stop()
		in.Phase("")
		cause := regexp.MustCompile(in.Fault.Errno.Error() + "|can't read its first pages") // bbolt drops that error
		if !first.Cmd.ProcessState.Success() && !cause.MatchString(first.Output()) {
			t.Errorf("the log does not name the error: %v", first.Err())
		}
		faulty := first.Process
		*o = c.restartAndCount()
		if said := wrongVerdict.FindString(faulty.Output() + first.Output()); said != "" {
			t.Errorf("all files are intact, but the node says: %s", said)
		}
		if from != nil && diskID(t, first) != diskID(t, from.nodes[0]) {
			t.Errorf("the node has given up its disk:\n%s", faulty.LastLines(20))
		}
	}
}

func diskID(t *testing.T, n *node) string {
	var identity struct {
		DiskID string `json:"disk_id"`
	}
	text, err := os.ReadFile(filepath.Join(n.Dir, "identity.json"))
	must(t, err, json.Unmarshal(text, &identity))
	return identity.DiskID
}

const eachPoint = math.MaxInt

// sweep tries faults at those points of a run that are wanted. The long form tries more, up to one for each point.
func sweep(t *testing.T, name string, run fileerrors.Run, wanted func(fileerrors.Point) bool, faults, more int) {
	t.Run(name, func(t *testing.T) {
		points := slices.DeleteFunc(run.Points(t), func(p fileerrors.Point) bool { return !wanted(p) })
		faults = (faults + 3) / 4
		if long {
			faults = min(more, len(points))
		}
		run.Sweep(t, fileerrors.Plan(t, points, proctest.Count(t, "SHARDSTREAM_FAULTS", faults)), parallel)
	})
}

func everywhere(fileerrors.Point) bool { return true }
func inStart(p fileerrors.Point) bool  { return p.Phase == "start" }

// besideRecords leaves out the record log, which does the same in all kinds of node.
func besideRecords(p fileerrors.Point) bool {
	return !strings.HasPrefix(p.File, "journal") && !strings.HasPrefix(p.File, "shards")
}

func ofKeys(p fileerrors.Point) bool {
	return strings.HasPrefix(p.File, "tls") || strings.Contains(p.File, "keyring")
}

func inFounding(p fileerrors.Point) bool { return inStart(p) && besideRecords(p) }

func TestDev(t *testing.T) {
	from := used(t, 0)
	run := life(0, from)
	sweep(t, "used", run, everywhere, 40, eachPoint)
	sweep(t, "new", life(0, nil), inStart, 8, eachPoint)
	sweep(t, "keys", life(0, nil, withKeys), ofKeys, 4, eachPoint)
	// No seed may leave these faults out.
	t.Run("reads", func(t *testing.T) {
		var faults []fileerrors.Fault
		for _, p := range run.Points(t) {
			if p.Op == "read" && (p.N == 1 || p.File == "raft/raft.db") {
				faults = append(faults, fileerrors.Fault{Point: p, Errno: syscall.EIO, Span: fileerrors.SameOp})
			}
		}
		run.Sweep(t, faults, parallel)
	})
	mountLate(t, 0, from, "journal", "shards", "shards/shared", "shards/1", "raft", "raft/snapshots")
}

// TestYoungNode has a node whose records are only in the journal.
func TestYoungNode(t *testing.T) {
	for brokers, name := range []string{"dev", "broker"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, brokers, nil)
			c.start(nil)
			c.do(never, c.ready, c.create(kept, shards), c.put(kept, 0, 100))
			c.stop()
			mountLate(t, brokers, c, "journal", "shards", "raft")
		})
	}
}

// TestBroker has a broker that runs all code for peers, but has no peer that could repair a mistake.
func TestBroker(t *testing.T) {
	from := used(t, 1)
	sweep(t, "used", life(1, from), besideRecords, 12, eachPoint)
	sweep(t, "new", life(1, nil), inFounding, 8, eachPoint)
	mountLate(t, 1, from, "journal", "shards", "raft")
}

func TestThreeBrokers(t *testing.T) {
	from := used(t, 3)
	sweep(t, "used", life(3, from), everywhere, 3, 32)
	if long {
		sweep(t, "new", life(3, nil), inFounding, 0, 24)
		mountLate(t, 3, from, "journal", "shards", "raft")
	}
}
