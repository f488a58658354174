package sdk

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"shardstream/internal/jsonscan"
)

// decode reads a step's response. It reads the matches in place, because encoding/json would take most of an export's time.
func (a *searchAnswer) decode(body []byte) error {
	if body = jsonscan.Trim(body); !jsonscan.IsObject(body) || !jsonscan.Valid(body) {
		return errors.New("the response is not a JSON object")
	}
	for name, value := range jsonscan.Members(body) {
		if string(name) != `"records"` {
			if err := json.Unmarshal(fmt.Appendf(nil, "{%s:%s}", name, value), a); err != nil {
				return err
			}
			continue
		}
		for object := range jsonscan.Elements(value) {
			var m searchMatch
			if err := m.decode(object); err != nil {
				return err
			}
			a.Records = append(a.Records, m)
		}
	}
	return nil
}

func (m *searchMatch) decode(object []byte) (err error) {
	for name, value := range jsonscan.Members(object) {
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
			return err
		}
	}
	return nil
}
