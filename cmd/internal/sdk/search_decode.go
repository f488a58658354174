package sdk

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"

	"shardstream/internal/jsonscan"
)

// maxStepMatches is the most matches that a gateway returns in one step.
const maxStepMatches = 10_000

// decode reads a step's response, and reports whether it is valid. It scans the matches by hand, because encoding/json takes
// three times as long, and would double the time of an export. Each other field goes through encoding/json, as an object with
// only that field.
func (a *searchAnswer) decode(body []byte) bool {
	c := &jsonscan.Cursor{Rest: body}
	for c.Open('{'); c.More(); {
		if name := c.Next(); string(name) == `"records"` {
			// Each match ends with a brace, so their count bounds the number of matches.
			a.Records = make([]searchMatch, 0, min(bytes.Count(c.Rest, []byte("}")), maxStepMatches))
			for c.Open('['); c.More(); {
				a.Records = append(a.Records, decodeMatch(c))
			}
		} else if json.Unmarshal(fmt.Appendf(nil, "{%s:%s}", name, c.Next()), a) != nil {
			return false
		}
	}
	return !c.Failed && (a.Done || len(a.Cursor) > 0)
}

func decodeMatch(c *jsonscan.Cursor) (m searchMatch) {
	for c.Open('{'); c.More(); {
		var err error
		switch name, value := c.Next(), c.Next(); string(name) {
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
		case `"valueIndex"`:
			m.ValueIndex = new(int)
			*m.ValueIndex, err = strconv.Atoi(string(value))
		case `"gzip"`:
			m.Gzip = string(value) == "true"
		}
		c.Failed = c.Failed || err != nil
	}
	return m
}
