package client

import (
	"bytes"
	"encoding/json"
	"strconv"

	"shardstream/internal/jsonscan"
)

// PutResult is one record's part of a PutRecords answer. The slices point into
// the answer.
type PutResult struct {
	ShardID, SequenceNumber []byte
	ErrorCode               []byte // empty: stored
}

// AllStored reports whether a PutRecords answer counts no failed record. It does not
// read the records.
func AllStored(body []byte) bool {
	key := []byte(`"FailedRecordCount"`)
	i := bytes.Index(body[:min(len(body), 128)], key)
	if i < 0 {
		i = bytes.LastIndex(body, key)
	}
	if i < 0 {
		return false
	}
	rest := bytes.TrimLeft(body[i+len(key):], ": \t\r\n")
	return len(rest) >= 2 && rest[0] == '0' && (rest[1] < '0' || rest[1] > '9')
}

// ScanPutRecords yields the results of a PutRecords answer in order.
func ScanPutRecords(body []byte, yield func(PutResult)) bool {
	s := scanner{b: body}
	return s.object(func(key []byte) bool {
		if string(key) != "Records" {
			return s.skip()
		}
		return s.array(func() bool {
			r, ok := s.putResult()
			if ok {
				yield(r)
			}
			return ok
		})
	})
}

func ScanPutRecord(body []byte) (PutResult, bool) {
	s := scanner{b: body}
	r, ok := s.putResult()
	return r, ok && len(r.SequenceNumber) > 0
}

func (s *scanner) putResult() (r PutResult, ok bool) {
	ok = s.object(func(key []byte) bool {
		switch string(key) {
		case "ShardId":
			return s.text(&r.ShardID)
		case "SequenceNumber":
			return s.text(&r.SequenceNumber)
		case "ErrorCode":
			return s.text(&r.ErrorCode)
		}
		return s.skip()
	})
	return r, ok
}

// Got is one record of a GetRecords answer. The slices point into the answer;
// Data is base64.
type Got struct {
	Data, PartitionKey, SequenceNumber []byte
	ReceiptHandle                      []byte // only from a queue
}

// GotRecords holds the members of a GetRecords answer or an event other than the records.
type GotRecords struct {
	Next         []byte // iterator or sequence number to continue from; empty at the end of a closed shard
	BehindMillis int64
}

// ScanGetRecords yields the records of a GetRecords or ReceiveQueueRecords answer, or of an event
// of a SubscribeToShard, in order.
func ScanGetRecords(body []byte, yield func(Got)) (g GotRecords, ok bool) {
	s := scanner{b: body}
	ok = s.object(func(key []byte) bool {
		switch string(key) {
		case "NextShardIterator", "ContinuationSequenceNumber":
			return s.text(&g.Next)
		case "MillisBehindLatest":
			number := s.value()
			g.BehindMillis, _ = strconv.ParseInt(string(number), 10, 64)
			return number != nil
		case "Records", "QueueRecords":
			return s.array(func() bool {
				var r Got
				ok := s.object(func(key []byte) bool {
					switch string(key) {
					case "Data":
						return s.text(&r.Data)
					case "ReceiptHandle":
						return s.text(&r.ReceiptHandle)
					case "PartitionKey":
						return s.text(&r.PartitionKey)
					case "SequenceNumber":
						return s.text(&r.SequenceNumber)
					}
					return s.skip()
				})
				if ok {
					yield(r)
				}
				return ok
			})
		}
		return s.skip()
	})
	return g, ok
}

// CountSuccessful returns the number of successful entries in an AcknowledgeQueueRecords answer.
func CountSuccessful(body []byte) (n int) {
	for range jsonscan.Elements(jsonscan.Member(jsonscan.Trim(body), "Successful")) {
		n++
	}
	return n
}

// scanner reads JSON once, forward. It accepts all valid JSON and some invalid JSON. It
// does not decode escapes in strings, because ids, numbers and base64 have none.
type scanner struct {
	b []byte
	i int
}

// peek skips white space and returns the next byte, 0 at the end.
func (s *scanner) peek() byte {
	for ; s.i < len(s.b); s.i++ {
		if c := s.b[s.i]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

func (s *scanner) take(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.i++
	return true
}

// object reads an object and calls member with each key. member must read the value.
func (s *scanner) object(member func(key []byte) bool) bool {
	if !s.take('{') {
		return false
	}
	if s.take('}') {
		return true
	}
	for {
		var key []byte
		if !s.text(&key) || !s.take(':') || !member(key) {
			return false
		}
		if s.take('}') {
			return true
		}
		if !s.take(',') {
			return false
		}
	}
}

// array reads an array and calls element to read each element.
func (s *scanner) array(element func() bool) bool {
	if !s.take('[') {
		return false
	}
	if s.take(']') {
		return true
	}
	for {
		if !element() {
			return false
		}
		if s.take(']') {
			return true
		}
		if !s.take(',') {
			return false
		}
	}
}

// value reads a whole value, and returns it as it is written. It returns nil if none follows.
func (s *scanner) value() []byte {
	value, rest := jsonscan.Next(s.b[s.i:])
	s.i = len(s.b) - len(rest)
	return value
}

// text reads a value. It sets dst to the content of a string, and to nil for any other value, such as null.
func (s *scanner) text(dst *[]byte) bool {
	value := s.value()
	*dst = nil
	if jsonscan.IsString(value) && len(value) > 1 {
		*dst = value[1 : len(value)-1]
	}
	return value != nil
}

func (s *scanner) skip() bool { return s.value() != nil }

// ErrorCode returns the AWS error code of a failure: the part of __type after the last
// "#". It returns "" if there is none.
func ErrorCode(body []byte) string {
	code := jsonscan.Member(jsonscan.Trim(body), "__type")
	if !jsonscan.IsString(code) {
		return ""
	}
	code = jsonscan.Text(code)
	return string(code[bytes.LastIndexByte(code, '#')+1:])
}

// ErrorMessage returns the message of a failure, or of the first failed record in a PutRecords answer.
func ErrorMessage(body []byte) string {
	var answer struct {
		Message string
		Records []struct{ ErrorMessage string }
	}
	_ = json.Unmarshal(body, &answer) // a proxy's answer has no message
	for _, r := range answer.Records {
		if r.ErrorMessage != "" {
			return r.ErrorMessage
		}
	}
	return answer.Message
}
