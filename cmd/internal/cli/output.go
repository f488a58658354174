package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"text/tabwriter"

	"shardstream/internal/text"
)

// JSONFlag adds --json to a command: stdout then has only JSON. The flag has no variable and no key in the
// file, because a setting that is meant for other commands must not change what a script reads from this one.
type JSONFlag struct {
	JSON bool `name:"json" env:"-" help:"Print JSON."`
}

// Print prints a command's result: as JSON, or as the text that show writes. Tabs in the text separate columns.
func (f JSONFlag) Print(e *Env, result any, show func(w io.Writer)) error {
	if f.JSON {
		return PrintJSON(e.Stdout, result)
	}
	table := NewTable(e.Stdout)
	show(report{table, e})
	return table.Flush()
}

// Printf is Print for a result whose text is a short message, which may suggest commands.
func (f JSONFlag) Printf(e *Env, result any, format string, args ...any) error {
	return f.Print(e, result, func(w io.Writer) { fmt.Fprintln(w, e.Advice(fmt.Sprintf(format, args...))) })
}

// PrintDone prints the result of a change that has only a message.
func (f JSONFlag) PrintDone(e *Env, message string) error {
	if f.JSON {
		return PrintLine(e.Stdout, map[string]any{"done": true, "message": message})
	}
	_, err := fmt.Fprintln(e.Stdout, e.Advice(message))
	return err
}

// Notes returns the writer for plans, questions and progress: stdout, or stderr with --json.
func (f JSONFlag) Notes(e *Env) io.Writer {
	if f.JSON {
		return e.Stderr
	}
	return e.Stdout
}

// PrintList prints rows as the JSON member with the name, or as a table in which show writes each row.
func PrintList[Row any](e *Env, asJSON bool, name string, rows []Row, header string, show func(io.Writer, Row)) error {
	return JSONFlag{asJSON}.Print(e, map[string]any{name: rows}, func(w io.Writer) {
		if len(rows) == 0 {
			header = "no " + name
		}
		fmt.Fprintln(w, header)
		for _, r := range rows {
			show(w, r)
		}
	})
}

// PrintJSON prints v as indented JSON that is safe for a terminal.
func PrintJSON(w io.Writer, v any) error {
	encoder := json.NewEncoder(text.JSONWriter{To: w})
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

// PrintLine is like PrintJSON, but prints one line.
func PrintLine(w io.Writer, v any) error { return json.NewEncoder(text.JSONWriter{To: w}).Encode(v) }

// NewTable returns a writer that aligns the columns between tabs. The caller must flush it.
func NewTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }

// Dash returns s, or "-" for an empty cell.
func Dash(s string) string { return cmp.Or(s, "-") }

// brokenPipes is never read.
var brokenPipes = make(chan os.Signal, 1)

// SurviveClosedOutput makes writes to a closed stdout or stderr fail instead of ending the process.
// signal.Ignore does not serve, because child processes would inherit its effect.
func SurviveClosedOutput() { signal.Notify(brokenPipes, syscall.SIGPIPE) }
