package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"shardstream/internal/text"
)

// jsonFlag adds --json to a command: stdout then has only JSON. The flag has no variable and no key in the
// file, because a setting that is meant for other commands must not change what a script reads from this one.
type jsonFlag struct {
	JSON bool `name:"json" env:"-" help:"Print JSON."`
}

// print prints a command's result: as JSON, or as the text that show writes. Tabs in the text separate columns.
func (f jsonFlag) print(e *env, result any, show func(w io.Writer)) error {
	if f.JSON {
		return printJSON(e.stdout, result)
	}
	table := newTable(e.stdout)
	show(table)
	return table.Flush()
}

// printf is print for a result whose text is one line.
func (f jsonFlag) printf(e *env, result any, format string, args ...any) error {
	return f.print(e, result, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}

// notes returns the writer for plans, questions and progress: stdout, or stderr with --json.
func (f jsonFlag) notes(e *env) io.Writer {
	if f.JSON {
		return e.stderr
	}
	return e.stdout
}

func printJSON(w io.Writer, v any) error {
	encoder := json.NewEncoder(text.JSONWriter{To: w})
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

func printLine(w io.Writer, v any) error { return json.NewEncoder(text.JSONWriter{To: w}).Encode(v) }

// newTable returns a writer that aligns the columns between tabs. The caller must flush it.
func newTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }

// expectAnswer reads a line, and returns an error unless the line is want.
func expectAnswer(e *env, want string) error {
	answer := make(chan string, 1)
	go func() { // ends with the process: a read from a terminal can't be interrupted
		line, _ := bufio.NewReader(e.stdin).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-e.ctx.Done():
		fmt.Fprintln(e.stderr)
	case line := <-answer:
		if line == want {
			return nil
		}
	}
	return errors.New("not confirmed, nothing was changed")
}
