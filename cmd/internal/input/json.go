package input

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"

	"shardstream/internal/jsonscan"
	"shardstream/internal/text"
)

// maxValue bounds the memory for one JSON value. It has room for an exported record of 10 MiB in which every byte is
// escaped as \u0000.
const maxValue = 64 << 20

const jsonSpace = " \t\r\n"

// A syntaxError describes JSON that can't be decoded. Other errors of this file come from the consumer of the records.
type syntaxError struct{ error }

// classicWords gives the errors of jsontext the words of encoding/json, which all our other messages about JSON have.
var classicWords = strings.NewReplacer(
	"at start of value", "looking for beginning of value",
	"at start of string", "looking for beginning of object key string",
	"after object value", "after object key:value pair",
	"object name", "object key",
	"in number", "in numeric literal",
)

// decodingError returns the syntaxError for an error of a decoder. It omits the decoder's byte offset, which does
// not count from the start of the file.
func decodingError(err error) error {
	invalid, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errLong) {
		return syntaxError{err}
	}
	reason := invalid.Err.Error()
	if !strings.Contains(reason, " in literal") {
		reason, _, _ = strings.Cut(reason, " (expecting")
	}
	return syntaxError{errors.New(classicWords.Replace(reason))}
}

// readJSON yields each top-level value, and each element of a top-level array.
func (f *file) readJSON() error {
	f.found(Found{})
	f.acceptCR()
	isJSONLines := false // the last valid value had a line of its own
	for f.skipSpace() {
		line, yielded := f.line, f.yielded
		startsLine := f.startsLine && len(bytes.TrimLeft(f.chunk[:f.used], jsonSpace)) == 0
		value := bytes.TrimRight(f.chunk[f.used:], jsonSpace)
		// Most input has one value on each line. jsonscan checks such a line faster than jsontext does.
		if startsLine && f.endsLine && !jsonscan.IsArray(value) && jsonscan.Valid(value) {
			f.used, isJSONLines = len(f.chunk), true
			if err := f.acceptValue(f.here(), value); err != nil {
				return err
			}
			continue
		}
		err := f.decodeValue()
		if syntax, ok := errors.AsType[syntaxError](err); ok {
			amongLines := isJSONLines && startsLine && f.yielded == yielded
			err = f.skipBadValue(line, syntax.error, amongLines)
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
	rest := f.chunk[f.used:]
	// A record may repeat a name. acceptValue refuses invalid UTF-8 with better advice, and reading then continues.
	decoder := jsontext.NewDecoder(f.source, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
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
		// Give back what the decoder has read ahead. It is part of the current chunk, because a source returns one chunk at a
		// time.
		f.used -= len(decoder.UnreadBuffer())
	}
	return err
}

// decodeElements yields each element of the array that the decoder reads next.
func (f *file) decodeElements(decoder *jsontext.Decoder) error {
	_, _ = decoder.ReadToken()                        // the caller has seen the bracket
	for decoder.PeekKind() != jsontext.KindEndArray { // if the peek fails, decodeRecord gets its error
		if err := f.decodeRecord(decoder, true); err != nil {
			return err
		}
		f.startRecord(maxValue)
	}
	if _, err := decoder.ReadToken(); err != nil {
		return decodingError(err)
	}
	return nil
}

// decodeRecord yields the decoder's next value. An element, or a value that spans lines, loses its white space.
func (f *file) decodeRecord(decoder *jsontext.Decoder, isElement bool) error {
	value, err := decoder.ReadValue()
	if err != nil {
		return decodingError(err)
	}
	if jsonscan.IsNumber(value) { // the decoder ends a number at any other byte, and at the end of a truncated file
		switch next := decoder.UnreadBuffer(); {
		case len(next) == 0:
			return syntaxError{io.ErrUnexpectedEOF}
		case !bytes.ContainsAny(next[:1], ",]"+jsonSpace):
			return syntaxError{fmt.Errorf("invalid character %q after a number", next[0])}
		}
	}
	at := f.from(f.line - int64(bytes.Count(value, []byte("\n"))))
	if isElement || at.Last > at.Line {
		value = value.Clone() // the original is a part of the decoder's buffer
		_ = value.Compact()   // the value is valid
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

// skipBadValue reports a syntax error in the top-level value that starts at a line. amongLines means that the previous value
// had a line of its own, as in JSON Lines. Only then does reading continue, because elsewhere the following lines could be
// pieces of the bad value.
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
	// The decoder has noticed only in the next line that the value was cut off. That line starts an object, so read it again.
	case amongLines && f.line == line+1 && f.startsLine && jsonscan.IsObject(f.chunk):
		f.used, cause = 0, errors.New("not JSON: the line ends in the middle of a value")
	default:
		return fmt.Errorf("%s: %w", f.here(), cause)
	}
	return f.refuse(LineRange{File: f.name, Line: line}, cause)
}
