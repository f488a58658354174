// Command qualify runs the release gate or a slice of the nightly rotation on one commit, and prints one table.
// `make qualify` and `make nightly` start it in the repository's root.
//
// A suite consists of steps. The result of each step joins the suite's journal below .cache/qualify, so
// the next run continues after the last step that ended. The table is computed from the journals.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	q := qualifier{gate: gate(), gateLimit: gateLimit, rotation: rotation(), out: os.Stdout, grace: 5 * time.Second}
	only := flag.String("only", "", "the suites or slices to run, separated by commas, or all, help or table")
	flag.BoolVar(&q.keep, "keep", false, "accept the passes of earlier commits")
	flag.BoolVar(&q.nightly, "nightly", false, "run a slice of the rotation, even if it has passed on this commit")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := q.command(ctx, *only)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "qualify:", err)
		os.Exit(1)
	}
}

// qualifier runs suites in the working directory.
type qualifier struct {
	gate      []suite
	gateLimit time.Duration
	rotation  []slice
	out       io.Writer
	keep      bool          // a step that passed on an earlier commit does not run again
	nightly   bool          // a step that passed runs again, with a new seed
	grace     time.Duration // from SIGTERM to SIGKILL
	tree      tree          // as it was at the start
}

// command returns nil if all selected suites have passed.
func (q qualifier) command(ctx context.Context, only string) (err error) {
	if only == "help" {
		q.printHelp()
		return nil
	}
	q.tree, err = readTree(ctx)
	if err != nil {
		return err
	}
	selected, err := q.selection(only)
	if err != nil {
		return err
	}
	if only == "table" {
		return q.report(selected)
	}
	if q.tree.changes != "" {
		return fmt.Errorf("the tree differs from its commit. Commit or remove these changes:\n%s", q.tree.changes)
	}
	if only == "" && !q.nightly {
		var cancel context.CancelFunc
		ctx, cancel = withTimeLimit(ctx, "the gate", q.gateLimit)
		defer cancel()
	}
	stopped := q.runSuites(ctx, selected)
	return errors.Join(stopped, q.report(selected))
}

// report prints the table, and returns an error unless all selected suites have passed.
func (q qualifier) report(selected []suite) error {
	var rows []row
	var open []string
	for _, s := range q.suites() {
		j, err := readJournal(s, q.tree)
		if err != nil {
			return err
		}
		r := summarize(s, j, q.tree)
		rows = append(rows, r)
		if slices.ContainsFunc(selected, named(s.name)) && (r.outcome != passed || r.earlier && !q.keep) {
			open = append(open, s.name)
		}
	}
	printTable(q.out, rows[:len(q.gate)], rows[len(q.gate):], q.tree)
	if len(open) > 0 {
		return fmt.Errorf("no pass on %.8s: %s", q.tree.head(), strings.Join(open, ","))
	}
	return nil
}
