package readers

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/harness/proctest"
)

// object is a JSON object.
type object = map[string]any

// shardPosition is a client's place in one shard.
type shardPosition struct {
	types.ChildShard
	types.StartingPosition
}

func (p *shardPosition) moveAfter(sequenceNumber *string) {
	p.StartingPosition = types.StartingPosition{Type: types.ShardIteratorTypeAfterSequenceNumber, SequenceNumber: sequenceNumber}
}

// readShard reads a shard to its end, and returns its children. After an error, it is called again with the same position.
type readShard func(context.Context, *shardPosition) ([]types.ChildShard, error)

// followShards reads the stream's first shard in the background, and each child once its parents have ended.
func (r *reader) followShards(read readShard) {
	ctx := r.w.t.Context()
	start := types.StartingPosition{Type: types.ShardIteratorTypeTrimHorizon}
	if !r.w.from.IsZero() {
		start = types.StartingPosition{Type: types.ShardIteratorTypeAtTimestamp, Timestamp: &r.w.from}
	}
	var mu sync.Mutex
	ended := make(map[string]bool)
	var follow func(types.ChildShard)
	follow = func(shard types.ChildShard) {
		position := &shardPosition{shard, start}
		children, err := read(ctx, position)
		for err != nil {
			if proctest.Code(err) != "ResourceInUseException" { // a subscription within 5 s of the last one
				r.note(err)
			}
			if wait.For(ctx, time.Second) != nil { // a shard allows one subscription a second
				return
			}
			children, err = read(ctx, position)
		}
		r.note(nil)
		mu.Lock()
		defer mu.Unlock()
		ended[*shard.ShardId] = true
		for _, child := range children {
			if !slices.ContainsFunc(child.ParentShards, func(parent string) bool { return !ended[parent] }) {
				r.w.background.Go(func() { follow(child) })
			}
		}
	}
	first := proctest.Shards(r.w.t, r.w.home.Client(), r.stream)[0]
	r.w.background.Go(func() { follow(types.ChildShard{ShardId: first.ShardId, HashKeyRange: first.HashKeyRange}) })
}

// startApplication polls like the KCL, and keeps its checkpoints in a lease table.
func startApplication(r *reader) {
	r.listedAt, r.listedAs = r.w.home, r.name
	var taggedStream string
	if r.w.ownStreams { // checkpoints can't tell streams apart that were created in the same second
		taggedStream = r.stream
	}
	must(r.w.t, r.w.home.CreateLeaseTable(r.name, "leaseKey", taggedStream))
	r.followShards(r.pollShard)
}

func (r *reader) pollShard(ctx context.Context, p *shardPosition) ([]types.ChildShard, error) {
	const renewEvery = 5 * time.Second
	if err := r.saveLease(ctx, p.ChildShard, p.checkpoint()); err != nil {
		return nil, err
	}
	saved := time.Now()
	client := r.site().Client()
	first, err := client.GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
		StreamName: &r.stream, ShardId: p.ShardId,
		ShardIteratorType: p.Type, StartingSequenceNumber: p.SequenceNumber, Timestamp: p.Timestamp,
	})
	if err != nil {
		return nil, err
	}
	for iterator := first.ShardIterator; ; {
		page, err := client.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: iterator, Limit: new(int32(1))})
		if err != nil {
			return nil, err
		}
		r.note(nil)
		for _, record := range page.Records {
			r.handle(record.Data)
			p.moveAfter(record.SequenceNumber)
		}
		if page.NextShardIterator == nil {
			return page.ChildShards, r.endLease(ctx, p.ChildShard, page.ChildShards)
		}
		if len(page.Records) > 0 || time.Since(saved) > renewEvery {
			if err := r.saveLease(ctx, p.ChildShard, p.checkpoint()); err != nil {
				return nil, err
			}
			saved = time.Now()
		}
		if len(page.Records) == 0 {
			_ = wait.For(ctx, pollPause) // the next call checks the context
		}
		iterator = page.NextShardIterator
	}
}

// checkpoint returns the position as the KCL stores it.
func (p *shardPosition) checkpoint() string {
	if p.SequenceNumber == nil {
		return string(p.Type)
	}
	return *p.SequenceNumber
}

func (r *reader) endLease(ctx context.Context, shard types.ChildShard, children []types.ChildShard) error {
	for _, child := range children {
		if err := r.saveLease(ctx, child, string(types.ShardIteratorTypeTrimHorizon)); err != nil {
			return err
		}
	}
	return r.saveLease(ctx, shard, "SHARD_END")
}

