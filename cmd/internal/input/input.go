// Package input turns files into records and partition keys for the command put.
//
// It reads plain lines, JSON, CSV and exports. It first judges a sample of a file's start, and fails before the first record if the
// sample is ambiguous. It holds no more of a line than the largest record needs. After the sample, only a row that looks like a
// footer waits for more input. A bad line becomes a Record with an error, and reading continues after it. Each line that
// is left out gets a warning, unless it is blank.
//
// Ordered tables of rules find the titles above a CSV header (header_rules.go), and the totals and notes below it
// (row_rules.go). Each rule has an example.
package input

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"unicode/utf8"

	"shardstream/internal/text"
)

// The formats of a file.
const (
	Lines  = "lines"
	JSON   = "json"
	CSV    = "csv"
	Export = "export" // the JSON output of tail, search and cluster salvage
)

// A LineRange is a range of lines in a file, counted from 1.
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
}

// A Reader reads records from files, one file after the other.
type Reader struct {
	Files  []string // "-" is Stdin
	Stdin  io.Reader
	Format string // if empty, Lines, or JSON for a file whose values span lines
	Table  Table
	Keys   Keys
	Limit  int             // maximum size of a record's data, in bytes
	Warn   func(string)    // gets each kind of warning once for each file
	Found  func(Found)     // optional; called before the first record of each file
	Stop   <-chan struct{} // optional; once it is closed, no record waits for later lines

	SourceStream string // optional; selects one stream of a salvage file

	Counts Counts

	accepted, refused int64
	firstStream       string // the first source stream that an export names
}

// maxRefused is the number of bad records at the start of the input after which Read assumes wrong options.
const maxRefused = 20

// errStop means that the caller wants no more records.
var errStop = errors.New("stopped")

// Check returns the errors that the start of each file shows: a missing file, an archive, a header without the key's
// column. It does not read pipes, because they can be read only once. It reads a salvage file to its end, to find a second stream.
func (r *Reader) Check() error {
	firstStream := ""
	for _, name := range r.Files {
		trial := Reader{Format: r.Format, Table: r.Table, Keys: r.Keys, Limit: r.Limit, Warn: func(string) {}}
		trial.SourceStream, trial.firstStream = r.SourceStream, firstStream
		if name == "-" {
			if trial.Stdin = unreadPart(r.Stdin); trial.Stdin == nil {
				continue
			}
		} else if info, err := os.Stat(name); err != nil {
			return fileError(name, err)
		} else if info.IsDir() {
			return fmt.Errorf("%s is a directory: name the files in it", name)
		} else if !info.Mode().IsRegular() {
			continue
		}
		if err := trial.readFile(name, func(Record) bool { return trial.firstStream != "" }); err != nil && err != errStop {
			return err
		}
		firstStream = trial.firstStream
	}
	return nil
}

