package client

import (
	"bytes"
	"encoding/json"
	"strconv"

	"shardstream/internal/jsonscan"
)

// AllStored reports whether a PutRecords answer counts no failed record. It does not
// read the records.
func AllStored(body []byte) bool {
	key := []byte(`"FailedRecordCount"`)
	// The field comes either before the records or after them, so two short searches avoid a pass over the whole body.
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
	c := &jsonscan.Cursor{Rest: body}
	for c.Open('{'); c.More(); {
		switch string(text(c)) {
		case "NextShardIterator", "ContinuationSequenceNumber":
			g.Next = text(c)
		case "MillisBehindLatest":
			g.BehindMillis, _ = strconv.ParseInt(string(c.Next()), 10, 64)
		case "Records", "QueueRecords":
			for c.Open('['); c.More(); {
				if r := scanRecord(c); !c.Failed {
					yield(r)
				}
			}
		default:
			c.Next()
		}
	}
	return g, !c.Failed
}

func scanRecord(c *jsonscan.Cursor) (r Got) {
	for c.Open('{'); c.More(); {
		switch name, value := text(c), text(c); string(name) {
		case "Data":
			r.Data = value
		case "ReceiptHandle":
			r.ReceiptHandle = value
		case "PartitionKey":
			r.PartitionKey = value
		case "SequenceNumber":
			r.SequenceNumber = value
		}
	}
	return r
}

// CountSuccessful returns the number of successful entries in an AcknowledgeQueueRecords answer.
func CountSuccessful(body []byte) (n int) {
	for range jsonscan.Elements(jsonscan.Member(jsonscan.Trim(body), "Successful")) {
		n++
	}
	return n
}

// text consumes a value. It returns the content of a string, and nil for any other value, such as null. It does not
// decode escapes, because ids, numbers and base64 have none.
func text(c *jsonscan.Cursor) []byte {
	if value := c.Next(); jsonscan.IsString(value) {
		return value[1 : len(value)-1]
	}
	return nil
}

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
