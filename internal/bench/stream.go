// Package bench puts load on a Kinesis endpoint, measures it, and checks what the
// endpoint has stored.
//
// Load generator and server usually share a machine, so package client uses as little
// processor time as it can. A measurement only counts records that the endpoint has
// acknowledged.
package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"shardstream/internal/bench/client"
	"shardstream/internal/parallel"
	"shardstream/internal/wait"
)

type Config struct {
	Target   *client.Target
	Endpoint string    // for the result
	Name     string    // of the stream
	Shards   int       // of the stream, if Open creates it
	Auto     bool      // the stream's record distribution is AUTO, and records have no keys
	Keep     bool      // Close does not delete a created stream
	Progress io.Writer // a terminal for the progress line; other writers get nothing
}

type Stream struct {
	Config
	control *client.Conn // for the calls that are not measured
	created bool
	arn     string
	shards  []string // ids of all shards

	queueARN     string // empty before NewQueue
	consumerARNs []string
}

// object is a JSON object in a request.
type object = map[string]any

// apiError is an answer of the endpoint that reports a failure.
type apiError struct {
	op, code, message string
	status            int
}

func (e *apiError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%s: HTTP %d %s: %s", e.op, e.status, e.code, e.message), ": ")
}

// ErrorCode returns the AWS error code in an error of this package, or "".
func ErrorCode(err error) string {
	if api, ok := errors.AsType[*apiError](err); ok {
		return api.code
	}
	return ""
}

// Open finds or creates the stream, and waits until it accepts records.
func Open(ctx context.Context, cfg Config) (*Stream, error) {
	s := &Stream{Config: cfg, control: cfg.Target.NewConn()}
	err := await(ctx, func() (bool, error) { return s.findOrCreate(ctx) })
	if err == nil && s.Auto && s.created {
		err = s.switchToAuto(ctx)
	}
	if err == nil {
		err = s.list(ctx)
	}
	if err != nil {
		s.control.Close()
		return nil, err
	}
	return s, nil
}

// Created reports whether Open has created the stream.
func (s *Stream) Created() bool { return s.created }

// ShardIDs returns the IDs of all shards. The caller must not change the slice.
func (s *Stream) ShardIDs() []string { return s.shards }

// Close deletes the queue and the consumers, and also the stream if Open created it and Keep is false. It works even if ctx has ended.
func (s *Stream) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	defer s.control.Close()
	if s.queueARN != "" {
		s.deleteQueue(ctx)
	}
	for _, arn := range s.consumerARNs {
		_ = s.call(ctx, "DeregisterStreamConsumer", object{"ConsumerARN": arn}, nil) // best effort
	}
	if s.created && !s.Keep {
		if err := s.call(ctx, "DeleteStream", object{"StreamName": s.Name, "EnforceConsumerDeletion": true}, nil); err != nil {
			return fmt.Errorf("stream %s is left over: %w", s.Name, err)
		}
	}
	return nil
}