func (r *reader) saveLease(ctx context.Context, shard types.ChildShard, checkpoint string) error {
	item := object{
		"leaseKey": object{"S": shard.ShardId}, "checkpoint": object{"S": checkpoint},
		"leaseOwner": object{"S": "worker"}, "leaseCounter": object{"N": fmt.Sprint(time.Now().UnixMilli())},
		"startingHashKey": object{"S": shard.HashKeyRange.StartingHashKey}, "endingHashKey": object{"S": shard.HashKeyRange.EndingHashKey},
	}
	if len(shard.ParentShards) > 0 {
		item["parentShardId"] = object{"SS": shard.ParentShards}
	}
	return r.w.home.API().DynamoDB(ctx, "PutItem", object{"TableName": r.name, "Item": item}, nil)
}

// startSubscription reads with enhanced fan-out, and subscribes again after its last event.
func startSubscription(r *reader) {
	r.listedAt, r.listedAs = r.w.home, r.name
	consumer := proctest.RegisterConsumer(r.w.t, r.w.home.Client(), r.stream, r.name)
	r.followShards(func(ctx context.Context, p *shardPosition) ([]types.ChildShard, error) {
		out, err := r.site().Client().SubscribeToShard(ctx, &kinesis.SubscribeToShardInput{
			ConsumerARN: &consumer, ShardId: p.ShardId, StartingPosition: new(p.StartingPosition),
		})
		if err != nil {
			return nil, err
		}
		events := out.GetStream()
		defer events.Close()
		for e := range events.Events() {
			event := e.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value
			r.note(nil)
			for _, record := range event.Records {
				r.add(record.Data)
			}
			if event.ContinuationSequenceNumber == nil {
				return event.ChildShards, nil
			}
			p.moveAfter(event.ContinuationSequenceNumber)
		}
		return nil, errors.Join(errors.New("the subscription has ended"), events.Err())
	})
}

// startQueue runs a worker that receives and acknowledges one record at a time.
func startQueue(r *reader) {
	r.listedAt, r.listedAs = r.w.home, r.name
	arn := strings.TrimSpace(r.create("queue", "--visibility", "5s", "--max-receives", "0"))
	r.repeat(pollPause, func(ctx context.Context) error {
		for {
			var received struct {
				QueueRecords []struct {
					ReceiptHandle string
					Data          []byte
				}
			}
			if err := r.site().API().Kinesis(ctx, "ReceiveQueueRecords", object{"QueueARN": arn, "Limit": 1, "WaitTimeSeconds": 1}, &received); err != nil {
				return err
			}
			r.note(nil)
			for _, record := range received.QueueRecords {
				r.handle(record.Data)
				done := object{"QueueARN": arn, "Entries": []object{{"ReceiptHandle": record.ReceiptHandle}}}
				if err := r.site().API().Kinesis(ctx, "AcknowledgeQueueRecords", done, nil); err != nil {
					return err
				}
			}
		}
	})
}

// consolePayload is a record or a user record as the console shows it.
type consolePayload struct {
	Data, Plain       []byte
	Size, PlainSize   int
	Values            [][2]int
	Parts             []consolePayload
	Resent, Undecoded bool
}

// startConsoleTail replays the stream as the console does. The page keeps showing a loss, so that problem stays.
func startConsoleTail(r *reader) {
	request := object{"fromMs": max(0, r.w.from.UnixMilli())}
	var shown error
	r.repeat(pollPause, func(ctx context.Context) error {
		var response struct {
			Records                  []consolePayload
			Cursor                   []byte
			Expired, DeletedBeforeMs int64
			Problem                  string
		}
		if err := r.site().API().Console(ctx, http.MethodPost, "streams/"+r.stream+"/tail", request, &response); err != nil {
			return err
		}
		request = object{"cursor": response.Cursor}
		for _, record := range response.Records {
			if !r.show(record) {
				shown = errors.New("a record is not decoded")
			}
		}
		if response.Expired > 0 || response.DeletedBeforeMs > 0 {
			shown = errors.New("records have expired")
		}
		if response.Problem != "" {
			return errors.New(response.Problem)
		}
		return shown
	})
}

// show adds the user records of a payload, and reports whether the gateway has decoded it.
func (r *reader) show(p consolePayload) (decoded bool) {
	data, size := p.Data, p.Size
	if p.Plain != nil {
		data, size = p.Plain, p.PlainSize
	}
	switch {
	case p.Undecoded || p.Resent:
	case p.Parts != nil:
		for _, part := range p.Parts {
			r.show(part)
		}
	case p.Values != nil:
		for _, v := range p.Values {
			r.add(data[v[0]:v[1]])
		}
	default:
		r.addPrefix(data, size)
	}
	return !p.Undecoded
}
