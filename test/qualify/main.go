// Command qualify runs every suite on one commit, and prints one table. `make qualify` starts it in the repository's root.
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
	q := qualifier{suites: suites(), out: os.Stdout, grace: 5 * time.Second}
	only := flag.String("only", "", "the suites to run, separated by commas, or all, help or table")
	flag.BoolVar(&q.keep, "keep", false, "accept the passes of earlier commits")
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
	suites []suite
	out    io.Writer
	keep   bool          // a step that passed on an earlier commit does not run again
	grace  time.Duration // from SIGTERM to SIGKILL
	tree   tree          // as it was at the start
}

// command returns nil if all selected suites have passed.
func (q qualifier) command(ctx context.Context, only string) error {
	if only == "help" {
		fmt.Fprintln(q.out, "The parts of make qualify:")
		for _, s := range slices.Concat(q.suites, []suite{{name: "table", command: "Print the table, and run nothing."}}) {
			fmt.Fprintf(q.out, "  ONLY=%-14s %s\n", s.name, s.command)
		}
		return nil
	}
	selected, err := q.selection(only)
	if err != nil {
		return err
	}
	if q.tree, err = readTree(ctx); err != nil {
		return err
	}
	var stopped error
	if only != "table" {
		if q.tree.changes != "" {
			return fmt.Errorf("the tree differs from its commit. Commit or remove these changes:\n%s", q.tree.changes)
		}
		for _, s := range selected {
			if stopped = q.runSuite(ctx, s); stopped != nil {
				break
			}
		}
		if ctx.Err() != nil {
			stopped = errors.New("interrupted. The same command continues the run")
		}
	}
	var rows []row
	var open []string
	for _, s := range q.suites {
		j, err := readJournal(s, q.tree)
		if err != nil {
			return errors.Join(stopped, err)
		}
		r := summarize(s, j, q.tree.head())
		rows = append(rows, r)
		if slices.ContainsFunc(selected, named(s.name)) && (r.outcome != passed || r.earlier && !q.keep) {
			open = append(open, s.name)
		}
	}
	printTable(q.out, rows, q.tree)
	if stopped == nil && len(open) > 0 {
		return fmt.Errorf("no pass on %.8s: %s", q.tree.head(), strings.Join(open, ","))
	}
	return stopped
}

func named(name string) func(suite) bool { return func(s suite) bool { return s.name == name } }

func (q qualifier) selection(only string) ([]suite, error) {
	if only == "" || only == "all" || only == "table" {
		return q.suites, nil
	}
	var selected []suite
	for name := range strings.SplitSeq(only, ",") {
		i := slices.IndexFunc(q.suites, named(name))
		if i < 0 {
			return nil, fmt.Errorf("there is no suite %q. ONLY=help lists them", name)
		}
		selected = append(selected, q.suites[i])
	}
	return selected, nil
}