// await calls check until it is done or fails.
func await(ctx context.Context, check func() (done bool, err error)) error {
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		if err := wait.For(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// findOrCreate reports whether the stream accepts records, and creates it if it is absent. A previous run's stream may
// still be DELETING.
func (s *Stream) findOrCreate(ctx context.Context) (ready bool, _ error) {
	var out struct {
		StreamDescriptionSummary struct{ StreamARN, StreamStatus string }
	}
	err := s.call(ctx, "DescribeStreamSummary", object{"StreamName": s.Name}, &out)
	s.arn = out.StreamDescriptionSummary.StreamARN
	switch status := out.StreamDescriptionSummary.StreamStatus; {
	case err != nil && ErrorCode(err) != "ResourceNotFoundException":
		return false, err
	case status != "":
		return status == "ACTIVE" || status == "UPDATING", nil
	case s.created:
		return false, fmt.Errorf("stream %s has vanished", s.Name)
	}
	s.created = true
	return false, s.call(ctx, "CreateStream", object{"StreamName": s.Name, "ShardCount": s.Shards}, nil)
}

func (s *Stream) switchToOnDemand(ctx context.Context) error {
	return s.call(ctx, "UpdateStreamMode", object{"StreamARN": s.arn, "StreamModeDetails": object{"StreamMode": "ON_DEMAND"}}, nil)
}

// switchToAuto sets the record distribution AUTO. CreateStream can do that only with four shards.
func (s *Stream) switchToAuto(ctx context.Context) error {
	if err := s.switchToOnDemand(ctx); err != nil {
		return err
	}
	return await(ctx, func() (bool, error) {
		err := s.call(ctx, "UpdateStreamRecordDistributionStrategy", object{"StreamARN": s.arn, "RecordDistributionStrategy": "AUTO"}, nil)
		if ErrorCode(err) == "ResourceInUseException" { // the stream is UPDATING for a while
			return false, nil
		}
		return true, err
	})
}

func (s *Stream) list(ctx context.Context) error {
	s.shards = nil
	in := object{"StreamName": s.Name}
	for {
		var out struct {
			Shards    []struct{ ShardId string } //nolint:revive // the API's spelling
			NextToken string
		}
		if err := s.call(ctx, "ListShards", in, &out); err != nil {
			return err
		}
		for _, shard := range out.Shards {
			s.shards = append(s.shards, shard.ShardId)
		}
		if out.NextToken == "" {
			return nil
		}
		in = object{"NextToken": out.NextToken}
	}
}

// call makes a call that is not measured. A failure that the endpoint reports is an
// *apiError.
func (s *Stream) call(ctx context.Context, op string, in, out any) error {
	return call(ctx, s.Target, s.control, op, in, out)
}

func call(ctx context.Context, target *client.Target, conn *client.Conn, op string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	answer, err := send(ctx, conn, target.NewRequest(op, body))
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(answer, out); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// send returns the body of a successful answer. It is valid until the next call on conn.
func send(ctx context.Context, conn *client.Conn, r *client.Request) ([]byte, error) {
	status, answer, err := conn.Do(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.Op(), err)
	}
	if status != 200 {
		return nil, &apiError{r.Op(), client.ErrorCode(answer), client.ErrorMessage(answer), status}
	}
	return answer, nil
}

// readShards shares the shards out among connections, and calls read for all connections at once.
func (s *Stream) readShards(connections int, read func(conn *client.Conn, shards []string) error) error {
	shares := make([][]string, min(connections, len(s.shards)))
	for i, shard := range s.shards {
		shares[i%connections] = append(shares[i%connections], shard)
	}
	errs := make([]error, len(shares))
	parallel.Each(shares, len(shares), func(i int, shards []string) {
		conn := s.Target.NewConn()
		defer conn.Close()
		errs[i] = read(conn, shards)
	})
	return errors.Join(errs...)
}

// cursor reads one shard over a connection.
type cursor struct {
	target   *client.Target
	conn     *client.Conn
	limit    int
	iterator string // as in the answer, so JSON escapes are not decoded; "" at the end of a closed shard
}

// cursor starts to read a shard at TRIM_HORIZON or LATEST.
func (s *Stream) cursor(ctx context.Context, conn *client.Conn, shard, from string, limit int) (*cursor, error) {
	var out struct{ ShardIterator json.RawMessage }
	in := object{"StreamName": s.Name, "ShardId": shard, "ShardIteratorType": from}
	err := call(ctx, s.Target, conn, "GetShardIterator", in, &out)
	return &cursor{s.Target, conn, limit, strings.Trim(string(out.ShardIterator), `"`)}, err
}

// next calls yield with the next records, which are valid until the next call on the
// connection. caughtUp is true if the shard has no further records at the moment.
func (c *cursor) next(ctx context.Context, yield func(client.Got)) (caughtUp bool, err error) {
	body := fmt.Appendf(nil, `{"ShardIterator":"%s","Limit":%d}`, c.iterator, c.limit)
	answer, err := send(ctx, c.conn, c.target.NewRequest("GetRecords", body))
	if err != nil {
		return false, err
	}
	isEmpty := true
	got, ok := client.ScanGetRecords(answer, func(r client.Got) {
		isEmpty = false
		yield(r)
	})
	if !ok {
		return false, fmt.Errorf("GetRecords: a response that can't be read: %.80q", answer)
	}
	c.iterator = string(got.Next)
	return c.iterator == "" || (isEmpty && got.BehindMillis == 0), nil
}
