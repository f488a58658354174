package sdk

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/text"
	"shardstream/internal/wait"
)

// Position is where Tail starts to read a shard.
type Position struct {
	kind types.ShardIteratorType
	at   time.Time // for AT_TIMESTAMP
}

// TrimHorizon is before the oldest record, and Latest after the newest one.
var (
	TrimHorizon = Position{kind: types.ShardIteratorTypeTrimHorizon}
	Latest      = Position{kind: types.ShardIteratorTypeLatest}
)

// At returns the position of the first record that arrived at t or later.
func At(t time.Time) Position { return Position{kind: types.ShardIteratorTypeAtTimestamp, at: t} }

// ForChannel returns p as the value of a channel's tag delivery.FromTag, or "" for Latest.
func (p Position) ForChannel() string {
	switch p.kind {
	case types.ShardIteratorTypeTrimHorizon:
		return "trim-horizon"
	case types.ShardIteratorTypeAtTimestamp:
		return p.at.UTC().Format(time.RFC3339Nano)
	}
	return ""
}

// ForQueue returns p as the starting position of a queue.
func (p Position) ForQueue() *types.QueueStartingPosition {
	start := &types.QueueStartingPosition{Type: types.QueueStartingPositionType(p.kind)}
	if p.kind == types.ShardIteratorTypeAtTimestamp {
		start.Timestamp = &p.at
	}
	return start
}

// Tail prints the records of a stream. Each shard has its own goroutine, and all end before
// Run returns.
type Tail struct {
	Client       *kinesis.Client
	Endpoint     string // for messages
	Stream       string
	From         Position
	NoFollow     bool          // stop at the end of every shard
	JSON         bool          // print JSON objects, not only data
	Count        int64         // stop after this number of records; 0: no limit
	PollInterval time.Duration // pause after an empty answer
	Limit        int32         // maximum number of records in one GetRecords
	Log          io.Writer     // gets warnings, and a start message if it is a terminal

	readers sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	out     *bufio.Writer
	printed int64
	shards  map[string]*tailShard
	stop    context.CancelCauseFunc
	warned  time.Time
}

type tailShard struct {
	shard   types.Shard
	started bool
	ended   bool // all its records are read; only a closed shard can end
}

// errDone ends a tail that has printed Count records.
var errDone = errors.New("done")

// Run prints records to w until ctx ends, Count records are printed, or, with NoFollow, all readers
// have caught up.
func (t *Tail) Run(ctx context.Context, w io.Writer) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	t.stop, t.out, t.shards = stop, bufio.NewWriterSize(w, 64<<10), make(map[string]*tailShard)
	shards, err := t.list(ctx, FewAttempts)
	if err != nil {
		if ErrorCode(err) == "ResourceNotFoundException" {
			return fmt.Errorf("no stream %s at %s", t.Stream, t.Endpoint)
		}
		return PlainError(err)
	}
	t.mu.Lock()
	t.learnLocked(shards)
	if t.From.kind == types.ShardIteratorTypeLatest {
		for _, s := range t.shards {
			if s.shard.SequenceNumberRange.EndingSequenceNumber != nil {
				s.started, s.ended = true, true // a closed shard gets no new records
			}
		}
	}
	n := t.startReadersLocked(ctx, t.From)
	t.mu.Unlock()
	if !t.JSON && text.IsTerminal(t.Log) {
		fmt.Fprintf(t.Log, "reading %s of %s; Ctrl-C stops\n", text.Plural(n, "shard"), t.Stream)
	}
	t.readers.Wait()
	if err := context.Cause(ctx); err != nil && !errors.Is(err, errDone) {
		return err
	}
	return nil
}

func (t *Tail) list(ctx context.Context, options ...func(*kinesis.Options)) ([]types.Shard, error) {
	var shards []types.Shard
	in := &kinesis.ListShardsInput{StreamName: &t.Stream}
	for {
		out, err := t.Client.ListShards(ctx, in, options...)
		if err != nil {
			return nil, err
		}
		shards = append(shards, out.Shards...)
		if out.NextToken == nil {
			return shards, nil
		}
		in = &kinesis.ListShardsInput{NextToken: out.NextToken}
	}
}

func (t *Tail) learnLocked(shards []types.Shard) {
	for _, s := range shards {
		if t.shards[*s.ShardId] == nil {
			t.shards[*s.ShardId] = &tailShard{shard: s}
		}
	}
}

// startReadersLocked starts a reader for each shard whose parents have expired or are read
// to the end. It returns the number of new readers.
func (t *Tail) startReadersLocked(ctx context.Context, from Position) (n int) {
	for _, s := range t.shards {
		if s.started || !t.endedLocked(s.shard.ParentShardId) || !t.endedLocked(s.shard.AdjacentParentShardId) {
			continue
		}
		s.started = true
		n++
		t.readers.Go(func() { t.follow(ctx, s, from) })
	}
	return n
}

func (t *Tail) endedLocked(id *string) bool {
	return id == nil || t.shards[*id] == nil || t.shards[*id].ended
}

