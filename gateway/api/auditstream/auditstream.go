// Package auditstream writes the audit log to a stream of the same cluster.
package auditstream

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"uuid"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Sink returns the sink for Config.AuditStream. It creates the stream if necessary.
func Sink(s *operation.Service) audit.Sink { return (&writer{service: s}).write }

// writer sends an invocation id and an attempt number with each put, as an SDK does. The shard leader then deduplicates a retry
// of the same lines.
type writer struct {
	service    *operation.Service
	invocation string
	attempt    int // 0 if the next call has other lines than the previous call
}

// write implements audit.Sink. It returns how many leading lines are stored.
func (w *writer) write(ctx context.Context, lines [][]byte) (stored int, err error) {
	if w.attempt == 0 {
		w.invocation = uuid.New().String()
	}
	w.attempt = min(w.attempt+1, math.MaxUint16)
	if err := w.liftSiteFence(ctx); err != nil {
		return 0, err
	}
	var records []map[string]any
	for _, line := range lines {
		// With one partition key, the lines keep their order and only the last ones can fail.
		records = append(records, map[string]any{"PartitionKey": cmp.Or(w.service.Config.Name, "gateway"), "Data": bytes.TrimSpace(line)})
	}
	put := map[string]any{"StreamName": w.service.Config.AuditStream, "Records": records}
	body, failure := w.call(ctx, kinesis.PutRecords, put)
	if failure != nil && failure.Code == kinesis.CodeResourceNotFound {
		_, failure = w.call(ctx, kinesis.CreateStream, map[string]any{"StreamName": w.service.Config.AuditStream, "ShardCount": 1})
		if failure == nil || failure.Code == kinesis.CodeResourceInUse {
			w.awaitStream(ctx)
			body, failure = w.call(ctx, kinesis.PutRecords, put)
		}
	}
	if failure != nil {
		return 0, failure
	}
	var out struct {
		Records []struct{ ErrorCode string }
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return 0, err
	}
	for _, r := range out.Records {
		if r.ErrorCode != "" {
			return stored, errors.New(r.ErrorCode)
		}
		stored, w.attempt = stored+1, 0
	}
	return stored, nil
}

// liftSiteFence lets the audit stream take puts again after an operator has fenced all streams, which makes them refuse puts. The
// brokers can't exempt the stream themselves, because only the gateways know its name.
func (w *writer) liftSiteFence(ctx context.Context) error {
	m, name := w.service.Metacache.Load(), w.service.Config.AuditStream
	if v := m.StreamByName(name); v == nil || !v.FencedWithAll {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, w.service.Config.RequestTimeout)
	defer cancel()
	_, err := w.service.Metacache.Propose(ctx, &pb.Command{Op: &pb.Command_FenceStream{FenceStream: &pb.FenceStream{Name: name}}})
	return err
}

// awaitStream waits until the stream is ACTIVE, at most for RequestTimeout.
func (w *writer) awaitStream(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, w.service.Config.RequestTimeout)
	defer cancel()
	_, _ = w.service.Metacache.Await(ctx, func(m *metadata.View) bool {
		v := m.StreamByName(w.service.Config.AuditStream)
		return v != nil && operation.MustBeActive(v, "") == nil
	})
}

func (w *writer) call(ctx context.Context, op kinesis.Op, in map[string]any) ([]byte, *kinesis.Error) {
	return w.service.RunOwn(ctx, op, in, map[string]string{"Amz-Sdk-Invocation-Id": w.invocation, "Amz-Sdk-Request": fmt.Sprint("attempt=", w.attempt)})
}
