package delivery

import (
	"bytes"
	"iter"

	"shardstream/internal/jsonscan"
	"shardstream/internal/payload"
	"shardstream/stream"
)

// Dead letters name parts by their numbers, so the rules in this file must never change for an existing keys.Version.

const jsonSpace = " \t\r\n"

// partsOf returns the parts of a record: the user records of a KPL aggregate, and in the format JSON their values.
// It returns nil if the record is a single unit.
func partsOf(format string, data []byte) iter.Seq[[]byte] {
	content := payload.Open(stream.Record{Data: data})
	if !content.IsAggregate() {
		return jsonParts(format, data)
	}
	return func(yield func([]byte) bool) {
		for _, user := range content.Parts {
			values := jsonParts(format, user.Data)
			if values == nil {
				if !yield(user.Data) {
					return
				}
				continue
			}
			for value := range values {
				if !yield(value) {
					return
				}
			}
		}
	}
}

func jsonParts(format string, data []byte) iter.Seq[[]byte] {
	switch {
	case format != "JSON" || jsonscan.Valid(data):
		return nil
	case isSequence(data):
		return values(data)
	case isJSONLines(data):
		return lines(data)
	}
	return nil
}

// isSequence reports whether data consists of valid JSON values.
func isSequence(data []byte) (valid bool) {
	for value := range values(data) {
		if valid = jsonscan.Valid(value); !valid {
			break
		}
	}
	return valid
}

// values yields what looks like the JSON values of data. It drops only the space between them.
func values(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for text := bytes.Trim(data, jsonSpace); len(text) > 0; {
			_, rest := jsonscan.Next(text)
			if !yield(text[:len(text)-len(rest)]) {
				return
			}
			text = bytes.TrimLeft(rest, jsonSpace)
		}
	}
}

// isJSONLines reports whether data has a line that is an object of its own. A line inside of a truncated array or
// indented object is none.
func isJSONLines(data []byte) bool {
	first, _, _ := bytes.Cut(bytes.TrimLeft(data, jsonSpace), []byte("\n"))
	first = bytes.TrimRight(first, jsonSpace)
	opensArray := jsonscan.IsArray(first) && !jsonscan.Valid(first)
	if opensArray || bytes.HasSuffix(first, []byte("{")) || bytes.HasSuffix(first, []byte("[")) {
		return false
	}
	for line := range bytes.Lines(data) {
		if isObjectLine(line) {
			return true
		}
	}
	return false
}

func isObjectLine(line []byte) bool { return jsonscan.IsObject(line) && jsonscan.Valid(line) }

// lines yields the lines of data that are not blank. An indented line stays with the line before it, unless that is a
// complete object, so that no fragment of a broken value counts as a value.
func lines(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start, end, complete := 0, 0, false // the part so far is data[start:end]
		flush := func() bool {
			part := bytes.Trim(data[start:end], jsonSpace)
			start = end
			return len(part) == 0 || yield(part)
		}
		for line := range bytes.Lines(data) {
			continues := !complete && bytes.ContainsAny(line[:1], jsonSpace+"]}")
			if !continues && !flush() {
				return
			}
			end += len(line)
			complete = isObjectLine(line)
		}
		flush()
	}
}