// follow reads one shard to its end, and then starts the readers of its children. An
// error ends the whole tail.
func (t *Tail) follow(ctx context.Context, s *tailShard, from Position) {
	ended, err := t.readShard(ctx, *s.shard.ShardId, from)
	if err != nil {
		t.stop(err)
		return
	}
	if !ended {
		return // caught up, and NoFollow is set
	}
	shards, err := t.list(ctx)
	if err != nil {
		t.stop(PlainError(err))
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.ended = true
	t.learnLocked(shards)
	if from.kind == types.ShardIteratorTypeLatest {
		// All records of a child arrived after the tail started, so read the child from its beginning.
		from = TrimHorizon
	}
	t.startReadersLocked(ctx, from)
}

// readShard prints the shard's records. It returns ended = true at the end of a closed
// shard, and false if it has caught up and NoFollow is set.
func (t *Tail) readShard(ctx context.Context, id string, from Position) (ended bool, err error) {
	var iterator *string
	last := "" // sequence number of the last record printed
	began, backoff := time.Now(), time.Duration(0)
	for {
		var out *kinesis.GetRecordsOutput
		if err = nil; iterator == nil {
			iterator, err = t.iterator(ctx, id, from, last)
		}
		if err == nil {
			out, err = t.Client.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator, Limit: &t.Limit}, FewAttempts)
		}
		if err != nil {
			switch code := ErrorCode(err); {
			case code == "ExpiredIteratorException":
				if from == Latest {
					from = At(began) // a new LATEST would skip the records that arrived meanwhile
				}
				iterator = nil
				continue
			case Permanent(code):
				return false, t.plain(ctx, err)
			}
			// Treat all other errors as temporary, such as throttling or a server that is down.
			t.warn(ctx, id, err)
			backoff = min(max(2*backoff, t.PollInterval), 5*time.Second)
			if wait.For(ctx, backoff) != nil {
				return false, context.Cause(ctx)
			}
			continue
		}
		backoff = 0
		if err := t.print(id, out.Records); err != nil {
			return false, err
		}
		if n := len(out.Records); n > 0 {
			last = *out.Records[n-1].SequenceNumber
		}
		if out.NextShardIterator == nil {
			return true, nil
		}
		iterator = out.NextShardIterator
		if len(out.Records) > 0 || aws.ToInt64(out.MillisBehindLatest) > 0 {
			continue
		}
		if t.NoFollow {
			return false, nil
		}
		if wait.For(ctx, t.PollInterval) != nil {
			return false, context.Cause(ctx)
		}
	}
}

func (t *Tail) iterator(ctx context.Context, id string, from Position, last string) (*string, error) {
	in := &kinesis.GetShardIteratorInput{StreamName: &t.Stream, ShardId: &id, ShardIteratorType: from.kind}
	if from.kind == types.ShardIteratorTypeAtTimestamp {
		in.Timestamp = &from.at
	}
	if last != "" {
		in.ShardIteratorType, in.StartingSequenceNumber, in.Timestamp = types.ShardIteratorTypeAfterSequenceNumber, &last, nil
	}
	out, err := t.Client.GetShardIterator(ctx, in, FewAttempts)
	if err != nil {
		return nil, err
	}
	return out.ShardIterator, nil
}

// plain returns the reason for the end of ctx, or err in one line if ctx has not ended.
func (t *Tail) plain(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return PlainError(err)
}

// warn reports a temporary error, at most every ten seconds.
func (t *Tail) warn(ctx context.Context, id string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() == nil && time.Since(t.warned) > 10*time.Second {
		t.warned = time.Now()
		fmt.Fprintf(t.Log, "shardstream tail: %s: %v; retrying\n", id, PlainError(err))
	}
}

// tailRecord is a record as --format json prints it. Valid UTF-8 goes into Data, anything else into
// DataBase64.
type tailRecord struct {
	PartitionKey   string    `json:"partitionKey,omitempty"`
	SequenceNumber string    `json:"sequenceNumber"`
	ShardID        string    `json:"shardId"`
	Arrival        time.Time `json:"arrival"`
	Data           *string   `json:"data,omitempty"`
	DataBase64     []byte    `json:"dataBase64,omitempty"`
}

// print prints records of one shard together, with no record of another shard between them.
func (t *Tail) print(id string, records []types.Record) error {
	if len(records) == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range records {
		if t.Count > 0 && t.printed == t.Count {
			break
		}
		t.printed++
		if err := t.printLocked(id, &records[i]); err != nil {
			return err
		}
	}
	if err := t.out.Flush(); err != nil {
		return err
	}
	if t.Count > 0 && t.printed == t.Count {
		return errDone
	}
	return nil
}

func (t *Tail) printLocked(id string, r *types.Record) error {
	if !t.JSON {
		_, _ = t.out.Write(r.Data) // if this fails, WriteByte fails too
		return t.out.WriteByte('\n')
	}
	j := tailRecord{
		PartitionKey: aws.ToString(r.PartitionKey), SequenceNumber: aws.ToString(r.SequenceNumber),
		ShardID: id, Arrival: aws.ToTime(r.ApproximateArrivalTimestamp).UTC(),
	}
	if utf8.Valid(r.Data) {
		j.Data = new(string(r.Data))
	} else {
		j.DataBase64 = r.Data
	}
	return json.NewEncoder(t.out).Encode(j)
}
