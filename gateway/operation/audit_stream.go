package operation

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/google/uuid"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// auditStream is the audit.Sink for Config.AuditStream. It numbers its attempts as an SDK does, so
// that a retry is stored once (I22).
type auditStream struct {
	*Service
	invocation string
	attempt    int // 0 if the next call has other lines than the previous call
}

func (a *auditStream) write(ctx context.Context, lines [][]byte) (stored int, err error) {
	if a.attempt == 0 {
		a.invocation = uuid.NewString()
	}
	a.attempt = min(a.attempt+1, math.MaxUint16)
	var records []map[string]any
	for _, line := range lines {
		// With one partition key, the lines keep their order and only the last ones can fail.
		records = append(records, map[string]any{"PartitionKey": cmp.Or(a.Config.Name, "gateway"), "Data": bytes.TrimSpace(line)})
	}
	put := map[string]any{"StreamName": a.Config.AuditStream, "Records": records}
	body, failure := a.call(ctx, kinesis.PutRecords, put)
	if failure != nil && failure.Code == kinesis.CodeResourceNotFound {
		_, failure = a.call(ctx, kinesis.CreateStream, map[string]any{"StreamName": a.Config.AuditStream, "ShardCount": 1})
		if failure == nil || failure.Code == kinesis.CodeResourceInUse {
			a.awaitStream(ctx)
			body, failure = a.call(ctx, kinesis.PutRecords, put)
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
		stored, a.attempt = stored+1, 0
	}
	return stored, nil
}

// awaitStream waits until the stream is ACTIVE, at most for RequestTimeout.
func (a *auditStream) awaitStream(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, a.Config.RequestTimeout)
	defer cancel()
	_, _ = a.Metacache.Await(ctx, func(m *metadata.View) bool {
		v := m.StreamByName(a.Config.AuditStream)
		return v != nil && MustBeActive(v, "") == nil
	})
}

func (a *auditStream) call(ctx context.Context, op kinesis.Op, in map[string]any) ([]byte, *kinesis.Error) {
	return a.runOwn(ctx, op, in, ownHeader{"Amz-Sdk-Invocation-Id": a.invocation, "Amz-Sdk-Request": fmt.Sprint("attempt=", a.attempt)})
}
