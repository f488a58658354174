// Package input turns files into records and partition keys for the command put.
//
// It reads plain lines, JSON, CSV and exports, in the format that the user states. A bad line becomes a Record with an
// error, and reading continues after it. Reading stops with an error if a file is ambiguous, or if the start of the next
// record is unknown. Only empty rows and the title above a CSV header are skipped.
//
// An export is the JSON output of the commands tail and search. A salvage file is the export that "cluster salvage" writes,
// which can have records of several streams.
package input

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"shardstream/internal/text"
)

// The formats of a file.
const (
	Lines  = "lines"
	JSON   = "json"
	CSV    = "csv"
	Export = "export" // the JSON output of tail, search and cluster salvage
)

// A LineRange is a range of lines in a file, counted from 1. Last may be 0 for a single line.
type LineRange struct {
	File       string
	Line, Last int64
}

func (p LineRange) String() string {
	if p.Last > p.Line {
		return fmt.Sprintf("%s, lines %d to %d", p.File, p.Line, p.Last)
	}
	return fmt.Sprintf("%s, line %d", p.File, p.Line)
}

// A Record owns its Data. If Err is set, the input at LineRange is no valid record.
type Record struct {
	LineRange
	Data []byte
	Key  string // empty only with Keys.Optional
	Err  error
}

// Found describes how a file is read.
type Found struct {
	File      string   `json:"file"`
	Format    string   `json:"format"`
	Separator string   `json:"separator,omitempty"`
	Columns   []string `json:"columns,omitempty"`
	Fields    []string `json:"-"` // the unique names that the columns have in the records
}

// A Reader reads records from files, one file after the other.
type Reader struct {
	Files  []string // "-" is Stdin
	Stdin  io.Reader
	Format string // if empty, lines of text that belong to no other format
	Table  Table
	Keys   Keys
	Limit  int          // maximum size of a record's data, in bytes
	Warn   func(string) // gets each kind of warning once for each file
	Found  func(Found)  // optional; called before the first record of each file

	SourceStream string // optional; selects one stream of a salvage file

	LeftOut atomic.Int64 // counts titles, resent aggregates, and records of other streams than SourceStream

	hasAccepted bool
	firstStream string // the first source stream that an export names
}

// maxRefused is the number of bad records at the start of the input after which Read assumes wrong options.
const maxRefused = 20

// errStop means that the caller wants no more records.
var errStop = errors.New("stopped")

// Check returns the errors that the start of each regular file shows, such as binary data or a header without the key's
// column. It reads a salvage file to its end, to find a second stream.
func (r *Reader) Check() error {
	trial := Reader{Format: r.Format, Table: r.Table, Keys: r.Keys, Limit: r.Limit, Warn: func(string) {}, SourceStream: r.SourceStream}
	for _, name := range r.Files {
		info, err := os.Stat(name)
		isPipe := err == nil && !info.Mode().IsRegular() && !info.IsDir()
		if name == "-" || isPipe {
			continue // a pipe can be read only once
		}
		// Stop after the first record, unless the records name their stream, as those of a salvage file do.
		if err := trial.readFile(name, func(Record) bool { return trial.firstStream != "" }); err != nil && err != errStop {
			return err
		}
	}
	return nil
}

// Read calls yield with each record until yield returns false. An error means that the remaining input was not read.
func (r *Reader) Read(yield func(Record) bool) error {
	for _, name := range r.Files {
		if err := r.readFile(name, yield); err == errStop {
			return nil
		} else if err != nil {
			return err
		}
	}
	if r.SourceStream != "" && !r.hasAccepted {
		return fmt.Errorf("the input has no valid record of the stream %q", r.SourceStream)
	}
	return nil
}

func (r *Reader) readFile(name string, yield func(Record) bool) (err error) {
	in := r.Stdin
	if name == "-" {
		name = "stdin"
	} else {
		opened, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("can't read %s: %w", name, errors.Unwrap(err))
		}
		defer opened.Close()
		in = opened
	}
	f := &file{Reader: r, source: newSource(name, in), yield: yield, warned: map[string]bool{}}
	if r.Format != Lines {
		err = f.checkStart()
	}
	switch {
	case err != nil:
	case r.Format == CSV:
		err = f.readCSV()
	case r.Format == JSON, r.Format == Export:
		err = f.readJSON()
	default:
		err = f.readLines()
	}
	return cmp.Or(f.failure(), err)
}

// A file is the state of reading one file.
type file struct {
	*Reader
	*source
	yield   func(Record) bool
	yielded int64 // records, good or bad
	warned  map[string]bool
	isLog   bool // a line was no JSON, so JSON in later lines is part of the text
}

func (f *file) found(details Found) {
	details.File, details.Format = f.name, cmp.Or(f.Format, Lines)
	if f.Found != nil {
		f.Found(details)
	}
}

// warn reports the first warning with this format.
func (f *file) warn(at LineRange, format string, args ...any) {
	if !f.warned[format] {
		f.warned[format] = true
		f.Warn(at.String() + ": " + fmt.Sprintf(format, args...))
	}
}

// accept finds the key of a record, and yields the record. cell is its key's cell in CSV.
func (f *file) accept(at LineRange, data, cell []byte) error {
	if len(data) > f.Limit {
		return f.refuseLong(at)
	}
	if f.Keys.MayBeField && !f.hasAccepted {
		if err := f.checkFixedKey(data); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
	}
	key, err := f.key(data, cell)
	if err != nil {
		return f.refuse(at, err)
	}
	return f.send(Record{LineRange: at, Data: data, Key: key})
}

func (f *file) refuse(at LineRange, cause error) error {
	return f.send(Record{LineRange: at, Err: cause})
}

func (f *file) refuseLong(at LineRange) error {
	return f.refuse(at, fmt.Errorf("longer than the stream's record limit of %s: 'shardstream stream record-size' changes it", text.Bytes(f.Limit)))
}

func (f *file) send(r Record) error {
	f.yielded++
	f.hasAccepted = f.hasAccepted || r.Err == nil
	switch {
	case !f.yield(r):
		return errStop
	case f.yielded == maxRefused && !f.hasAccepted:
		return fmt.Errorf("the first %d records are all bad: check the format and the key option", maxRefused)
	}
	return nil
}
