package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

// makers is the number of clients that create and delete streams with the same few names.
const makers = 3

// names counts the names that were used in each of two slots. When the outcome of a call is
// unknown, its slot gets a new name, because unknown outcomes make the check slow.
type names struct{ lives [2]int }

// makeStreams creates, deletes and describes streams. All makers use the same names.
func (l *Load) makeStreams(ctx context.Context, maker int) {
	rnd := rand.New(rand.NewPCG(l.cfg.Seed, uint64(maker)+0x57a7))
	for n := maker; ctx.Err() == nil; n++ {
		wait.For(ctx, time.Duration(50+rnd.IntN(200))*time.Millisecond)
		i := rnd.IntN(len(names{}.lives))
		op := judge.StreamOp{Client: maker, Name: l.rec.name(i), Call: judge.StreamCall(rnd.IntN(3))}
		one, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
		op.Called = l.Now()
		op.Answer = l.callStream(one, l.client(n), op)
		op.Returned = l.Now()
		cancel()
		if op.Answer == judge.NoAnswer {
			l.rec.rename(i, op.Name)
			if op.Call == judge.DescribeStream {
				continue // a describe without an answer says nothing
			}
		}
		l.rec.streamOp(op)
	}
}

func (l *Load) callStream(ctx context.Context, k *kinesis.Client, op judge.StreamOp) judge.StreamAnswer {
	var err error
	status := types.StreamStatusActive
	switch op.Call {
	case judge.CreateStream:
		_, err = k.CreateStream(ctx, &kinesis.CreateStreamInput{StreamName: &op.Name, ShardCount: aws.Int32(1)})
	case judge.DeleteStream:
		_, err = k.DeleteStream(ctx, &kinesis.DeleteStreamInput{StreamName: &op.Name})
	case judge.DescribeStream:
		var out *kinesis.DescribeStreamSummaryOutput
		if out, err = k.DescribeStreamSummary(ctx, &kinesis.DescribeStreamSummaryInput{StreamName: &op.Name}); err == nil {
			status = out.StreamDescriptionSummary.StreamStatus
		}
	}
	var missing *types.ResourceNotFoundException
	var taken *types.ResourceInUseException
	switch {
	case err == nil && op.Call != judge.DescribeStream:
		return judge.Done
	case err == nil && status == types.StreamStatusDeleting:
		return judge.Disappears
	case err == nil:
		return judge.Exists
	case errors.As(err, &missing):
		return judge.NotFound
	case errors.As(err, &taken):
		return judge.Exists
	}
	if _, complaint := judgeError(err); complaint != "" {
		l.rec.complain("a call about a stream", complaint)
	}
	return judge.NoAnswer
}

func (r *recorder) name(i int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprintf("made-%d-%d", i, r.names.lives[i])
}

// rename gives a slot a new name, unless another maker has already replaced the name old.
func (r *recorder) rename(i int, old string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old == fmt.Sprintf("made-%d-%d", i, r.names.lives[i]) {
		r.names.lives[i]++
	}
}

func (r *recorder) streamOp(op judge.StreamOp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.streamOps = append(r.streamOps, op)
}

// StreamOps returns the calls that makeStreams recorded.
func (l *Load) StreamOps() []judge.StreamOp {
	l.rec.mu.Lock()
	defer l.rec.mu.Unlock()
	return append([]judge.StreamOp(nil), l.rec.streamOps...)
}
