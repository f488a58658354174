package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	indentedJSON   = regexp.MustCompile(`(?m)^(\[[ \t]*[\r\n]\s*["'{\[/]|(\[[ \t]*)?\{[ \t]*[\r\n]\s*["'/])`)
	logLine        = regexp.MustCompile(`(?m)^[\[<]?\w`) // indented JSON has no such line
	arrayOfObjects = regexp.MustCompile(`^\[\s*\{\s*"`)
)

// detectFormat chooses between lines and JSON for a file whose format the user has not stated. It chooses JSON only
// if lines would cut a value into pieces.
func (f *file) detectFormat() error {
	sample, end := f.formatSample()
	values, spansLines, jsonErr := scanJSON(sample)
	isCutOff := end != io.EOF && (end != errIdle || hasTwoLines(sample))
	if jsonErr == io.ErrUnexpectedEOF && isCutOff {
		jsonErr = nil // the value may end after the sample
	}
	switch {
	case jsonErr == nil && spansLines:
		f.format = JSON
		f.warn(f.here(), "read as JSON, because a value spans lines; --format lines puts each line as it is")
	case jsonErr == nil && values > 1 && bytes.IndexByte(sample, '\n') < 0 && hasLine(sample):
		f.format = JSON
		f.warn(f.here(), "read as JSON, because the lines end with CR alone")
	case jsonErr != nil && f.looksLikeIndentedJSON(sample, end):
		return fmt.Errorf("%s looks like indented JSON, but is not valid (%v): "+
			"--format json --dry-run names the bad records, and --format lines puts each line as it is", f.name, jsonErr)
	default:
		f.warnOfOtherFormat(sample, values, jsonErr == nil)
	}
	return nil
}

// formatSample returns the start of the file, and the reason why the sample ends. A pipe waits only if its first line
// is blank or is an incomplete value.
func (f *file) formatSample() (sample []byte, end error) {
	sample, end = f.peekUntil(hasLine)
	first := firstLine(sample)
	if f.isRegular || len(first) == 0 || isIncomplete(first) {
		sample, end = f.sample(patience)
	}
	if end == errIdle && len(first) > 0 && !hasTwoLines(sample) {
		sample, end = f.peekWithin(longPatience, hasTwoLines)
	}
	return sample, end
}

func hasTwoLines(b []byte) bool { return hasLine(bytes.TrimSpace(b)) }

func (f *file) extension() string { return strings.ToLower(filepath.Ext(f.name)) }

// looksLikeIndentedJSON reports whether a sample is meant as indented JSON, and is not a log that quotes some.
func (f *file) looksLikeIndentedJSON(sample []byte, end error) bool {
	indented := indentedJSON.FindIndex(bytes.TrimSpace(sample))
	mayBeLog := end == nil || end == errIdle || logLine.Match(sample)
	return indented != nil && (f.extension() == ".json" || indented[0] == 0 && !mayBeLog)
}

// warnOfOtherFormat warns if a file that is read as lines looks like JSON or CSV. values is the number of JSON values
// at the start of the sample, and isJSON says that the sample has nothing else.
func (f *file) warnOfOtherFormat(sample []byte, values int, isJSON bool) {
	first, extension := firstLine(sample), f.extension()
	switch {
	case isJSON && values <= 1 && arrayOfObjects.Match(first):
		f.warn(f.here(), "the whole array becomes one record; --format json puts each element, and --format lines ends this warning")
	case !isJSON && (extension == ".json" || extension == ".jsonl" || extension == ".ndjson"):
		f.warn(f.here(), "not all of the file is JSON, but each line becomes a record; --format json puts only the valid ones")
	case !isJSON && len(first) > 1 && isIncomplete(first):
		f.warn(f.here(), "this JSON value does not end on its line, but each line becomes a record; --format json reads whole values")
	case values == 0 && (extension == ".csv" || extension == ".tsv" || startsWithTable(sample)):
		f.warn(f.here(), "each line becomes a record as it is, also a header; "+
			"--format csv reads the table, and --format lines ends this warning")
	}
}

var errNoValue = errors.New("it has text outside of objects and arrays")

// scanJSON counts the objects and arrays at the start of b. spansLines includes a last value that is incomplete.
func scanJSON(b []byte) (values int, spansLines bool, err error) {
	for d := json.NewDecoder(bytes.NewReader(b)); ; values++ {
		rest := bytes.TrimLeft(b[d.InputOffset():], " \t\r\n")
		if len(rest) == 0 {
			return values, spansLines, nil
		}
		if rest[0] != '{' && rest[0] != '[' {
			return values, spansLines, errNoValue
		}
		var value json.RawMessage
		if err := d.Decode(&value); err == io.ErrUnexpectedEOF {
			return values, spansLines || hasLine(rest), err
		} else if err != nil && values > 0 && len(firstLine(rest)) > 1 { // such as "[INFO] ready"
			return values, spansLines, errNoValue
		} else if err != nil {
			return values, spansLines, err
		}
		spansLines = spansLines || hasLine(value)
	}
}

func isIncomplete(line []byte) bool {
	_, _, err := scanJSON(line)
	return err == io.ErrUnexpectedEOF
}

// startsWithTable reports whether the first line has names for columns of numbers.
func startsWithTable(sample []byte) bool {
	for _, separator := range []byte(separators) {
		if g := parseGrid(sample, separator, 1); len(g) > 2 && g.startsTable(0) && g.namesValues(0) {
			return true
		}
	}
	return false
}
