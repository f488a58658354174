package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

// Gateways must know these functions.
const PlainFunction, WindowFunction = "plain", "windows"

const failureStream = "failures"

// Mapping is an event source mapping with its function.
type Mapping struct {
	Name, UUID string

	l          *Load
	updates    int
	hold       atomic.Pointer[hold]
	hangsUntil atomic.Pointer[<-chan struct{}]
	refuses    atomic.Pointer[func(gateway string) bool]

	mu     sync.Mutex
	seen   judge.Mapping
	failed map[string]bool // by value
}

func (l *Load) createMappings(ctx context.Context) error {
	failures := &kinesis.CreateStreamInput{StreamName: new(failureStream), ShardCount: aws.Int32(1)}
	if _, err := l.clients[0].CreateStream(ctx, failures); err != nil {
		return err
	}
	plain := judge.Mapping{Name: PlainFunction, Excluded: "-3", Attempts: 2, Parallel: true}
	if err := l.createMapping(ctx, plain, object{
		"ParallelizationFactor": 2, "MaximumRetryAttempts": plain.Attempts - 1, "BisectBatchOnFunctionError": true,
		"FilterCriteria":    object{"Filters": []object{{"Pattern": `{"partitionKey":[{"anything-but":{"suffix":"` + plain.Excluded + `"}}]}`}}},
		"DestinationConfig": object{"OnFailure": object{"Destination": "arn:aws:sqs:us-east-1:000000000000:" + failureStream}},
	}); err != nil {
		return err
	}
	windows := judge.Mapping{Name: WindowFunction, WindowMs: 2000}
	return l.createMapping(ctx, windows, object{"TumblingWindowInSeconds": windows.WindowMs / 1000})
}

func (l *Load) createMapping(ctx context.Context, seen judge.Mapping, settings object) error {
	m := &Mapping{Name: seen.Name, l: l, seen: seen, failed: make(map[string]bool)}
	l.Mappings = append(l.Mappings, m)
	maps.Copy(settings, object{
		"FunctionName": m.Name, "EventSourceArn": "arn:aws:kinesis:us-east-1:000000000000:stream/" + l.cfg.Stream,
		"StartingPosition": "TRIM_HORIZON", "FunctionResponseTypes": []string{"ReportBatchItemFailures"},
	})
	answer, err := l.callLambda(ctx, http.MethodPost, "", settings)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, &struct{ UUID *string }{&m.UUID})
}

func (l *Load) callLambda(ctx context.Context, method, uuid string, in object) ([]byte, error) {
	body, _ := json.Marshal(in) // can't fail for these types
	url := l.cfg.Endpoints[rand.IntN(len(l.cfg.Endpoints))] + "/2015-03-31/event-source-mappings/" + uuid
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := l.sendSigned(req, "lambda", body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusAccepted {
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, answer)
	}
	return answer, err
}

// insist calls try until it succeeds. If ctx ends first, it returns the last error from before that.
func insist(ctx context.Context, try func() error) error {
	err := try()
	for err != nil && wait.For(ctx, 500*time.Millisecond) == nil {
		if next := try(); next == nil || ctx.Err() == nil {
			err = next
		}
	}
	return err
}

func (m *Mapping) change(ctx context.Context, settings object) error {
	return insist(ctx, func() error {
		_, err := m.l.callLambda(ctx, http.MethodPut, m.UUID, settings)
		return err
	})
}

// Update changes the size of batches, and the number of lanes if the mapping may have several.
func (m *Mapping) Update(ctx context.Context) error {
	m.updates++
	settings := object{"BatchSize": 100 + 50*(m.updates%4)}
	if m.seen.Parallel {
		settings["ParallelizationFactor"] = 1 + (m.updates+1)%3
	}
	return m.change(ctx, settings)
}

// Enable resumes or pauses the mapping.
func (m *Mapping) Enable(ctx context.Context, on bool) error {
	return m.change(ctx, object{"Enabled": on})
}

// Rewind repeats a command that rewinds the paused mapping to the oldest record, until the cluster accepts it.
func (m *Mapping) Rewind(ctx context.Context, command func() error) error {
	if err := insist(ctx, command); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.seen.Rewinds = append(m.seen.Rewinds, m.l.Now())
	return nil
}

// totalsAtEnd returns the totals in the output of `consumers describe --json`. It fails while the mapping has lag.
func (m *Mapping) totalsAtEnd(out string, err error) (judge.Totals, error) {
	var answer struct {
		Consumers []struct {
			Lag           *struct{ Records int }
			UnknownShards int
			Mapping       struct{ Progress judge.Totals }
		}
	}
	if json.Unmarshal([]byte(out), &answer) == nil && len(answer.Consumers) == 1 {
		if c := answer.Consumers[0]; c.Lag != nil && c.Lag.Records+c.UnknownShards == 0 {
			return c.Mapping.Progress, nil
		}
	}
	return judge.Totals{}, errors.Join(err, fmt.Errorf("the mapping of %s does not finish: %s", m.Name, out))
}

// Finish waits until the mapping has no lag, and returns its history. describe must run `consumers describe UUID --json`.
func (m *Mapping) Finish(ctx context.Context, describe func() (string, error)) (judge.Mapping, error) {
	var reported judge.Totals
	var discarded []judge.Place
	err := insist(ctx, func() (err error) {
		if reported, err = m.totalsAtEnd(describe()); err == nil && m.seen.Attempts > 0 {
			discarded, err = m.l.readFailures(ctx)
		}
		return err
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	seen := m.seen
	seen.Calls, seen.Reported, seen.Discarded = slices.Clone(seen.Calls), reported, discarded
	return seen, err
}

// readFailures returns the records that failure records name. After a bisection, each of them names one.
func (l *Load) readFailures(ctx context.Context) (places []judge.Place, _ error) {
	start, err := l.clients[0].GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
		StreamName: new(failureStream), ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	if err != nil {
		return nil, err
	}
	for iterator := start.ShardIterator; ; {
		out, err := l.clients[0].GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator})
		if err != nil || len(out.Records) == 0 && aws.ToInt64(out.MillisBehindLatest) == 0 {
			return places, err
		}
		for _, r := range out.Records {
			var failure struct {
				KinesisBatchInfo struct{ ShardID, StartSequenceNumber, EndSequenceNumber string }
			}
			batch := &failure.KinesisBatchInfo
			if json.Unmarshal(r.Data, &failure) != nil || batch.StartSequenceNumber != batch.EndSequenceNumber {
				l.rec.complain("a failure record does not name one record", string(r.Data))
			}
			places = append(places, judge.Place{Shard: batch.ShardID, Sequence: batch.StartSequenceNumber})
		}
		iterator = out.NextShardIterator
	}
}
