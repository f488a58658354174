// Command ceiling measures puts to a server that decodes and answers like a gateway, but stores
// nothing. The result is an upper bound for a gateway with the same client and machine. `make
// bench` runs this command.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/stream"
)

func main() {
	batch := flag.Int("batch", 100, "records in one PutRecords; 0 measures PutRecord")
	load := bench.Load{Keys: 1000}
	flag.IntVar(&load.Connections, "connections", 4, "connections, each with one request in flight")
	flag.IntVar(&load.Size, "size", 1024, "size of a record's data in bytes")
	flag.DurationVar(&load.Duration, "duration", 10*time.Second, "how long to put")
	flag.Parse()
	if err := run(load, *batch); err != nil {
		fmt.Fprintln(os.Stderr, "ceiling:", err)
		os.Exit(1)
	}
}

func run(l bench.Load, batch int) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(handle), ReadHeaderTimeout: 10 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	endpoint := "http://" + listener.Addr().String()
	target, err := client.NewTarget(endpoint)
	if err != nil {
		return err
	}
	ctx := context.Background()
	s, err := bench.Open(ctx, bench.Config{Target: target, Endpoint: endpoint, Name: "ceiling", Keep: true})
	if err != nil {
		return err
	}
	defer s.Close(ctx)
	r, err := s.Put(ctx, l, batch)
	if err != nil {
		return err
	}
	r.Mode = "ceiling"
	err = errors.Join(r.Print(os.Stdout, false), r.Err(), server.Shutdown(ctx))
	if e := <-served; !errors.Is(e, http.ErrServerClosed) {
		err = errors.Join(err, e)
	}
	return err
}

// scratch holds the buffers of a request, which later requests reuse.
type scratch struct {
	body, data, answer []byte
	scan               kinesis.PutScan
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// handle decodes a put, hashes its partition keys and reports success. It answers all other
// operations with the summary of an ACTIVE stream.
func handle(w http.ResponseWriter, r *http.Request) {
	op := strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "Kinesis_20131202.")
	if !strings.HasPrefix(op, "Put") {
		_, _ = io.WriteString(w, `{"StreamDescriptionSummary":{"StreamStatus":"ACTIVE"}}`)
		return
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	size := int(r.ContentLength)
	if size < 0 || size > 16<<20 {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if cap(s.body) < size {
		s.body = make([]byte, size)
	}
	s.body = s.body[:size]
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
