package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

func named(name string) func(suite) bool { return func(s suite) bool { return s.name == name } }

// suites returns the suites of the gate, and then those of the rotation.
func (q qualifier) suites() []suite {
	all := slices.Clone(q.gate)
	for _, s := range q.rotation {
		all = append(all, s.suites...)
	}
	return all
}

// selection returns the suites that ONLY selects.
func (q qualifier) selection(only string) ([]suite, error) {
	switch {
	case q.nightly && only == "":
		return q.stalestSlice()
	case q.nightly && (only == "all" || only == "table"):
		return q.suites()[len(q.gate):], nil
	case only == "" || only == "table":
		return q.gate, nil
	case only == "all":
		return q.suites(), nil
	}
	var selected []suite
	for name := range strings.SplitSeq(only, ",") {
		suites, err := q.lookUp(name)
		if err != nil {
			return nil, err
		}
		selected = append(selected, suites...)
	}
	return selected, nil
}

// lookUp takes the name of a slice in a nightly run, and otherwise the name of a suite.
func (q qualifier) lookUp(name string) ([]suite, error) {
	if q.nightly {
		i := slices.IndexFunc(q.rotation, func(s slice) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no slice %q. ONLY=help lists them", name)
		}
		return q.rotation[i].suites, nil
	}
	all := q.suites()
	i := slices.IndexFunc(all, named(name))
	if i < 0 {
		return nil, fmt.Errorf("there is no suite %q. ONLY=help lists them", name)
	}
	return all[i : i+1], nil
}

// stalestSlice returns the slice whose first suite has not run for the longest time. So a slice that fails or ends
// early does not stop the rotation.
func (q qualifier) stalestSlice() ([]suite, error) {
	var stalest slice
	var oldest time.Time
	for _, candidate := range q.rotation {
		j, err := readJournal(candidate.suites[0], q.tree)
		if err != nil {
			return nil, err
		}
		if ran := j.lastRun(); stalest.name == "" || ran.Before(oldest) {
			stalest, oldest = candidate, ran
		}
	}
	q.progress("the stalest slice is %s", stalest.name)
	return stalest.suites, nil
}

// printHelp lists the values of ONLY.
func (q qualifier) printHelp() {
	const format = "  ONLY=%-14s %s\n"
	if q.nightly {
		fmt.Fprintln(q.out, "The parts of make nightly, and their suites:")
		for _, s := range q.rotation {
			var names []string
			for _, member := range s.suites {
				names = append(names, member.name)
			}
			fmt.Fprintf(q.out, format, s.name, strings.Join(names, ", "))
		}
	} else {
		fmt.Fprintln(q.out, "The parts of make qualify:")
		for i, s := range q.suites() {
			if i == len(q.gate) {
				fmt.Fprintln(q.out, "On request, and in make nightly:")
			}
			fmt.Fprintf(q.out, format, s.name, s.command)
		}
	}
	fmt.Fprintf(q.out, format, "table", "Print the table, and run nothing.")
}
