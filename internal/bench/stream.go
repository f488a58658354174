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
	control  *client.Conn // for the calls that are not measured
	created  bool
	shards   []string // ids of all shards
	queueARN string   // empty before NewQueue
}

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
	err := s.await(ctx)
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

// Close deletes the stream if Open created it and Keep is false, even if ctx has ended.
func (s *Stream) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	defer s.control.Close()
	if s.queueARN != "" {
		s.deleteQueue(ctx)
	}
	if s.created && !s.Keep {
		if err := s.call(ctx, "DeleteStream", map[string]any{"StreamName": s.Name, "EnforceConsumerDeletion": true}, nil); err != nil {
			return fmt.Errorf("stream %s is left over: %w", s.Name, err)
		}
	}
	return nil
}

// await waits until the stream is ACTIVE or UPDATING, and creates it if it is absent. If a previous
// run's stream is still DELETING, await waits for the deletion first.
func (s *Stream) await(ctx context.Context) error {
	for {
		status, err := s.status(ctx)
		switch {
		case err != nil:
			return err
		case status == "ACTIVE" || status == "UPDATING":
			return nil
		case status == "" && s.created:
			return fmt.Errorf("stream %s has vanished", s.Name)
		case status == "":
			if err := s.call(ctx, "CreateStream", map[string]any{"StreamName": s.Name, "ShardCount": s.Shards}, nil); err != nil {
				return err
			}
			s.created = true
		}
		if err := wait.For(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

func (s *Stream) arn(ctx context.Context) (string, error) {
	var out struct{ StreamDescriptionSummary struct{ StreamARN string } }
	err := s.call(ctx, "DescribeStreamSummary", map[string]any{"StreamName": s.Name}, &out)
	return out.StreamDescriptionSummary.StreamARN, err
}

// switchToAuto sets the record distribution AUTO. CreateStream can do that only with four shards.
func (s *Stream) switchToAuto(ctx context.Context) error {
	arn, err := s.arn(ctx)
	if err != nil {
		return err
	}
	if err := s.call(ctx, "UpdateStreamMode", map[string]any{"StreamARN": arn, "StreamModeDetails": map[string]any{"StreamMode": "ON_DEMAND"}}, nil); err != nil {
		return err
	}
	for { // the stream is UPDATING for a while
		err := s.call(ctx, "UpdateStreamRecordDistributionStrategy", map[string]any{"StreamARN": arn, "RecordDistributionStrategy": "AUTO"}, nil)
		if ErrorCode(err) != "ResourceInUseException" {
			return err
		}
		if err := wait.For(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
}

// status returns the stream's status, "" if there is no such stream.
func (s *Stream) status(ctx context.Context) (string, error) {
	var out struct {
		StreamDescriptionSummary struct{ StreamStatus string }
	}
	err := s.call(ctx, "DescribeStreamSummary", map[string]any{"StreamName": s.Name}, &out)
	if ErrorCode(err) == "ResourceNotFoundException" {
		return "", nil
	}
	return out.StreamDescriptionSummary.StreamStatus, err
}

func (s *Stream) list(ctx context.Context) error {
	s.shards = nil
	in := map[string]any{"StreamName": s.Name}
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
		in = map[string]any{"NextToken": out.NextToken}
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
	in := map[string]any{"StreamName": s.Name, "ShardId": shard, "ShardIteratorType": from}
	err := call(ctx, s.Target, conn, "GetShardIterator", in, &out)
	return &cursor{s.Target, conn, limit, strings.Trim(string(out.ShardIterator), `"`)}, err
}

// next calls yield with the next records, which are valid until the next call on the
// connection. caughtUp is true if the shard has no further records at the moment.
func (c *cursor) next(ctx context.Context, yield func(client.Got)) (n int, caughtUp bool, err error) {
	body := fmt.Appendf(nil, `{"ShardIterator":"%s","Limit":%d}`, c.iterator, c.limit)
	answer, err := send(ctx, c.conn, c.target.NewRequest("GetRecords", body))
	if err != nil {
		return 0, false, err
	}
	got, ok := client.ScanGetRecords(answer, func(r client.Got) {
		n++
		yield(r)
	})
	if !ok {
		return n, false, fmt.Errorf("GetRecords: a response that can't be read: %.80q", answer)
	}
	c.iterator = string(got.Next)
	return n, c.iterator == "" || n == 0 && got.BehindMillis == 0, nil
}
