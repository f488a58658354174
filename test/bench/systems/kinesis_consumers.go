package systems

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/segmentio/asm/base64"

	"shardstream/internal/bench"
	"shardstream/internal/bench/client"
	"shardstream/test/bench/workload"
	"shardstream/test/harness/zones"
)

// Consume implements Deployment.
func (k *Kinesis) Consume(ctx context.Context, zone zones.Zone, a *workload.Application) error {
	consume := k.subscribe
	switch a.Kind {
	case workload.Polling:
		consume = k.pollShards
	case workload.Mapping:
		consume = k.createMapping
	}
	for _, stream := range k.streamsIn(zone) {
		if err := consume(ctx, stream, a); err != nil {
			return err
		}
	}
	return nil
}

// A shardReader passes the records of one shard to an application.
type shardReader struct {
	application *workload.Application
	shard       int
	data        []byte
}

// deliver decodes the record's data, as a real client must.
func (r *shardReader) deliver(record client.Got) {
	size := base64.StdEncoding.DecodedLen(len(record.Data))
	r.data = slices.Grow(r.data[:0], size)[:size]
	n, err := base64.StdEncoding.Decode(r.data, record.Data)
	if err != nil {
		r.application.Fail(err)
		return
	}
	r.application.Deliver(r.shard, record.PartitionKey, r.data[:n])
}

// deliverAll delivers the records of an event or of a GetRecords response, and returns the position after them.
func (r *shardReader) deliverAll(body []byte) (next []byte, err error) {
	got, ok := client.ScanGetRecords(body, r.deliver)
	if !ok {
		return nil, fmt.Errorf("invalid records: %.80q", body)
	}
	return got.Next, nil
}

// subscribe registers an enhanced fan-out consumer, and subscribes it to all shards on one HTTP/2 connection.
func (k *Kinesis) subscribe(ctx context.Context, stream *bench.Stream, a *workload.Application) error {
	arn, err := stream.Register(ctx, rand.Text())
	if err != nil {
		return err
	}
	subscriber := stream.Target.NewEventClient(true)
	k.onClose(subscriber.Close)
	start := `{"Type":"TRIM_HORIZON"}`
	if a.FromLatest {
		start = `{"Type":"LATEST"}`
	}
	for number, shard := range stream.ShardIDs() {
		open := func(position string) (*client.Events, error) {
			return subscriber.Subscribe(k.ctx, fmt.Appendf(nil, `{"ConsumerARN":%q,"ShardId":%q,"StartingPosition":%s}`, arn, shard, position))
		}
		events, err := open(start)
		if err != nil {
			return err
		}
		reader := &shardReader{application: a, shard: number}
		var continuation []byte
		k.read(a, func() error {
			event, err := events.Next()
			if errors.Is(err, io.EOF) { // a subscription ends after five minutes
				events.Close()
				events, err = open(fmt.Sprintf(`{"Type":"AFTER_SEQUENCE_NUMBER","SequenceNumber":%q}`, continuation))
				return err
			}
			if err != nil {
				return err
			}
			next, err := reader.deliverAll(event)
			continuation = append(continuation[:0], next...)
			return err
		})
	}
	return nil
}

// pollShards reads each shard on its own connection. The polls are spread over the interval.
func (k *Kinesis) pollShards(ctx context.Context, stream *bench.Stream, a *workload.Application) error {
	shards := stream.ShardIDs()
	for number, shard := range shards {
		conn := k.dial(stream.Target)
		call := func(op, format string, args ...any) ([]byte, error) {
			status, response, err := conn.Do(ctx, stream.Target.NewRequest(op, fmt.Appendf(nil, format, args...)))
			if err == nil && status != http.StatusOK {
				err = fmt.Errorf("%s: HTTP %d: %.300s", op, status, response)
			}
			return response, err
		}
		response, err := call("GetShardIterator", `{"StreamName":%q,"ShardId":%q,"ShardIteratorType":"TRIM_HORIZON"}`, stream.Name, shard)
		if err != nil {
			return err
		}
		var position struct{ ShardIterator string }
		if err := json.Unmarshal(response, &position); err != nil {
			return err
		}
		reader := &shardReader{application: a, shard: number}
		k.poll(a, workload.PollInterval*time.Duration(number)/time.Duration(len(shards)), func() error {
			response, err := call("GetRecords", `{"ShardIterator":"%s"}`, position.ShardIterator)
			if err != nil {
				return err
			}
			next, err := reader.deliverAll(response)
			position.ShardIterator = string(next)
			return err
		})
	}
	return nil
}
