package judge

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// LeasesLinearizable names the check that CheckLeases makes.
const LeasesLinearizable = "leases linearizable"

// Leases has the version of each item, or 0 if the item is absent. No version is written twice.
type Leases [3]int64

// LeaseWrite changes an item on the condition that it has the version From, which a client has seen.
type LeaseWrite struct {
	Item     int
	From, To int64
}

// LeaseOp is one call to the lease store.
type LeaseOp struct {
	Called, Returned Time
	Outcome          Outcome       // Refused means that a condition failed
	Writes           []LeaseWrite  // in a transaction, the first is not a delete
	Saw              map[int]int64 // versions in the answer, by item
}

var leasesModel = porcupine.Model{
	Init: func() any { return Leases{} },
	Step: func(state, input, _ any) (bool, any) {
		before, op := state.(Leases), input.(LeaseOp)
		for item, version := range op.Saw {
			if before[item] != version {
				return false, before
			}
		}
		after := before
		for _, w := range op.Writes {
			if before[w.Item] != w.From {
				return op.Outcome == Refused, before
			}
			after[w.Item] = w.To
		}
		return op.Outcome != Refused, after
	},
}

// CheckLeases returns "" if the calls are linearizable, and otherwise a finding. The last call must
// be a scan that began after all others had returned.
func CheckLeases(ops []LeaseOp, within time.Duration) string {
	var history []porcupine.Operation
	for _, op := range withoutIneffective(ops) {
		if op.Outcome == Unknown {
			op.Returned = math.MaxInt64
		}
		history = append(history, porcupine.Operation{Input: op, Call: int64(op.Called), Return: int64(op.Returned)})
	}
	result, info := porcupine.CheckOperationsVerbose(leasesModel, history, within)
	switch result {
	case porcupine.Ok:
		return ""
	case porcupine.Unknown:
		return fmt.Sprintf("the check of %d lease calls was undecided after %s", len(history), within)
	}
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	state := leasesModel.Init()
	for _, i := range longest {
		_, state = leasesModel.Step(state, history[i].Input, nil)
		history[i].Input = nil
	}
	history = slices.DeleteFunc(history, func(op porcupine.Operation) bool { return op.Input == nil })
	next := slices.MinFunc(history, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	return fmt.Sprintf("after %d lease calls the versions are %v, which does not explain %+v", len(longest), state, next.Input)
}

// withoutIneffective drops the calls of unknown outcome that had no effect. Each of them would
// double porcupine's search.
//
// Only a client that has seen a version can replace it. So a write had an effect exactly if someone
// saw its version. A delete had an effect if nothing else explains why its version is gone. If several
// deletes qualify, the earliest can stand for all.
func withoutIneffective(ops []LeaseOp) []LeaseOp {
	ops = slices.SortedStableFunc(slices.Values(ops), func(a, b LeaseOp) int { return cmp.Compare(a.Called, b.Called) })
	seen, explained := make(map[int64]bool), make(map[int64]bool)
	for i, op := range ops {
		for _, version := range op.Saw {
			seen[version], explained[version] = version != 0, i == len(ops)-1
		}
	}
	wasSeen := func(w LeaseWrite) bool { return seen[w.To] }
	for _, op := range ops {
		if op.Outcome == Acknowledged || slices.ContainsFunc(op.Writes, wasSeen) {
			for _, w := range op.Writes {
				explained[w.From] = true
			}
		}
	}
	var kept []LeaseOp
	for _, op := range ops {
		if op.Outcome != Unknown || slices.ContainsFunc(op.Writes, wasSeen) {
			kept = append(kept, op)
		} else if len(op.Writes) == 1 && op.Writes[0].To == 0 && !explained[op.Writes[0].From] {
			explained[op.Writes[0].From] = true
			kept = append(kept, op)
		}
	}
	return kept
}
