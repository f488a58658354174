package cli

import (
	"fmt"
	"io"
	"strings"

	"shardstream/cmd/internal/advice"
)

// SetTarget makes suggested commands name a cluster, including all those that are written to Stderr. target is a
// function because a command learns more about its cluster when it connects.
func (e *Env) SetTarget(target func() advice.Target) {
	e.target = target
	e.Stderr = adviceWriter{e.Stderr, e}
}

// Advice adds the flags of this command's cluster to the commands that a message suggests. Stderr, returned errors,
// Printf and PrintDone do that by themselves. The message must not contain records or unquoted text of users.
func (e *Env) Advice(message string) string {
	if e.target == nil || !strings.Contains(message, "shardstream ") {
		return message
	}
	return e.target().Apply(message)
}

// RawStderr returns a stderr that changes no text. It is for child processes and for excerpts of records.
func (e *Env) RawStderr() io.Writer {
	if w, ok := e.Stderr.(adviceWriter); ok {
		return w.out
	}
	return e.Stderr
}

// adviceWriter passes each write through Env.Advice, so a suggested command must not span writes.
type adviceWriter struct {
	out io.Writer
	env *Env
}

func (w adviceWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.out, w.env.Advice(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Unwrap lets text.IsTerminal find the file.
func (w adviceWriter) Unwrap() io.Writer { return w.out }

// report is a writer that changes no text, but lets Advice find the command's target.
type report struct {
	io.Writer
	env *Env
}

// Report returns Stdout for a function that prints both results and advice. See the function Advice.
func (e *Env) Report() io.Writer { return report{e.Stdout, e} }

// Advice is Env.Advice for a function that has only the writer of Print or Report. With any other writer, such as a
// file of a support bundle, it returns the message unchanged.
func Advice(w io.Writer, message string) string {
	if r, ok := w.(report); ok {
		return r.env.Advice(message)
	}
	return message
}

// Advisef is like fmt.Fprintf, and passes the text through Advice.
func Advisef(w io.Writer, format string, args ...any) {
	fmt.Fprint(w, Advice(w, fmt.Sprintf(format, args...)))
}
