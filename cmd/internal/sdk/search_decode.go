package sdk

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"shardstream/internal/jsonscan"
)

// maxStepMatches is the most matches that a gateway returns in one step.
const maxStepMatches = 10_000

// decode reads a step's response. It reads the matches in place, because encoding/json would take most of an export's time.
func (a *searchAnswer) decode(body []byte) (err error) {
	if body = jsonscan.Trim(body); !jsonscan.IsObject(body) || !jsonscan.Valid(body) {
		return errors.New("the response is not a JSON object")
	}
	for name, rest := jsonscan.Next(body[1:]); name != nil; name, rest = jsonscan.Next(rest) {
		if array := skipSeparators(rest); string(name) == `"records"` && jsonscan.IsArray(array) {
			rest, err = a.decodeMatches(array)
		} else {
			var value []byte
			value, rest = jsonscan.Next(rest)
			err = json.Unmarshal(fmt.Appendf(nil, "{%s:%s}", name, value), a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// decodeMatches reads the array at the start of b, and returns the bytes after it. It passes over each byte only once.
func (a *searchAnswer) decodeMatches(b []byte) (rest []byte, err error) {
	a.Records = make([]searchMatch, 0, min(bytes.Count(b, []byte("}")), maxStepMatches))
	for rest = skipSeparators(b[1:]); jsonscan.IsObject(rest); rest = skipSeparators(rest) {
		var m searchMatch
		if rest, err = m.decode(rest); err != nil {
			return nil, err
		}
		a.Records = append(a.Records, m)
	}
	if rest[0] != ']' {
		return nil, errors.New("a match is not a JSON object")
	}
	return rest[1:], nil
}

// decode reads the object at the start of b, and returns the bytes after it.
func (m *searchMatch) decode(b []byte) (rest []byte, err error) {
	for rest = skipSeparators(b[1:]); rest[0] != '}'; rest = skipSeparators(rest) {
		var name, value []byte
		name, rest = jsonscan.Next(rest)
		value, rest = jsonscan.Next(rest)
		switch string(name) {
		case `"shard"`:
			var n uint64
			n, err = strconv.ParseUint(string(value), 10, 32)
			m.Shard = uint32(n)
		case `"sequence"`:
			m.Sequence = string(jsonscan.Text(value))
		case `"key"`:
			m.Key = string(jsonscan.Text(value))
		case `"arrivalMs"`:
			m.ArrivalMs, err = strconv.ParseInt(string(value), 10, 64)
		case `"data"`:
			m.Data, err = base64.StdEncoding.AppendDecode(nil, jsonscan.Text(value))
		case `"part"`:
			m.Part = new(int)
			*m.Part, err = strconv.Atoi(string(value))
		case `"gzip"`:
			m.Gzip = string(value) == "true"
		}
		if err != nil {
			return nil, err
		}
	}
	return rest[1:], nil
}

// skipSeparators returns b from its next value or closing bracket on. In valid JSON, there always is one.
func skipSeparators(b []byte) []byte {
	for b[0] == ',' || b[0] == ':' || b[0] <= ' ' {
		b = b[1:]
	}
	return b
}
