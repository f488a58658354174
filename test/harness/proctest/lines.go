package proctest

import (
	"io"
	"strings"
)

// EachLine returns a writer that calls line for each complete line.
func EachLine(line func(string)) io.Writer { return &lineWriter{line: line} }

type lineWriter struct {
	line func(string)
	rest string
}

func (w *lineWriter) Write(b []byte) (int, error) {
	lines := strings.Split(w.rest+string(b), "\n")
	w.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		w.line(line)
	}
	return len(b), nil
}
