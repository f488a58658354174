package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"shardstream/internal/jsonscan"
	"shardstream/internal/text"
)

// maxValue bounds the memory for one JSON value. It has room for an exported record of 10 MiB in which every byte is
// escaped as \u0000.
const maxValue = 64 << 20

const jsonSpace = " \t\r\n"

// A syntaxError describes JSON that can't be decoded. Other errors of this file come from the consumer of the records.
type syntaxError struct{ error }

// readJSON yields each top-level value, and each element of a top-level array.
func (f *file) readJSON() error {
	f.found(Found{})
	f.acceptCR()
	isJSONLines := false // the last valid value had a line of its own
	for f.skipSpace() {
		line, yielded := f.line, f.yielded
		startsLine := f.startsLine && len(bytes.TrimLeft(f.chunk[:f.used], jsonSpace)) == 0
		value := bytes.TrimRight(f.chunk[f.used:], jsonSpace)
		if startsLine && f.endsLine && !jsonscan.IsArray(value) && jsonscan.Valid(value) { // most input needs no decoder
			f.used, isJSONLines = len(f.chunk), true
			if err := f.acceptValue(f.here(), value); err != nil {
				return err
			}
			continue
		}
		err := f.decodeValue()
		if syntax, ok := errors.AsType[syntaxError](err); ok {
			err = f.skipBadValue(line, syntax.error, isJSONLines && startsLine && f.yielded == yielded)
		} else {
			isJSONLines = startsLine && f.line == line
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// skipSpace consumes white space, and reports whether more input follows.
func (f *file) skipSpace() bool {
	for f.fill() {
		f.used = len(f.chunk) - len(bytes.TrimLeft(f.chunk[f.used:], jsonSpace))
		if f.used < len(f.chunk) {
			return true
		}
	}
	return false
}

// decodeValue yields the next top-level value, or its elements, and consumes nothing after it.
func (f *file) decodeValue() error {
	rest, decoder := f.chunk[f.used:], json.NewDecoder(f.source)
	f.startRecord(maxValue)
	var err error
	switch {
	case jsonscan.IsArray(rest):
		err = f.decodeElements(decoder)
	case jsonscan.IsObject(rest), jsonscan.IsString(rest) && !f.endsLine:
		err = f.decodeRecord(decoder, false)
	default: // the decoder would take "2026-01-31 ready" for several numbers
		err = syntaxError{fmt.Errorf("%.40q is neither an object nor an array, nor a value on a line of its own", bytes.TrimSpace(rest))}
	}
	if err == nil {
		unread, _ := io.Copy(io.Discard, decoder.Buffered())
		f.used -= int(unread)
	}
	return err
}

func (f *file) decodeElements(decoder *json.Decoder) error {
	_, _ = decoder.Token() // the caller has seen the bracket
	for decoder.More() {
		if err := f.decodeRecord(decoder, true); err != nil {
			return err
		}
		f.startRecord(maxValue)
	}
	if _, err := decoder.Token(); err != nil {
		return syntaxError{err}
	}
	return nil
}

// decodeRecord yields the decoder's next value. An element, or a value that spans lines, loses its white space.
func (f *file) decodeRecord(decoder *json.Decoder, isElement bool) error {
	var value json.RawMessage
	if err := decoder.Decode(&value); err != nil {
		return syntaxError{err}
	}
	if jsonscan.IsNumber(value) { // the decoder ends a number at any other byte, and at the end of a truncated file
		if next, _ := io.ReadAll(io.LimitReader(decoder.Buffered(), 1)); len(next) == 0 {
			return syntaxError{io.ErrUnexpectedEOF}
		} else if !bytes.ContainsAny(next, ",]"+jsonSpace) {
			return syntaxError{fmt.Errorf("invalid character %q after a number", next[0])}
		}
	}
	at := f.from(f.line - int64(bytes.Count(value, []byte("\n"))))
	if isElement || at.Last > at.Line {
		var compact bytes.Buffer
		_ = json.Compact(&compact, value) // the value is valid
		value = compact.Bytes()
	}
	return f.acceptValue(at, value)
}

// acceptValue yields the record of a valid JSON value. It keeps no reference to the value.
func (f *file) acceptValue(at LineRange, value []byte) error {
	if err := f.checkText(value); err != nil {
		return f.refuse(at, err)
	}
	if f.Format == Export {
		return f.acceptExported(at, value)
	}
	return f.accept(at, bytes.Clone(value), nil)
}

// skipBadValue reports a syntax error in the top-level value that starts at a line. Reading continues only among JSON
// lines. Elsewhere, the following lines could be pieces of the bad value.
func (f *file) skipBadValue(line int64, cause error, amongLines bool) error {
	switch {
	case errors.Is(cause, errLong):
		cause = fmt.Errorf("a JSON value is longer than %s", text.Bytes(maxValue))
	case errors.Is(cause, io.ErrUnexpectedEOF), errors.Is(cause, io.EOF), len(f.chunk) == 0:
		cause = errors.New("the file is truncated in the middle of a JSON value")
	default:
		cause = fmt.Errorf("not JSON: %w", cause)
	}
	switch {
	case f.failure() != nil:
		return f.failure()
	case amongLines && f.line == line:
		f.finishLine()
	case amongLines && f.line == line+1 && f.startsLine && jsonscan.IsObject(f.chunk):
		f.used, cause = 0, errors.New("not JSON: the line ends in the middle of a value")
	default:
		return fmt.Errorf("%s: %w", f.here(), cause)
	}
	return f.refuse(LineRange{File: f.name, Line: line}, cause)
}
