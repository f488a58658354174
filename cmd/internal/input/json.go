package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// readJSON yields JSON lines, objects that span lines, and the elements of arrays of objects.
func (f *file) readJSON() error {
	f.maxValue = f.Limit
	if f.format == Export {
		f.maxValue = maxEnvelope
	} else if f.isRegular {
		if err := f.checkEncoding(); err != nil {
			return err
		}
	}
	inArray := false
	for {
		c, ok := f.nextToken()
		at := f.here()
		switch {
		case !ok && inArray && f.failure() == nil:
			return f.refuse(at, errors.New("the array has no closing ]: the file may be incomplete"))
		case !ok:
			return f.failure()
		case inArray && (c == ',' || c == ']'):
			inArray = c == ','
		case !inArray && f.Format == "" && f.startsText(c):
			if err := f.readText(at, c); err != nil {
				return err
			}
		case !inArray && c == '[' && f.startsRecords():
			inArray = true
		default:
			if err := f.readValue(at, c, inArray); err != nil {
				return err
			}
		}
	}
}

// startsText reports whether the line that starts with first can't be JSON.
func (f *file) startsText(first byte) bool {
	rest := f.peek(hasLine)
	if i := bytes.IndexAny(rest, "\r\n"); i >= 0 {
		rest = rest[:i]
	}
	_, _, err := scanJSON(append([]byte{first}, rest...))
	return err != nil && err != io.ErrUnexpectedEOF
}

// readText yields a line of a log that only starts with indented JSON. f.held has its indentation.
func (f *file) readText(at LineRange, first byte) error {
	for c, ok := first, true; ok && c != '\n'; c, ok = f.next() {
		f.hold(c)
	}
	if err := f.failure(); err != nil {
		return err
	}
	return f.acceptText(at, f.held)
}

func (f *file) acceptText(at LineRange, line []byte) error {
	f.warn(at, "not JSON, so the line is put as text")
	return f.accept(at, bytes.Clone(line), nil)
}

// hold adds c to f.held, up to one byte above the limit.
func (f *file) hold(c byte) {
	if len(f.held) <= f.maxValue {
		f.held = append(f.grow(f.held, 1), c)
	}
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' }

// nextToken returns the next byte after white space, and after the BOM of an appended file. It leaves the indentation in f.held.
func (f *file) nextToken() (c byte, ok bool) {
	f.held = f.held[:0]
	for {
		if c, ok = f.next(); ok && c == utf8BOM[0] {
			if rest, _ := f.in.Peek(2); string(rest) == utf8BOM[1:] {
				_, _ = f.in.Discard(2)
				continue
			}
		}
		if !ok || !isSpace(c) {
			return c, ok
		}
		if f.hold(c); c == '\n' {
			f.held = f.held[:0]
		}
	}
}

// startsRecords reports whether the array that just opened holds records. An array such as [1,2] is a record itself.
func (f *file) startsRecords() bool {
	rest := bytes.TrimLeft(f.peek(func(b []byte) bool { return len(bytes.TrimLeft(b, " \t")) > 0 }), " \t")
	return len(rest) == 0 || strings.IndexByte("{]\r\n", rest[0]) >= 0
}

// readValue yields the value that starts with first. A value on a line of its own stays as written, and others
// lose their white space.
func (f *file) readValue(at LineRange, first byte, inArray bool) error {
	at.Last = f.scanValue(first, inArray)
	if err := f.failure(); err != nil {
		return err
	}
	if f.format == Export {
		return f.acceptExported(at, f.held)
	}
	if len(f.held) > f.Limit {
		return f.refuseLong(at)
	}
	decode, err := f.decoder(at, f.held)
	if err != nil {
		return f.refuse(at, err)
	}
	value := decode(bytes.TrimRight(f.held, " \t\n"))
	if !inArray && at.Last == at.Line && json.Valid(value) {
		return f.accept(at, bytes.Clone(value), nil)
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, value); err != nil {
		if f.Format == "" && !inArray && at.Last == at.Line {
			return f.acceptText(at, value)
		}
		return f.refuse(at, fmt.Errorf("not JSON: %w", err))
	}
	return f.accept(at, compact.Bytes(), nil)
}

// scanValue reads a value into f.held, up to one byte above the limit, and returns the number of its last line. It
// only finds the value's end. An incomplete object ends before a line that starts another one.
func (f *file) scanValue(first byte, inArray bool) (lastLine int64) {
	var (
		objects, arrays   int // open ones
		inString, escaped bool
		previous          byte // the last byte that is not white space
		compact           = inArray
	)
	f.held = f.held[:0]
	for c, ok := first, true; ok; c, ok = f.next() {
		switch {
		case c == '\n':
			if !inArray && (first != '{' || objects <= 0 || f.startsObject(arrays > 0 && !inString && (previous == '[' || previous == ','))) {
				return lastLine
			}
			inString, escaped, compact = false, false, true
		case inString:
			inString, escaped = escaped || c != '"', !escaped && c == '\\'
		case inArray && objects <= 0 && arrays <= 0 && (c == ',' || c == ']'):
			f.back(c)
			return lastLine
		case c == '"':
			inString = true
		case c == '{':
			objects++
		case c == '}':
			objects--
		case c == '[':
			arrays++
		case c == ']':
			arrays--
		}
		if !isSpace(c) {
			previous, lastLine = c, f.line
		} else if compact && !inString && c != '\n' && strings.IndexByte("{[,:\n ", f.held[len(f.held)-1]) >= 0 {
			continue // indentation does not count towards the limit
		}
		f.hold(c)
	}
	return lastLine
}

// startsObject reports whether the next line starts a new record, unless the open value expects an element.
func (f *file) startsObject(expectsElement bool) bool {
	c, ok := f.next()
	if ok {
		f.back(c)
	}
	return !expectsElement && (c == '{' || f.Format == "" && (c == '[' || logLine.Match([]byte{c})))
}