// unreadPart returns a second reader of the rest of a regular file, or nil for a pipe or a terminal.
func unreadPart(in io.Reader) io.Reader {
	switch in := in.(type) {
	case *io.SectionReader:
		return new(*in)
	case *os.File:
		if info, err := in.Stat(); err == nil && info.Mode().IsRegular() {
			if at, err := in.Seek(0, io.SeekCurrent); err == nil {
				return io.NewSectionReader(in, at, info.Size()-at)
			}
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
	if r.SourceStream != "" && r.accepted == 0 {
		return fmt.Errorf("the input has no valid record of the stream %q", r.SourceStream)
	}
	return nil
}

func (r *Reader) readFile(name string, yield func(Record) bool) error {
	f := &file{Reader: r, name: "stdin", isStdin: name == "-", yield: yield, line: 1, warned: map[string]bool{}}
	in := r.Stdin
	if !f.isStdin {
		opened, err := os.Open(name)
		if err != nil {
			return fileError(name, err)
		}
		defer opened.Close()
		f.name, in = name, opened
	}
	f.format, f.isRegular = cmp.Or(r.Format, Lines), unreadPart(in) != nil
	if err := f.open(in); err != nil {
		return err
	}
	if r.Format == "" && r.Keys.Field == 0 {
		if err := f.detectFormat(); err != nil {
			return err
		}
	}
	if f.format == CSV {
		return f.readCSV()
	}
	f.found(Found{})
	if f.format == JSON || f.format == Export {
		return f.readJSON()
	}
	return f.readLines()
}

func (f *file) found(details Found) {
	if details.File, details.Format = f.name, f.format; f.Found != nil {
		f.Found(details)
	}
}

func fileError(name string, err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return fmt.Errorf("can't read %s: %w", name, err)
}

// A file is the state of reading one file.
type file struct {
	*Reader
	name      string
	format    string
	isStdin   bool
	isRegular bool // no read waits for a writer
	yield     func(Record) bool
	warned    map[string]bool
	hasRecord bool         // accept was called
	maxValue  int          // the size limit of a JSON value in the file
	gzip      *gzip.Writer // reused by compress

	timed  *timedReader // the source of in
	in     *bufio.Reader
	err    error  // ended the input; io.EOF at its regular end
	line   int64  // the line of the next byte
	held   []byte // the record so far; reused
	unread []byte // next returns these bytes first
	sawCR  bool   // the previous byte of in was "\r"
	isUTF8 bool   // the file has shown that it is not Windows-1252

	isUTF16 bool // in converts the file, and replaces what is not valid by utf8.RuneError
}

// grow makes room in b for n more bytes. A large buffer gets its final size at once, because growing in steps
// would leave several times the limit as garbage.
func (f *file) grow(b []byte, n int) []byte {
	if len(b)+n > cap(b) && len(b) >= bufferSize {
		return slices.Grow(b, max(n, f.Limit+2*bufferSize-len(b)))
	}
	return b
}

// here returns the place of the next byte.
func (f *file) here() LineRange { return LineRange{File: f.name, Line: f.line} }

func (f *file) hasMore() bool { return f.err == nil || len(f.unread) > 0 }

// failure returns the error that ended the input, or nil.
func (f *file) failure() error {
	if f.err == nil || f.err == io.EOF {
		return nil
	}
	return fileError(f.here().String(), f.err)
}

// warn reports the first warning with this format.
func (f *file) warn(at LineRange, format string, args ...any) {
	if !f.warned[format] {
		f.warned[format] = true
		f.Warn(at.String() + ": " + fmt.Sprintf(format, args...))
	}
}

// leaveOut reports a line that is no part of the table.
func (f *file) leaveOut(at LineRange, line []byte, why string) {
	f.Counts.LeftOut.Add(1)
	f.Warn(fmt.Sprintf("%s: left out %.80q, because %s", at, line, why))
}

// accept yields a record. cell is its key's cell in CSV.
func (f *file) accept(at LineRange, data, cell []byte) error {
	f.warnOfExport(at, data)
	f.hasRecord = true
	if len(data) > f.Limit {
		return f.refuseLong(at)
	}
	if f.isUTF16 && bytes.ContainsRune(data, utf8.RuneError) {
		return f.refuse(at, errors.New("not valid UTF-16, or has the replacement character U+FFFD: save the file as UTF-8"))
	}
	key, err := f.key(at, data, cell)
	if err != nil {
		return f.refuse(at, err)
	}
	f.accepted++
	return f.send(Record{LineRange: at, Data: data, Key: key})
}

func (f *file) refuse(at LineRange, cause error) error {
	if err := f.send(Record{LineRange: at, Err: cause}); err != nil {
		return err
	}
	if f.refused++; f.refused == maxRefused && f.accepted == 0 {
		return fmt.Errorf("stopped at %s, because the first %d records are all bad: check the format and the key option", at, maxRefused)
	}
	return nil
}

func (f *file) refuseLong(at LineRange) error {
	return f.send(Record{LineRange: at, Err: fmt.Errorf("longer than the stream's record limit of %s", text.Bytes(f.Limit))})
}

func (f *file) send(r Record) error {
	if !f.yield(r) {
		return errStop
	}
	return nil
}
