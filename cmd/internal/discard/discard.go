// Package discard answers puts like a gateway, and stores nothing. `shardstream bench ceiling` measures against it.
package discard

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"shardstream/gateway/kinesis"
	"shardstream/stream"
)

// scratch holds the buffers of a request, which later requests reuse.
type scratch struct {
	body, data, answer []byte
	scan               kinesis.PutScan
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// Put decodes a put, hashes its partition keys and reports success. It uses neither the hashes nor the data: it only spends the
// CPU time that any gateway needs for them.
func Put(w http.ResponseWriter, r *http.Request) {
	op := strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "Kinesis_20131202.")
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	size := int(r.ContentLength)
	if size < 0 || size > 16<<20 {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.body = slices.Grow(s.body[:0], size)[:size]
	if _, err := io.ReadFull(r.Body, s.body); err != nil {
		return // the client has closed the connection
	}
	var ok bool
	if op == "PutRecords" {
		ok = s.scan.ScanPutRecords(kinesis.JSON, s.body)
	} else {
		ok = s.scan.ScanPutRecord(kinesis.JSON, s.body)
	}
	s.data = s.data[:0]
	for i := range s.scan.Entries {
		entry := &s.scan.Entries[i]
		stream.HashPartitionKey(entry.PartitionKey)
		var err error
		if s.data, err = entry.Data.AppendTo(s.data); err != nil {
			ok = false
		}
	}
	if !ok {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.answer = appendAnswer(s.answer[:0], len(s.scan.Entries), op == "PutRecords")
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	w.Header().Set("Content-Length", strconv.Itoa(len(s.answer)))
	_, _ = w.Write(s.answer) // fails only if the client has closed the connection
}

func appendAnswer(dst []byte, records int, batch bool) []byte {
	const record = `{"SequenceNumber":"%s","ShardId":"shardId-000000000000"}`
	number := stream.RecordSequence(0, 1_700_000_000, 0, 1_700_000_000)
	if !batch {
		return fmt.Appendf(dst, record, number)
	}
	dst = append(dst, `{"FailedRecordCount":0,"Records":[`...)
	for i := range records {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, `{"SequenceNumber":"`...)
		number.Counter = uint64(i) + 1
		dst = number.Append(dst)
		dst = append(dst, `","ShardId":"shardId-000000000000"}`...)
	}
	return append(dst, "]}"...)
}
