package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"shardstream/internal/arena"
	"shardstream/internal/jsonscan"
)

// These errors describe lines that the user may have meant in another format.
var (
	errJSONArray   = errors.New("this is a JSON array: --format json puts each element, and --format lines puts the line as it is")
	errJSONValues  = errors.New("the line has several JSON values: --format json puts each value, and --format lines puts the line as it is")
	errJSONSpans   = errors.New("a JSON value does not end on its line: --format json puts whole values, and --format lines puts each line as it is")
	errExported    = errors.New("this is an exported record: --format export restores its partition key and data, and --format lines puts the line as it is")
	errCarriageEnd = errors.New(`the lines end with CR alone: use --format csv or json, or convert them with tr '\r' '\n'; --format lines puts them as one record`)
)

// readLines yields each line without its "\n" or "\r\n". All other bytes stay as they are.
func (f *file) readLines() error {
	f.found(Found{})
	var copies arena.Arena
	for f.advance() {
		line := copies.Clone(f.chunk)
		for !f.endsLine && f.advance() {
			if len(line) <= f.Limit+len("\r\n") { // of a longer line, a start above the limit is enough
				line = append(line, f.chunk...)
			}
		}
		if f.failure() != nil {
			break
		}
		if err := f.acceptLine(bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))); err != nil {
			return err
		}
	}
	return nil
}

func (f *file) acceptLine(line []byte) error {
	at := f.here()
	if (f.Keys.Field > 0 || f.Keys.Regexp != nil) && len(bytes.TrimSpace(line)) == 0 {
		return nil // an empty row has no key, and is skipped as in JSON and CSV
	}
	err := f.checkLine(line)
	switch {
	case err == nil:
		return f.accept(at, line, nil)
	case f.yielded == 0, err == errJSONSpans: // the following lines are no records either
		return fmt.Errorf("%s: %w", at, err)
	}
	return f.refuse(at, err)
}

// checkLine fails unless the user has stated the format, or the line is text that is a whole record in itself.
func (f *file) checkLine(line []byte) error {
	if f.Format == Lines || len(line) > f.Limit { // accept refuses a long line
		return nil
	}
	if err := f.checkText(line); err != nil {
		return err
	}
	if f.line == 1 && f.err == io.EOF && bytes.IndexByte(line, '\r') >= 0 {
		return errCarriageEnd
	}
	line = jsonscan.Trim(line)
	// A line in its only pair of braces has neither several values nor an open one, so it needs no parsing.
	isFlat := bytes.Count(line, []byte("{")) == 1 && bytes.HasSuffix(line, []byte("}"))
	switch isObject := jsonscan.IsObject(line) && (isFlat || jsonscan.Valid(line)); {
	case isObject && isExported(line):
		return errExported
	case !isObject && len(line) > 0 && !f.isLog:
		err := checkNotJSON(line)
		f.isLog = err == nil
		return err
	}
	return nil
}

// checkNotJSON fails if a line consists of JSON objects and arrays, of which the last may be incomplete. A line such as
// "[INFO] ready" or "[1] done" passes.
func checkNotJSON(line []byte) error {
	for values := 1; jsonscan.IsObject(line) || jsonscan.IsArray(line); values++ {
		value, rest := jsonscan.Next(line)
		isValid := jsonscan.Valid(value)
		switch {
		case len(rest) > 0 && isValid:
			line = bytes.TrimLeft(rest, " \t,")
		case len(rest) > 0:
			return nil
		case isValid && values == 1:
			return errJSONArray
		case isValid:
			return errJSONValues
		case isIncomplete(value):
			return errJSONSpans
		default:
			return nil
		}
	}
	return nil
}

// isIncomplete reports whether a line starts a JSON value that the next line could continue.
func isIncomplete(line []byte) bool {
	decoder := json.NewDecoder(io.MultiReader(bytes.NewReader(line), strings.NewReader("\n")))
	return errors.Is(decoder.Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}
